package broker

import (
	"context"

	"minikafka/broker/internal/tasks"
	"minikafka/config"
)

// Task is a background job that manages the cluster as a Kafka client from inside a broker. See
// Options.Tasks.
type Task = tasks.Task

// TaskEnv connects a running Task to its broker.
type TaskEnv = tasks.Env

// TaskConfig is the configuration that determines which tasks run.
type TaskConfig = tasks.Config

// TaskHook returns the tasks that a configuration enables. It must not block.
type TaskHook func(TaskConfig) []Task

// desiredTasks returns the tasks that the current configuration enables.
func (b *Broker) desiredTasks() []Task {
	if b.opts.Tasks == nil || !config.IsBroker(b.opts.Config) {
		return nil
	}
	return b.opts.Tasks(b.currentConfig.TaskConfig())
}

// startTasks starts the background tasks, which connect to the inter-broker listeners.
func (b *Broker) startTasks(ctx context.Context) error {
	listener := b.interBrokerListener
	transport := tasks.Transport{Dial: b.dialBroker}
	for _, e := range b.Endpoints() {
		if e.Listener == listener {
			transport.Address = e.Address()
		}
	}
	b.stops.background.PushContext(b.tasks.Stop)
	return b.tasks.Start(ctx, transport.PreferBoundAddress(b.opts.Config, listener, b.BoundAddress(listener)))
}
