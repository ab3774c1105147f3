package dynamicconfig

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"minikafka/broker/internal/metrics"
	"minikafka/broker/internal/network"
	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/health"
)

const (
	// reloadErrorLogInterval is the minimum interval between the log lines of the same failure.
	reloadErrorLogInterval = time.Minute
	// readTimeout is the time after which a read of all providers counts as a failed reload.
	readTimeout = time.Minute
)

// Reloader periodically applies the changed values of config providers. After a failure,
// the node keeps its last good configuration. A nil Reloader is valid and does nothing.
type Reloader struct {
	manager *Manager
	clock   clock.Clock
	status  atomic.Pointer[reloadStatus]

	// Start sets these fields.
	image    func() *metadata.Image
	onReload func()

	// Only the reload goroutine uses these fields.
	pendingRead     chan readResult // Nil unless a read has timed out and not completed.
	restartRequired []string
	failures        int // Consecutive failures.
	lastErrorLog    time.Time
	lastError       string // The error that was logged last, without digits.
}

// reloadStatus is an immutable result of the reloads so far.
type reloadStatus struct {
	metrics.ConfigReload
	err string // The error of the latest reload, or empty.
}

// readResult is the result of config.Values.Reload.
type readResult struct {
	values *config.Values
	err    error
}

// NewReloader returns nil if reloading is disabled or no config can change.
func NewReloader(m *Manager, c clock.Clock) *Reloader {
	if !m.opts.Config.IsReloadable() || config.Get(m.opts.Config, config.ReloadMs) == 0 {
		return nil
	}
	r := &Reloader{manager: m, clock: clock.WithoutOffset(c)}
	r.status.Store(&reloadStatus{ConfigReload: metrics.ConfigReload{LastSuccess: r.clock.Now()}})
	return r
}

// Status returns the result of the reloads so far, or nil if r is nil.
func (r *Reloader) Status() *metrics.ConfigReload {
	if r == nil {
		return nil
	}
	return &r.status.Load().ConfigReload
}

// CheckHealth adds a failing reload and the changes that await a restart to n.
func (r *Reloader) CheckHealth(n *health.Node) {
	if r != nil {
		status := r.status.Load()
		n.ReloadFailingSince = status.FailingSince
		n.ReloadError = status.err
		n.ConfigsAwaitingRestart = status.RestartRequired
	}
}

