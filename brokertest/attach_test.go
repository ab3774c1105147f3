package brokertest_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
)

func TestOperationAttach(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0", "minikafka.http.test.api.enable=true")
	url := "http://" + b.HTTPAddress()
	t.Run("attached", func(t *testing.T) {
		a := brokertest.Attach(t, url)
		a.Seed("orders", "tea")
		require.Equal(t, []string{"tea"}, requirePolled(t, a.Client(kgo.ConsumeTopics("orders")), 1))
		require.Contains(t, a.Findings(), "fetched orders-0 0")
		require.Contains(t, fatalMessageOf(t, func(t testing.TB) { a.For(t).Reset() }), "AllowReset")

		a.AddFault(brokertest.Fault{API: "Produce", Error: "INVALID_RECORD"})
		require.Error(t, b.Client().ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	})
	require.NoError(t, b.Client().ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(),
		"the attachment has removed its rule")
	require.Len(t, b.Records("orders"), 2)

	brokertest.AttachOptions{AllowReset: true}.Attach(t, url).Reset()
	require.Empty(t, b.Records("orders"))
}

func TestAttachNamesConfigOfDisabledTestAPI(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0")
	message := fatalMessageOf(t, func(t testing.TB) { brokertest.Attach(t, "http://"+b.HTTPAddress()) })
	require.Contains(t, message, "minikafka.http.test.api.enable=true")
}

func TestOperationFindings(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "tea")
	require.NotContains(t, b.Findings(), "ordres")
	misspelled := b.Client(kgo.UnknownTopicRetries(0)).ProduceSync(t.Context(), &kgo.Record{Topic: "ordres"})
	require.Error(t, misspelled.FirstErr())
	require.Contains(t, b.Findings(), "ordres")
}

func TestOperationAdvanceClock(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1, "message.timestamp.type=LogAppendTime")
	b.AdvanceClock(48 * time.Hour)
	b.Seed("orders", "tea")
	record := b.Client(kgo.ConsumeTopics("orders")).PollFetches(t.Context()).Records()[0]
	require.WithinDuration(t, time.Now().Add(48*time.Hour), record.Timestamp, time.Hour)
}
