// Package tasks runs a broker's background tasks: jobs that manage the cluster as Kafka clients. It
// knows no particular task. A hook maps the configuration to the tasks that should run, and the
// Runner starts and stops tasks to match.
package tasks

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/spec/health"
)

// stopTimeout is the maximum time that Stop waits for the tasks to return.
const stopTimeout = 5 * time.Second

// Task is a background job that manages the cluster as a Kafka client from inside a broker. It does
// not run on a dedicated controller.
type Task struct {
	// Name identifies the task in logs and health reports.
	Name string
	// Revision represents the configs that the task was built from. The task restarts when it
	// changes. It is only compared, so it may contain secrets.
	Revision string
	// BlocksStartup makes the broker's startup wait until Run calls Env.Started or returns, and fail
	// if Run returns an error before that call. It has no effect on a task that is enabled later.
	BlocksStartup bool
	// Run is called once the broker serves requests, and must return when ctx is done. If it returns
	// earlier, its error is reported and it is not called again for the same Revision.
	Run func(ctx context.Context, env *Env) error
}

// Env connects a Task to its broker. Its methods are safe for concurrent use.
type Env struct {
	// Address is the host:port at which Dial reaches this broker's inter-broker listener.
	Address string
	// Dial opens a connection to the inter-broker listener of a broker. The connection has completed
	// TLS and SASL with this broker's credentials.
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Logger *slog.Logger
	// Config returns the broker's current configuration, including dynamic configs.
	Config func() *config.Values

	started   atomic.Bool
	onStarted func() // Nil unless the broker's startup waits for the task.
	failure   atomic.Pointer[string]
	metrics   atomic.Pointer[[]health.Metric]
}

// Started lets the broker complete its startup; see Task.BlocksStartup. Repeated calls have no
// effect.
func (e *Env) Started() {
	if !e.started.Swap(true) && e.onStarted != nil {
		e.onStarted()
	}
}

// Report records the outcome of the task's latest attempt. An error is logged unless it repeats the
// previous one, and degrades the cluster's health until Report is called with nil. The error must
// not contain secrets.
func (e *Env) Report(err error) {
	if err == nil {
		if e.failure.Swap(nil) != nil {
			e.Logger.Info("background task recovered")
		}
		return
	}
	if previous := e.failure.Swap(new(err.Error())); previous == nil || *previous != err.Error() {
		e.Logger.Error("background task failed", "error", err)
	}
}

// SetMetrics replaces the series that the task contributes to /metrics. Only the names listed in
// docs/reference/metrics.md are exported. The caller must not modify metrics afterwards.
func (e *Env) SetMetrics(metrics []health.Metric) { e.metrics.Store(&metrics) }

// Options configures a Runner.
type Options struct {
	// Desired returns the tasks that should be running. It must not block.
	Desired func() []Task
	// Config returns the broker's current configuration.
	Config func() *config.Values
	Logger *slog.Logger
}

// Runner keeps the running tasks equal to the desired ones. It has no goroutine of its own, so it
// costs nothing while no task is enabled. Its methods are safe for concurrent use.
//
// Invariant: two runs of the same name never overlap. A run waits for its predecessor, whose entry
// therefore stays in runs until it has returned.
type Runner struct {
	opts    Options
	running sync.WaitGroup

	mu        sync.Mutex
	state     runnerState
	transport Transport
	ctx       context.Context // The parent of each run's context.
	runs      map[string]*run // The latest run of each task, by name.
}

type runnerState int

const (
	starting runnerState = iota // Only tasks that block startup may run.
	started
	stopped
)

// run is one call of Task.Run.
type run struct {
	revision string
	env      *Env
	cancel   context.CancelFunc // Nil once the run has been canceled.
	done     chan struct{}
}

func (t *run) stop() {
	if t.cancel != nil {
		t.cancel()
		t.cancel = nil
	}
}

// NewRunner returns a Runner that runs no task until Start.
func NewRunner(opts Options) *Runner { return &Runner{opts: opts, runs: map[string]*run{}} }

