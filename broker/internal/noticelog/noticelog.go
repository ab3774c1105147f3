// Package noticelog reports what a broker volunteers about applications: findings and, in a development
// terminal, the groups that start and stop moving.
package noticelog

import (
	"context"
	"log/slog"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/humanize"
)

const (
	minInterval = time.Second
	// intervalFactor is the ratio of the interval to the duration of a check, which limits the checks to 2 % of a CPU.
	intervalFactor = 50
	// IdleTime is the time without requests after which no state changes any more.
	IdleTime = 2 * time.Minute
)

// Options holds the dependencies of Start.
type Options struct {
	// Snapshot returns the activity to check, or nil to skip a check.
	Snapshot func(context.Context) *activity.Snapshot
	Logger   *slog.Logger
	// Print receives the notices. If it is nil, the findings are logged, and the other notices are omitted.
	Print func(line string)
}

// Start checks the activity periodically, and returns a function that stops that. After a panic, it logs an
// error and checks no more.
func Start(o Options) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		watcher := explain.Watcher{OmitsReaders: o.Print == nil}
		for interval := minInterval; clock.Sleep(ctx, clock.Real(), interval); {
			start := time.Now()
			if err := o.check(ctx, &watcher); err != nil {
				o.Logger.Error("failed to explain the clients' activity; no further findings are logged", "error", err)
				return
			}
			// A check that has waited for a coordinator has used no CPU.
			interval = min(max(minInterval, intervalFactor*time.Since(start)), 10*minInterval)
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

func (o *Options) check(ctx context.Context, watcher *explain.Watcher) (err error) {
	defer explain.Recover(&err)
	snapshot := o.Snapshot(ctx)
	if snapshot == nil {
		return nil
	}
	for _, notice := range watcher.Update(explain.Analyze(snapshot)) {
		switch f := notice.Finding; {
		case f == nil:
			o.Print(humanize.Line(notice.Text))
		case o.Print != nil:
			o.Print(humanize.Line("WARN " + f.Problem + ". " + f.Remedy))
		default:
			o.Logger.Warn("finding about an application", "problem", f.Problem, "cause", f.Cause, "remedy", f.Remedy)
		}
	}
	return nil
}
