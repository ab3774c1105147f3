package broker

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

	"minikafka/config"
	"minikafka/health"
	"minikafka/internal/mirrorspec"
)

// Task is a background job that manages the cluster as a Kafka client from inside a broker. It does
// not run on a dedicated controller.
type Task struct {
	// Name identifies the task in logs and health reports.
	Name string
	// Revision represents the configs that a task of Options.DynamicTasks was built from. It is only
	// compared, so it may contain secrets.
	Revision string
	// Run is called once the broker serves requests, and must return when ctx is done. Start waits
	// until Run calls TaskEnv.Started or returns, and fails if it returns an error before that call.
	Run func(ctx context.Context, env *TaskEnv) error
}

// TaskEnv connects a Task to its broker. Its methods are safe for concurrent use.
type TaskEnv struct {
	// Address is the host:port at which Dial reaches this broker's inter-broker listener.
	Address string
	// Dial opens a connection to the inter-broker listener of a broker. The connection has completed
	// TLS and SASL with this broker's credentials.
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Logger *slog.Logger
	// Config returns the broker's current configuration, including dynamic configs.
	Config func() *config.Values

	name      string
	started   atomic.Bool
	onStarted func()
	failure   atomic.Pointer[string]
	metrics   atomic.Pointer[[]health.Metric]
}

// Started lets the broker complete its startup. Repeated calls have no effect.
func (e *TaskEnv) Started() {
	if !e.started.Swap(true) {
		e.onStarted()
	}
}

