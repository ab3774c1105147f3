package api

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/broker"
	"minikafka/broker/brokermetrics"
	"minikafka/broker/internal/metrics"
	"minikafka/config"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/testutil/testclient"
)

func TestDynamicTasksFollowConfig(t *testing.T) {
	t.Parallel()
	const active, failing = "minikafka_task_active{lock=job}", "minikafka_health_problems{code=task_failing}"
	events := make(chan string, 10)
	// Any dynamic config can control a task: this one runs while max.connections is below 1000.
	b := startHTTPBroker(t, broker.Options{Tasks: func(c broker.TaskConfig) []broker.Task {
		limit := config.Get(c.Values, config.MaxConnections)
		if limit >= 1000 {
			return nil
		}
		return []broker.Task{{
			Name:     "job",
			Revision: fmt.Sprint(limit),
			Run: func(ctx context.Context, env *broker.TaskEnv) error {
				env.SetMetrics([]health.Metric{{
					Name:   "minikafka_task_active",
					Labels: map[string]string{"lock": "job"},
					Value:  float64(limit),
				}})
				env.Report(errors.New("failure"))
				events <- fmt.Sprint("start ", limit)
				<-ctx.Done()
				events <- fmt.Sprint("stop ", limit)
				return nil
			},
		}}
	}}, "minikafka.http.listeners=127.0.0.1:0")
	client := testclient.New(t, b.Endpoints()[0].Address())
	require.NotContains(t, scrapeMetrics(t, b), active)

	require.Empty(t, setBrokerConfigs(t, client, "max.connections", "100"))
	require.Equal(t, "start 100", <-events)
	require.EqualValues(t, 100, scrapeMetrics(t, b)[active])
	require.Eventually(t, func() bool { return scrapeMetrics(t, b)[failing] == 1 }, time.Minute, 20*time.Millisecond)

	require.Empty(t, setBrokerConfigs(t, client, "log.cleaner.threads", "2"),
		"another config does not restart the task")
	require.Empty(t, setBrokerConfigs(t, client, "max.connections", "200"))
	require.Equal(t, []string{"stop 100", "start 200"}, []string{<-events, <-events})

	require.Empty(t, setBrokerConfigs(t, client, "max.connections", "1000"))
	require.Equal(t, "stop 200", <-events)
	require.NotContains(t, scrapeMetrics(t, b), active)
	require.Eventually(t, func() bool { return scrapeMetrics(t, b)[failing] == 0 }, time.Minute, 20*time.Millisecond)

	require.Empty(t, setBrokerConfigs(t, client, "max.connections", "300"))
	require.Equal(t, "start 300", <-events)
	require.NoError(t, b.Stop(t.Context()))
	require.Equal(t, "stop 300", <-events)
}

func TestBrokerWithoutTaskHookRejectsConfigsOfTasks(t *testing.T) {
	t.Parallel()
	const rejected = `import "minikafka/broker/brokertasks"`
	for _, property := range []string{"minikafka.apply.source=state.yaml", "minikafka.balance.mode=repair"} {
		require.ErrorContains(t, newHTTPBroker(t, broker.Options{}, property).Start(t.Context()), rejected, property)
	}

	admin := kadm.NewClient(testclient.New(t, startHTTPBroker(t, broker.Options{}).Endpoints()[0].Address()))
	require.Contains(t, alterClusterConfig(t, admin, "minikafka.balance.mode", new("full")), rejected)
	require.Contains(t, alterClusterConfig(t, admin, mirrorspec.MirrorKey("dr"), new(pausedMirror())), rejected)
	require.Empty(t, alterClusterConfig(t, admin, "minikafka.balance.mode", new("off")))
}

func TestBrokerWithoutTaskHookReportsStoredConfigsOfTasks(t *testing.T) {
	t.Parallel()
	properties := config.DevDefaults(t.TempDir())
	properties["listeners"] = "PLAINTEXT://127.0.0.1:0"
	properties["minikafka.http.listeners"] = "127.0.0.1:0"
	delete(properties, "advertised.listeners")
	start := func(hook broker.TaskHook) (*broker.Broker, *kadm.Client) {
		b, err := broker.New(broker.Options{Config: config.New(properties), Tasks: hook, Metrics: brokermetrics.New})
		require.NoError(t, err)
		require.NoError(t, b.Start(t.Context()))
		t.Cleanup(func() { require.NoError(t, b.Stop(context.Background())) })
		return b, kadm.NewClient(testclient.New(t, b.Endpoints()[0].Address()))
	}
	b, admin := start(fixedTasks())
	require.Empty(t, alterClusterConfig(t, admin, "minikafka.balance.mode", new("full")))
	require.Empty(t, alterClusterConfig(t, admin, mirrorspec.MirrorKey("dr"), new(pausedMirror())))
	require.NoError(t, b.Stop(t.Context()))

	b, admin = start(nil)
	const unapplied = "minikafka_unapplied_dynamic_configs"
	require.EqualValues(t, 2, scrapeMetrics(t, b)[unapplied])
	require.Empty(t, alterClusterConfig(t, admin, mirrorspec.MirrorKey("dr"), nil))
	require.Empty(t, alterClusterConfig(t, admin, "minikafka.balance.mode", nil))
	require.Eventually(t, func() bool { return scrapeMetrics(t, b)[unapplied] == 0 }, time.Minute, 20*time.Millisecond)
}

func pausedMirror() string {
	return mirrorspec.Mirror{BootstrapServers: []string{"127.0.0.1:1"}, SourceClusterID: "east", Paused: true}.Encode()
}

// alterClusterConfig sets a cluster-wide config, or deletes it if value is nil. It returns the
// broker's error message.
func alterClusterConfig(t *testing.T, admin *kadm.Client, name string, value *string) string {
	t.Helper()
	change := kadm.AlterConfig{Name: name, Value: value}
	if value == nil {
		change.Op = kadm.DeleteConfig
	}
	resp, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{change})
	require.NoError(t, err)
	require.Equal(t, resp[0].Err != nil, resp[0].ErrMessage != "")
	return resp[0].ErrMessage
}

// scrapeTaskMetrics returns the series of a broker whose task sets a value for every metric name.
func scrapeTaskMetrics(t *testing.T) map[string]float64 {
	run := func(_ context.Context, env *broker.TaskEnv) error {
		var all []health.Metric
		for _, name := range metrics.Names() {
			all = append(all, health.Metric{Name: name})
		}
		env.SetMetrics(all)
		return nil
	}
	return scrapeMetrics(t, startHTTPBroker(t, broker.Options{
		Tasks: fixedTasks(broker.Task{Name: "all", BlocksStartup: true, Run: run}),
	}, "minikafka.http.listeners=127.0.0.1:0"))
}

// fixedTasks returns a hook that enables tasks regardless of the configuration.
func fixedTasks(tasks ...broker.Task) broker.TaskHook {
	return func(broker.TaskConfig) []broker.Task { return tasks }
}
