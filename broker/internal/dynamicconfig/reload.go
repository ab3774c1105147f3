package broker

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"minikafka/broker/internal/metrics"
	"minikafka/config"
	"minikafka/internal/clock"
)

// reloadErrorLogInterval is the minimum interval between the log lines of the same failure.
const reloadErrorLogInterval = time.Minute

// configReloader periodically applies the changed values of config providers (ADR 0022). After a
// failure, the node keeps its last good configuration.
type configReloader struct {
	broker *Broker
	clock  clock.Clock
	status atomic.Pointer[metrics.ConfigReload]
	stop   func() // Nil until start.

	// Only the reload goroutine uses these fields.
	restartRequired []string
	failures        int // Consecutive failures.
	lastErrorLog    time.Time
	lastError       string // The error that was logged last, without digits.
}

// newConfigReloader returns nil if reloading is disabled or no config can change.
func newConfigReloader(b *Broker) *configReloader {
	if !b.opts.Config.IsReloadable() || config.Get(b.opts.Config, config.ReloadMs) == 0 {
		return nil
	}
	r := &configReloader{broker: b, clock: clock.WithoutOffset(b.opts.Clock)}
	r.status.Store(&metrics.ConfigReload{LastSuccess: r.clock.Now()})
	return r
}

// currentStatus returns the result of the reloads so far, or nil if r is nil.
func (r *configReloader) currentStatus() *metrics.ConfigReload {
	if r == nil {
		return nil
	}
	return r.status.Load()
}

// start starts the reload goroutine. It does nothing if r is nil.
func (r *configReloader) start() {
	if r == nil {
		return
	}
	interval := config.Get(r.broker.opts.Config, config.ReloadMs)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	r.stop = func() {
		cancel()
		<-done
	}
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
}

// close stops the reload goroutine, if there is one, and waits for it.
func (r *configReloader) close() {
	if r != nil && r.stop != nil {
		r.stop()
	}
}

// reload applies either all changed values that need no restart, or none.
func (r *configReloader) reload(ctx context.Context) (restartRequired []string, err error) {
	b := r.broker
	reloaded, err := b.currentConfig.Load().Reload(ctx)
	if err != nil {
		return nil, err
	}
	// Validation may wait for other nodes, so it must not block metadata updates by holding configMu.
	// It is repeated if a dynamic update intervenes.
	for ctx.Err() == nil {
		current := b.currentConfig.Load()
		change, err := current.WithReloaded(reloaded)
		if err != nil || len(change.Changed) == 0 {
			return change.RestartRequired, err
		}
		if err := b.validateDynamicConfig(change.Next, change.Changed, b.cluster.Image()); err != nil {
			return nil, change.Next.RedactError(err)
		}
		if b.swapConfig(current, change.Next) {
			r.logChange(current, change)
			return change.RestartRequired, nil
		}
	}
	return nil, ctx.Err()
}

// logChange logs a change that was applied to previous.
func (r *configReloader) logChange(previous *config.Values, change config.StaticChange) {
	log := r.broker.opts.Logger
	for _, c := range previous.DataLossChanges(change.Next) {
		log.Warn("config providers changed a topic default in a way that can delete records", "name", c.TopicConfig, "from", c.From, "to", c.To)
	}
	if names := change.Next.OverriddenByDynamic(change.Changed); len(names) > 0 {
		log.Warn("dynamic configs override values that config providers changed; remove them with `minikafka config unset` to use the new values", "names", names)
	}
	log.Info("applied changed values from config providers", "names", change.Changed)
}

// swapConfig applies next and returns true if the configuration is still current.
func (b *Broker) swapConfig(current, next *config.Values) bool {
	b.configMu.Lock()
	defer b.configMu.Unlock()
	if b.currentConfig.Load() != current {
		return false
	}
	b.applyConfig(next)
	if b.partitions != nil {
		b.partitions.Reconfigure()
	}
	return true
}

// recordResult logs the result of a reload and then publishes it to metrics and health.
func (r *configReloader) recordResult(restartRequired []string, err error) {
	log, now, status := r.broker.opts.Logger, r.clock.Now(), *r.status.Load()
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
		log.Error("failed to reload config providers; keeping the last good configuration", "error", err, "failures", r.failures)
		return
	}
	if r.failures > 0 {
		log.Info("config providers recovered", "failures", r.failures)
	}
	if len(restartRequired) > 0 && !slices.Equal(restartRequired, r.restartRequired) {
		log.Warn("config providers changed configs that cannot be updated at run time; restart the node to apply them", "names", restartRequired)
	}
	r.failures, r.restartRequired = 0, restartRequired
	status.LastSuccess, status.FailingSince, status.RestartRequired = now, time.Time{}, len(restartRequired)
}