// Start starts the tasks that block startup, one after another, and then the others. It returns the
// error of a blocking task that fails before it has started, or of ctx. The tasks outlive ctx. The
// caller must call Stop even after an error.
func (r *Runner) Start(ctx context.Context, transport Transport) error {
	r.mu.Lock()
	r.transport = transport
	r.ctx = context.WithoutCancel(ctx)
	r.mu.Unlock()
	for _, task := range r.opts.Desired() {
		if !task.BlocksStartup {
			continue
		}
		if err := r.awaitStart(ctx, task); err != nil {
			return err
		}
	}
	r.mu.Lock()
	if r.state == starting {
		r.state = started
	}
	r.mu.Unlock()
	r.Update()
	return nil
}

// awaitStart starts a task and waits until it calls Env.Started or returns.
func (r *Runner) awaitStart(ctx context.Context, task Task) error {
	result := make(chan error, 1)
	r.mu.Lock()
	if r.state == stopped {
		r.mu.Unlock()
		return fmt.Errorf("task %s failed to start: the broker is stopping", task.Name)
	}
	r.launchLocked(task, result)
	r.mu.Unlock()
	select {
	case err := <-result:
		if err != nil {
			return fmt.Errorf("task %s failed to start: %w", task.Name, err)
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// launchLocked replaces the latest run of task with a new one. If startResult is not nil, it
// receives one value: nil when the task calls Env.Started, or else the result of Task.Run.
func (r *Runner) launchLocked(task Task, startResult chan<- error) {
	previous := r.runs[task.Name]
	if previous != nil {
		previous.stop()
	}
	env := &Env{
		Address: r.transport.Address,
		Dial:    r.transport.Dial,
		Logger:  r.opts.Logger.With("task", task.Name),
		Config:  r.opts.Config,
	}
	if startResult != nil {
		env.onStarted = func() { startResult <- nil }
	}
	ctx, cancel := context.WithCancel(r.ctx)
	done := make(chan struct{})
	r.runs[task.Name] = &run{revision: task.Revision, env: env, cancel: cancel, done: done}
	r.running.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous.done
		}
		err := ctx.Err()
		if err == nil {
			env.Logger.Info("starting background task")
			err = task.Run(ctx, env)
			defer env.Logger.Info("background task stopped")
		}
		if startResult != nil && !env.started.Swap(true) {
			startResult <- err
		} else if err != nil && ctx.Err() == nil {
			env.Report(err)
		}
	})
}

// Update starts, restarts and stops tasks to match Options.Desired. It does not block. Before the
// end of Start and after Stop, it does nothing.
func (r *Runner) Update() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.state != started {
		return
	}
	desired := map[string]bool{}
	for _, task := range r.opts.Desired() {
		desired[task.Name] = true
		if t := r.runs[task.Name]; t == nil || t.cancel == nil || t.revision != task.Revision {
			r.launchLocked(task, nil)
		}
	}
	for name, t := range r.runs {
		if desired[name] {
			continue
		}
		t.stop()
		select {
		case <-t.done:
			delete(r.runs, name)
		default:
		}
	}
}

// Stop cancels the tasks and waits until they have returned, ctx is done or five seconds have
// passed. It always returns nil: a task that does not return must not fail the shutdown.
func (r *Runner) Stop(ctx context.Context) error {
	r.mu.Lock()
	r.state = stopped
	for _, t := range r.runs {
		t.stop()
	}
	idle := len(r.runs) == 0
	r.mu.Unlock()
	if idle {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	go func() {
		r.running.Wait()
		cancel()
	}()
	<-ctx.Done()
	return nil
}

// Starting reports whether Start has yet to complete.
func (r *Runner) Starting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state == starting
}

// forEachEnabled calls fn for each task that has not been canceled, in the order of their names.
func (r *Runner) forEachEnabled(fn func(name string, env *Env)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.runs)) {
		if t := r.runs[name]; t.cancel != nil {
			fn(name, t.env)
		}
	}
}

// Metrics returns the series of all tasks.
func (r *Runner) Metrics() (metrics []health.Metric) {
	r.forEachEnabled(func(_ string, env *Env) {
		if m := env.metrics.Load(); m != nil {
			metrics = append(metrics, *m...)
		}
	})
	return metrics
}

// CheckHealth adds the tasks whose latest attempt failed to n.
func (r *Runner) CheckHealth(n *health.Node) {
	r.forEachEnabled(func(name string, env *Env) {
		if message := env.failure.Load(); message != nil {
			firstLine, _, _ := strings.Cut(*message, "\n")
			n.FailingTasks = append(n.FailingTasks, health.TaskFailure{Name: name, Error: firstLine})
		}
	})
}