// Start starts the reload goroutine and returns a function that stops it. onReload is called after
// Options.OnChange for changes that come from a provider, of which metadata subscribers do not learn.
func (r *Reloader) Start(image func() *metadata.Image, onReload func()) (stop func()) {
	if r == nil {
		return func() {}
	}
	r.image = image
	r.onReload = onReload
	interval := config.Get(r.manager.opts.Config, config.ReloadMs)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		timer := r.clock.NewTimer(interval)
		defer timer.Stop()
		for ; ; timer.Reset(interval) {
			select {
			case <-timer.C():
			case <-ctx.Done():
				return
			}
			if restartRequired, err := r.reload(ctx); ctx.Err() == nil {
				r.recordResult(restartRequired, err)
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// readProviders calls read on another goroutine, because a read of a local file cannot be canceled. After a
// timeout, the next call waits for the same read, so a file system that hangs blocks at most one goroutine.
func (r *Reloader) readProviders(
	ctx context.Context, read func(context.Context) (*config.Values, error),
) (*config.Values, error) {
	if r.pendingRead == nil {
		r.pendingRead = make(chan readResult, 1)
		go func(results chan<- readResult) {
			values, err := read(ctx)
			results <- readResult{values, err}
		}(r.pendingRead)
	}
	timer := r.clock.NewTimer(readTimeout)
	defer timer.Stop()
	select {
	case result := <-r.pendingRead:
		r.pendingRead = nil
		return result.values, result.err
	case <-timer.C():
		return nil, fmt.Errorf("reading the providers takes more than %v; check their files and stores", readTimeout)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// reload applies either all changed values that need no restart, or none.
func (r *Reloader) reload(ctx context.Context) (restartRequired []string, err error) {
	m := r.manager
	reloaded, err := r.readProviders(ctx, m.currentConfig.Load().Reload)
	if err != nil {
		return nil, err
	}
	// Validation may wait for other nodes, so it must not block metadata updates by holding m.mu.
	// It is repeated if a dynamic update intervenes.
	for ctx.Err() == nil {
		current := m.currentConfig.Load()
		change, err := current.WithReloaded(reloaded)
		if err == nil && len(change.RestartRequired) > 0 {
			// Validate does not see these values, and an operator is about to be told to restart.
			err = reloaded.RedactError(m.opts.CheckStartup(reloaded))
		}
		if err != nil {
			return change.RestartRequired, err
		}
		// A typo or a partly written file must not delete records, now or after the next restart. A dynamic
		// config states the intent, and takes precedence, so the change is accepted once it is set.
		losses := slices.Concat(current.DataLossChanges(change.Next), current.DataLossChanges(change.AfterRestart))
		if len(losses) > 0 {
			return nil, fmt.Errorf("changing the default of %s from %s to %s can delete records; "+
				"if this is intended, first set the new value with `minikafka config set`",
				losses[0].TopicConfig, losses[0].From, losses[0].To)
		}
		if len(change.Changed) == 0 {
			return change.RestartRequired, nil
		}
		if err := m.Validate(change.Next, change.Changed, r.image()); network.IsIdentityChange(err) {
			return r.deferUntilRestart(reloaded, change, err)
		} else if err != nil {
			return nil, change.Next.RedactError(err)
		}
		if r.swapConfig(current, change.Next) {
			r.logChange(change)
			return change.RestartRequired, nil
		}
	}
	return nil, ctx.Err()
}

// deferUntilRestart returns the result of reload for a change whose certificate only a restart can apply.
// A failure would make that restart count as unsafe.
func (r *Reloader) deferUntilRestart(
	reloaded *config.Values, change config.StaticChange, cause error,
) ([]string, error) {
	if err := r.manager.opts.CheckStartup(reloaded); err != nil {
		return nil, reloaded.RedactError(err)
	}
	restartRequired := slices.Concat(change.Changed, change.RestartRequired)
	if !slices.Equal(restartRequired, r.restartRequired) {
		r.manager.opts.Logger.Warn("rejected new TLS keystore and truststore; keeping the current ones",
			"reason", change.Next.RedactError(cause))
	}
	return restartRequired, nil
}

// logChange logs a change that was applied.
func (r *Reloader) logChange(change config.StaticChange) {
	log := r.manager.opts.Logger
	if names := change.Next.OverriddenByDynamic(change.Changed); len(names) > 0 {
		log.Warn("dynamic configs override values that config providers changed; remove them with `minikafka config unset` to use the new values",
			"names", names)
	}
	log.Info("applied changed values from config providers", "names", change.Changed)
}

// swapConfig applies next and returns true if the configuration is still current.
func (r *Reloader) swapConfig(current, next *config.Values) bool {
	m := r.manager
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.currentConfig.Load() != current {
		return false
	}
	m.applyConfig(next)
	r.onReload()
	return true
}

// recordResult logs the result of a reload and then publishes it to metrics and health.
func (r *Reloader) recordResult(restartRequired []string, err error) {
	log := r.manager.opts.Logger
	now := r.clock.Now()
	status := *r.status.Load()
	defer r.status.Store(&status)
	if err != nil {
		status.Errors++
		status.err = err.Error()
		// Ephemeral ports and timestamps differ between occurrences of the same error.
		text := strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
		r.failures++
		if r.failures == 1 {
			status.FailingSince = now
		} else if text == r.lastError && now.Sub(r.lastErrorLog) < reloadErrorLogInterval {
			return
		}
		r.lastErrorLog = now
		r.lastError = text
		log.Error("failed to reload config providers; keeping the last good configuration",
			"error", err, "failures", r.failures)
		return
	}
	if r.failures > 0 {
		log.Info("config providers recovered", "failures", r.failures)
	}
	if len(restartRequired) > 0 && !slices.Equal(restartRequired, r.restartRequired) {
		log.Warn("config providers changed configs that cannot be updated at run time; restart the node to apply them",
			"names", restartRequired)
	}
	r.failures = 0
	r.restartRequired = restartRequired
	status.LastSuccess = now
	status.FailingSince = time.Time{}
	status.err = ""
	status.RestartRequired = len(restartRequired)
}
