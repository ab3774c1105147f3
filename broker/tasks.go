package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"minikafka/config"
	"minikafka/health"
)

// Task is a background job that manages the cluster as a Kafka client from inside a broker. It does
// not run on a dedicated controller.
type Task struct {
	// Name identifies the task in logs and health reports.
	Name string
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

	name      string
	started   atomic.Bool
	onStarted func()
	failure   atomic.Pointer[string]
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

// taskRunner runs Options.Tasks.
type taskRunner struct {
	starting atomic.Bool // True until every task has started.
	running  sync.WaitGroup

	mu     sync.Mutex
	envs   []*TaskEnv
	cancel context.CancelFunc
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
	env := &TaskEnv{name: name, Logger: b.opts.Logger.With("task", name), Dial: b.dialBroker}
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
	cancel := r.cancel
	r.mu.Unlock()
	if cancel == nil {
		return
	}
	cancel()
	ctx, stopped := context.WithTimeout(ctx, drainTimeout)
	defer stopped()
	go func() {
		r.running.Wait()
		stopped()
	}()
	<-ctx.Done()
}

// failures returns the tasks whose latest attempt failed.
func (r *taskRunner) failures() (failures []health.TaskFailure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, env := range r.envs {
		if message := env.failure.Load(); message != nil {
			firstLine, _, _ := strings.Cut(*message, "\n")
			failures = append(failures, health.TaskFailure{Name: env.name, Error: firstLine})
		}
	}
	return failures
}
