package dynamicconfig

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"minikafka/broker/internal/metrics"
	"minikafka/config"
	"minikafka/health"
	"minikafka/internal/clock"
	"minikafka/metadata"
)

// reloadErrorLogInterval is the minimum interval between the log lines of the same failure.
const reloadErrorLogInterval = time.Minute

// Reloader periodically applies the changed values of config providers (ADR 0022). After a failure,
// the node keeps its last good configuration. A nil Reloader is valid and does nothing.
type Reloader struct {
	manager *Manager
	clock   clock.Clock
	status  atomic.Pointer[metrics.ConfigReload]

	// Start sets these fields.
	image    func() *metadata.Image
	onReload func()

	// Only the reload goroutine uses these fields.
	restartRequired []string
	failures        int // Consecutive failures.
	lastErrorLog    time.Time
	lastError       string // The error that was logged last, without digits.
}

// NewReloader returns nil if reloading is disabled or no config can change.
func NewReloader(m *Manager, c clock.Clock) *Reloader {
	if !m.opts.Config.IsReloadable() || config.Get(m.opts.Config, config.ReloadMs) == 0 {
		return nil
	}
	r := &Reloader{manager: m, clock: clock.WithoutOffset(c)}
	r.status.Store(&metrics.ConfigReload{LastSuccess: r.clock.Now()})
	return r
}

// Status returns the result of the reloads so far, or nil if r is nil.
func (r *Reloader) Status() *metrics.ConfigReload {
	if r == nil {
		return nil
	}
	return r.status.Load()
}

// CheckHealth adds a failing reload to n.
func (r *Reloader) CheckHealth(n *health.Node) {
	if status := r.Status(); status != nil {
		n.ReloadFailingSince = status.FailingSince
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

// reload applies either all changed values that need no restart, or none.
func (r *Reloader) reload(ctx context.Context) (restartRequired []string, err error) {
	m := r.manager
	reloaded, err := m.currentConfig.Load().Reload(ctx)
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
		if err != nil || len(change.Changed) == 0 {
			return change.RestartRequired, err
		}
		if err := m.Validate(change.Next, change.Changed, r.image()); err != nil {
			return nil, change.Next.RedactError(err)
		}
		if r.swapConfig(current, change.Next) {
			r.logChange(current, change)
			return change.RestartRequired, nil
		}
	}
	return nil, ctx.Err()
}

// logChange logs a change that was applied to previous.
func (r *Reloader) logChange(previous *config.Values, change config.StaticChange) {
	log := r.manager.opts.Logger
	for _, c := range previous.DataLossChanges(change.Next) {
		log.Warn("config providers changed a topic default in a way that can delete records",
			"name", c.TopicConfig, "from", c.From, "to", c.To)
	}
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
		// Ephemeral ports and timestamps differ between occurrences of the same error.
		text := strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
		if r.failures++; r.failures == 1 {
			status.FailingSince = now
		} else if text == r.lastError && now.Sub(r.lastErrorLog) < reloadErrorLogInterval {
			return
		}
		r.lastErrorLog, r.lastError = now, text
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
	status.RestartRequired = len(restartRequired)
}
