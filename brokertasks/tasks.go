package server

import (
	"context"
	"fmt"

	"minikafka/admin/task"
	"minikafka/broker"
	"minikafka/config"
)

// dynamicTasks returns the background tasks that v enables. It implements
// broker.Options.DynamicTasks.
func dynamicTasks(v *config.Values) (tasks []broker.Task) {
	tasks = append(tasks, balanceTasks(v)...)
	return tasks
}

// lockedTask returns a task that calls work on the broker that holds lock minikafka.NAME. See
// task.Run and broker.Task.Revision.
func lockedTask(name, revision string, work func(context.Context, *task.Env) error) broker.Task {
	return broker.Task{Name: name, Revision: revision, Run: func(ctx context.Context, env *broker.TaskEnv) error {
		client, err := task.Dial(name, env.Address, env.Dial)
		if err != nil {
			return err
		}
		defer client.Close()
		v := env.Config()
		opts := task.Options{
			Lock: "minikafka." + name, Value: fmt.Sprintf("broker %d", config.Get(v, config.NodeID)),
			MinBrokers: int(config.Get(v, config.OffsetsTopicReplicationFactor)),
		}
		return task.Run(ctx, opts, &task.Env{Client: client, Logger: env.Logger, Report: env.Report, SetMetrics: env.SetMetrics}, work)
	}}
}
