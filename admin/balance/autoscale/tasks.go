package autoscale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"minikafka/admin/balance"
	"minikafka/admin/task"
	"minikafka/health"
)

// Run scales and balances the cluster until ctx is done. Scaling and balancing each run only while
// their lock is held, so several autoscalers may run, and the brokers may do the balancing. Errors go
// to env.Report.
func (a *Autoscaler) Run(ctx context.Context, env *task.Env) error {
	host, _ := os.Hostname() // The value is only informational.
	holder := fmt.Sprintf("autoscaler, process %d on %s", os.Getpid(), host)
	envs, errs := splitEnv(env), [2]error{}
	var tasks sync.WaitGroup
	tasks.Go(func() { errs[0] = task.Run(ctx, task.Options{Lock: LockName, Value: holder}, &envs[0], a.scale) })
	errs[1] = task.Run(ctx, task.Options{Lock: balance.LockName, Value: holder}, &envs[1],
		func(ctx context.Context, env *task.Env) error {
			return a.balancer.Watch(ctx, env, balance.WatchOptions{
				Settings:    a.opts.Balance,
				RepairAfter: a.opts.RepairAfter,
				Interval:    a.opts.Interval,
			})
		})
	tasks.Wait()
	return errors.Join(errs[:]...)
}

// splitEnv returns two environments whose reports and metrics are combined in env.
func splitEnv(env *task.Env) (parts [2]task.Env) {
	var mu sync.Mutex
	var errs [2]error
	var metrics [2][]health.Metric
	for i := range parts {
		parts[i] = *env
		parts[i].Report = func(err error) {
			mu.Lock()
			defer mu.Unlock()
			errs[i] = err
			env.Report(errors.Join(errs[:]...))
		}
		parts[i].SetMetrics = func(m []health.Metric) {
			mu.Lock()
			defer mu.Unlock()
			metrics[i] = m
			env.SetMetrics(slices.Concat(metrics[:]...))
		}
	}
	return parts
}
