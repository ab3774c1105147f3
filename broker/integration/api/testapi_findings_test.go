package api

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/testutil/testclient"
)

func TestFindingsEndpointStartsAtSinceAndAtReset(t *testing.T) {
	t.Parallel()
	b := startHTTPBroker(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI,
		"minikafka.activity.enable=true")
	produceInSeconds := func(topic string) {
		client := testclient.New(t, b.Endpoints()[0].Address())
		defer client.Close()
		testclient.CreateTopic(t, client, topic, 1)
		record := &kgo.Record{Topic: topic, Timestamp: time.UnixMilli(time.Now().Unix())}
		require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
	}
	get := func(query string) string {
		status, response := callTestAPI(t, b, http.MethodGet, "/findings"+query, "")
		require.Equal(t, http.StatusOK, status, response)
		return response
	}

	mustPost(t, b, "/clock", `{"advanceMs":60000}`) // It must not affect since.
	produceInSeconds("earlier")
	since := time.Now().UTC().Format(time.RFC3339Nano)
	produceInSeconds("orders")
	require.Contains(t, get("?format=text"), "A record in earlier-0")
	report := get("?format=text&since=" + since)
	require.Contains(t, report, "A record in orders-0")
	require.NotContains(t, report, "earlier")
	var result struct{ Findings []explain.Finding }
	require.NoError(t, json.Unmarshal([]byte(get("?since="+since)), &result))
	require.Len(t, result.Findings, 1)
	require.Equal(t, "timestamp-in-seconds", result.Findings[0].Rule)

	mustPost(t, b, "/reset", "")
	require.JSONEq(t, `{"topics":[],"findings":[],"timeline":[],"gaps":[],"warnings":[]}`, get("?since="+since))

	for _, query := range []string{"since=yesterday", "format=xml", "snice=" + since} {
		status, response := callTestAPI(t, b, http.MethodGet, "/findings?"+query, "")
		require.Equal(t, http.StatusBadRequest, status, response)
	}
	status, _ := callTestAPI(t, b, http.MethodPost, "/findings", "")
	require.Equal(t, http.StatusMethodNotAllowed, status)
}

// The second group has the name and client ID of the first, but none of its offsets.
func TestFindingsIgnoreEvidenceFromBeforeReset(t *testing.T) {
	t.Parallel()
	b := startHTTPBroker(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI,
		"minikafka.activity.enable=true", "offsets.topic.num.partitions=1")
	testclient.CreateTopic(t, testclient.New(t, b.Endpoints()[0].Address()), "orders", 1)
	for range 2 {
		mustPost(t, b, "/reset", "")
		producer := testclient.New(t, b.Endpoints()[0].Address())
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
		producer.Close()
		consumer, err := kgo.NewClient(kgo.SeedBrokers(b.Endpoints()[0].Address()),
			kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(10*time.Millisecond))
		require.NoError(t, err)
		require.Len(t, consumer.PollFetches(t.Context()).Records(), 1)
		require.NoError(t, consumer.CommitUncommittedOffsets(t.Context()))
		consumer.Close()
	}
	_, report := callTestAPI(t, b, http.MethodGet, "/findings?format=text", "")
	require.Contains(t, report, "fetched orders-0 1\n")
	require.NotContains(t, report, "orders-0 0")
	require.NotContains(t, report, "Cause:")
}
