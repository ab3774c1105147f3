package api

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestClientTelemetryIsAdvertisedOnlyIfEnabled(t *testing.T) {
	for enabled, want := range map[string]int{"false": 77, "true": 79} {
		client, err := kgo.NewClient(
			kgo.SeedBrokers(starter().Start(t, "minikafka.client.telemetry.enable="+enabled).Addr),
		)
		require.NoError(t, err)
		t.Cleanup(client.Close)
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
		resp, err := req.RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.Len(t, resp.ApiKeys, want)
	}
}

// scrapeClientDrivenMetrics returns the metrics of a broker with a share consumer and a client that
// pushes telemetry.
func scrapeClientDrivenMetrics(t *testing.T) (m map[string]float64) {
	t.Helper()
	b := starter().Start(t, "minikafka.client.telemetry.enable=true", "minikafka.http.listeners=127.0.0.1:0",
		"offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	b.CreateTopic("t", 1)
	admin, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.DisableClientMetrics())
	require.NoError(t, err)
	t.Cleanup(admin.Close)
	resp, err := (&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: "all",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{
			{Name: "metrics", Value: new("org.apache.kafka.")},
			{Name: "interval.ms", Value: new("100")},
		},
	}}}).RequestWith(t.Context(), admin)
	require.NoError(t, err)
	require.Zero(t, resp.Resources[0].ErrorCode)

	client, err := kgo.NewClient(
		kgo.SeedBrokers(b.Addr),
		kgo.ClientID("shop"),
		kgo.DefaultProduceTopic("t"),
		kgo.ShareGroup("workers"),
		kgo.ConsumeTopics("t"),
	)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	has := func(prefix string) bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(m)), func(series string) bool {
			return strings.HasPrefix(series, prefix)
		})
	}
	for deadline := time.Now().Add(time.Minute); !has("minikafka_client_telemetry_total{") ||
		!has("minikafka_client_telemetry_value{") ||
		!has("minikafka_share_group_lag{") ||
		!has("kafka_server_sharepartitionmetrics_inflightmessagecount{"); m = scrapeMetrics(t, b.Broker) {
		require.True(t, time.Now().Before(deadline), "the clients have no series")
		require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("v")).FirstErr())
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		client.PollFetches(ctx)
		<-ctx.Done()
		cancel()
	}
	return m
}
