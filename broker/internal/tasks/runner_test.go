package tasks

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/health"
)

func newTestRunner(t *testing.T, desired *[]Task) *Runner {
	r := NewRunner(Options{Desired: func() []Task { return *desired }, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { require.NoError(t, r.Stop(context.Background())) })
	return r
}

func TestStartWaitsForBlockingTaskBeforeOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := make(chan struct{})
		otherRuns := make(chan struct{}, 2)
		failure := errors.New("failure")
		r := newTestRunner(t, &[]Task{
			{Name: "other", Run: func(context.Context, *Env) error {
				otherRuns <- struct{}{}
				return nil
			}},
			{Name: "blocking", BlocksStartup: true, Run: func(_ context.Context, env *Env) error {
				<-ready
				env.Started()
				return failure
			}},
		})
		result := make(chan error, 1)
		go func() { result <- r.Start(t.Context(), Transport{}) }()
		synctest.Wait()
		r.Update()
		synctest.Wait()
		require.True(t, r.Starting())
		require.Empty(t, otherRuns)

		close(ready)
		require.NoError(t, <-result, "an error after Started does not fail the startup")
		r.Update()
		synctest.Wait()
		require.False(t, r.Starting())
		require.Len(t, otherRuns, 1, "a task that has returned does not run again")
		var node health.Node
		r.CheckHealth(&node)
		require.Equal(t, []health.TaskFailure{{Name: "blocking", Error: "failure"}}, node.FailingTasks)
	})
}

func TestStartFailsIfBlockingTaskFails(t *testing.T) {
	failure := errors.New("failure")
	run := func(context.Context, *Env) error { return failure }
	r := newTestRunner(t, &[]Task{{Name: "blocking", BlocksStartup: true, Run: run}})
	require.ErrorIs(t, r.Start(t.Context(), Transport{}), failure)
}

func TestReenabledTaskWaitsForItsPreviousRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		runs := make(chan struct{}, 2)
		slow := Task{Name: "slow", Run: func(ctx context.Context, _ *Env) error {
			runs <- struct{}{}
			<-ctx.Done()
			<-release
			return nil
		}}
		desired := []Task{slow}
		r := newTestRunner(t, &desired)
		require.NoError(t, r.Start(t.Context(), Transport{}))
		for _, desired = range [][]Task{nil, {slow}} {
			synctest.Wait()
			r.Update()
		}
		synctest.Wait()
		require.Len(t, runs, 1)
		close(release)
		synctest.Wait()
		require.Len(t, runs, 2)
	})
}
