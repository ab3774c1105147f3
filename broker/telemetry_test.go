package broker_test

import (
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

func TestClientTelemetryIsAdvertisedOnlyIfEnabled(t *testing.T) {
	for enabled, want := range map[string]int{"false": 77, "true": 79} {
		client, err := kgo.NewClient(kgo.SeedBrokers(brokertest.Start(t, "minikafka.client.telemetry.enable="+enabled).Addr))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
		resp, err := req.RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.Len(t, resp.ApiKeys, want)
	}
}

func TestClientTelemetryIsExported(t *testing.T) {
	b := brokertest.Start(t, "minikafka.client.telemetry.enable=true", "minikafka.http.listeners=127.0.0.1:0")
	admin, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.DisableClientMetrics())
	require.NoError(t, err)
	t.Cleanup(admin.Close)
	resp, err := (&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: "all",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "metrics", Value: new("*")}, {Name: "interval.ms", Value: new("100")}},
	}}}).RequestWith(t.Context(), admin)
	require.NoError(t, err)
	require.Zero(t, resp.Resources[0].ErrorCode)

	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ClientID("shop"), kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation())
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	pushed := regexp.MustCompile(`(?m)^minikafka_client_telemetry_total\{metric="org\.apache\.kafka\.[a-z.]*connection\.creation\.total",client_id="shop",.* [1-9]`)
	require.Eventually(t, func() bool {
		_ = producer.ProduceSync(t.Context(), kgo.StringRecord("v"))
		resp, err := http.Get("http://" + b.HTTPAddress() + "/metrics") //nolint:noctx // Eventually has the deadline.
		if err != nil {
			return false
		}
		defer func() { _ = resp.Body.Close() }()
		body, _ := io.ReadAll(resp.Body)
		return pushed.Match(body)
	}, time.Minute, 50*time.Millisecond)
}