// Report records the outcome of the task's latest attempt. An error is logged unless it repeats the
// previous one, and degrades the cluster's health until Report is called with nil. The error must
// not contain secrets.
func (e *TaskEnv) Report(err error) {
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
func (e *TaskEnv) SetMetrics(metrics []health.Metric) { e.metrics.Store(&metrics) }

// taskRunner runs Options.Tasks and Options.DynamicTasks.
type taskRunner struct {
	starting atomic.Bool // True until every task has started.
	running  sync.WaitGroup
	// clusterConfigs holds the stored cluster-wide configs, which include the mirrors.
	clusterConfigs atomic.Pointer[map[string]string]

	mu     sync.Mutex
	envs   []*TaskEnv
	cancel context.CancelFunc
	// startDynamic starts a dynamic task. It is nil before the end of Start.
	startDynamic func(Task, *dynamicTask) *dynamicTask
	dynamic      map[string]*dynamicTask // The latest run of each task, by name.
	stopped      bool
}

// dynamicTask is one run of a task of Options.DynamicTasks.
type dynamicTask struct {
	revision string
	env      *TaskEnv
	cancel   context.CancelFunc // Nil once the run has been canceled.
	done     chan struct{}
}

func (t *dynamicTask) stop() {
	if t.cancel != nil {
		t.cancel()
		t.cancel = nil
	}
}

// startDynamicTasks starts the tasks that the current configuration enables.
func (b *Broker) startDynamicTasks(ctx context.Context) {
	if b.opts.DynamicTasks == nil && b.opts.MirrorTask == nil || !config.IsBroker(b.opts.Config) {
		return
	}
	r := &b.tasks
	r.mu.Lock()
	r.dynamic = map[string]*dynamicTask{}
	r.startDynamic = func(task Task, previous *dynamicTask) *dynamicTask {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		t := &dynamicTask{revision: task.Revision, env: b.newTaskEnv(task.Name), cancel: cancel, done: make(chan struct{})}
		t.env.started.Store(true)
		r.running.Go(func() {
			defer close(t.done)
			if previous != nil {
				<-previous.done
			}
			if ctx.Err() != nil {
				return
			}
			t.env.Logger.Info("starting background task")
			if err := task.Run(ctx, t.env); err != nil && ctx.Err() == nil {
				t.env.Report(err)
			}
			t.env.Logger.Info("background task stopped")
		})
		return t
	}
	r.mu.Unlock()
	b.updateDynamicTasks()
}

// enabledTasks returns the dynamic tasks of the current configuration and of the mirrors.
func (b *Broker) enabledTasks() (tasks []Task) {
	if b.opts.DynamicTasks != nil {
		tasks = b.opts.DynamicTasks(b.currentConfig.Load())
	}
	if configs := b.tasks.clusterConfigs.Load(); configs != nil && b.opts.MirrorTask != nil {
		for key, definition := range *configs {
			if name, isSecret, ok := mirrorspec.ParseBrokerKey(key); ok && !isSecret {
				tasks = append(tasks, b.opts.MirrorTask(name, definition, (*configs)[mirrorspec.SecretKey(name)]))
			}
		}
	}
	return tasks
}

// updateDynamicTasks starts and stops tasks to match the current configuration. It does not block.
func (b *Broker) updateDynamicTasks() {
	r := &b.tasks
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.startDynamic == nil || r.stopped {
		return
	}
	enabled := map[string]bool{}
	for _, task := range b.enabledTasks() {
		enabled[task.Name] = true
		previous := r.dynamic[task.Name]
		if previous != nil && previous.cancel != nil && previous.revision == task.Revision {
			continue
		}
		if previous != nil {
			previous.stop()
		}
		r.dynamic[task.Name] = r.startDynamic(task, previous)
	}
	for name, t := range r.dynamic {
		if enabled[name] {
			continue
		}
		t.stop()
		// The entry remains while the run is stopping, so that a new run waits for it.
		select {
		case <-t.done:
			delete(r.dynamic, name)
		default:
		}
	}
}

// startTasks starts the tasks one after another.
func (b *Broker) startTasks(ctx context.Context) error {
	r := &b.tasks
	defer r.starting.Store(false)
	if len(b.opts.Tasks) == 0 {
		return nil
	}
	if !config.IsBroker(b.opts.Config) {
		b.opts.Logger.Info("skipping background tasks on a dedicated controller; they run on brokers")
		return nil
	}
	runCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	r.mu.Lock()
	r.cancel = cancel
	r.mu.Unlock()
	for _, task := range b.opts.Tasks {
		env, started := b.newTaskEnv(task.Name), make(chan error, 2)
		env.onStarted = func() { started <- nil }
		r.mu.Lock()
		r.envs = append(r.envs, env)
		r.mu.Unlock()
		r.running.Go(func() {
			err := task.Run(runCtx, env)
			if started <- err; err != nil && env.started.Load() && runCtx.Err() == nil {
				env.Report(err)
			}
		})
		select {
		case err := <-started:
			if err != nil {
				return fmt.Errorf("task %s failed to start: %w", task.Name, err)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (b *Broker) newTaskEnv(name string) *TaskEnv {
	env := &TaskEnv{name: name, Logger: b.opts.Logger.With("task", name), Dial: b.dialBroker, Config: b.currentConfig.Load}
	for _, e := range b.Endpoints() {
		if e.Listener == b.interBrokerListener {
			env.Address = e.Address()
		}
	}
	// A container often advertises a port of its host, which it cannot reach itself. With TLS, the
	// advertised host name is needed to verify the certificate.
	protocol, _ := config.ListenerSecurityProtocol(b.opts.Config, b.interBrokerListener)
	bound, ok := b.BoundAddress(b.interBrokerListener).(*net.TCPAddr)
	if !ok || protocol == config.SSL || protocol == config.SASLSSL {
		return env
	}
	local := *bound
	if local.IP.IsUnspecified() {
		local.IP = net.IPv4(127, 0, 0, 1)
	}
	env.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == env.Address {
			address = local.String()
		}
		return b.dialBroker(ctx, network, address)
	}
	return env
}

// stop cancels the tasks and waits until they have returned or ctx is done.
func (r *taskRunner) stop(ctx context.Context) {
	r.mu.Lock()
	r.stopped = true
	if r.cancel != nil {
		r.cancel()
	}
	for _, t := range r.dynamic {
		t.stop()
	}
	idle := r.cancel == nil && len(r.dynamic) == 0
	r.mu.Unlock()
	if idle {
		return
	}
	ctx, stopped := context.WithTimeout(ctx, drainTimeout)
	defer stopped()
	go func() {
		r.running.Wait()
		stopped()
	}()
	<-ctx.Done()
}

// activeEnvs returns the environments of the tasks that are enabled.
func (r *taskRunner) activeEnvs() []*TaskEnv {
	r.mu.Lock()
	defer r.mu.Unlock()
	envs := slices.Clone(r.envs)
	for _, name := range slices.Sorted(maps.Keys(r.dynamic)) {
		if t := r.dynamic[name]; t.cancel != nil {
			envs = append(envs, t.env)
		}
	}
	return envs
}

// metrics returns the series of all tasks.
func (r *taskRunner) metrics() (metrics []health.Metric) {
	for _, env := range r.activeEnvs() {
		if m := env.metrics.Load(); m != nil {
			metrics = append(metrics, *m...)
		}
	}
	return metrics
}

// mirrorMetrics returns the counters of the mirror partitions that this broker leads or has led.
func (b *Broker) mirrorMetrics() (metrics []health.Metric) {
	if b.mirrors == nil {
		return nil
	}
	for _, m := range b.mirrors.Status().Mirrors {
		labels := map[string]string{"mirror": m.Name}
		metrics = append(metrics, health.Metric{Name: "minikafka_mirror_bytes_total", Labels: labels, Value: float64(m.Bytes)},
			health.Metric{Name: "minikafka_mirror_skipped_offsets_total", Labels: labels, Value: float64(m.SkippedOffsets)})
	}
	return metrics
}

// failures returns the tasks whose latest attempt failed.
func (r *taskRunner) failures() (failures []health.TaskFailure) {
	for _, env := range r.activeEnvs() {
		if message := env.failure.Load(); message != nil {
			firstLine, _, _ := strings.Cut(*message, "\n")
			failures = append(failures, health.TaskFailure{Name: env.name, Error: firstLine})
		}
	}
	return failures
}
