package telemetry

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/protowire"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

func message(number protowire.Number, parts ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(parts...))
}

// deltaCounter encodes MetricsData with one delta sum and a data point for each topic.
func deltaCounter(name string, value float64, topics ...string) []byte {
	sum := []byte{temporalityField << 3, deltaTemporality, monotonicField << 3, 1}
	for _, topic := range topics {
		sum = append(sum, message(dataPointsField,
			protowire.AppendFixed64(
				protowire.AppendTag(nil, doubleField, protowire.Fixed64Type), math.Float64bits(value),
			),
			message(
				attributesField,
				message(keyField, []byte("topic")),
				message(valueField, message(stringValueField, []byte(topic))),
			))...)
	}
	return message(resourceMetricsField, message(
		scopeMetricsField, message(metricsField, message(nameField, []byte(name)), message(sumField, sum)),
	))
}

// newSubscribedManager returns a Manager that requests the metrics "p." from clients named "app…".
func newSubscribedManager(t *testing.T) *Manager {
	m := NewManager(config.New(map[string]string{config.ClientTelemetryEnable.Name(): "true"}))
	var records []metadata.Record
	for name, value := range map[string]string{"metrics": "p.", "interval.ms": "1000", "match": "client_id=app.*"} {
		records = append(records, &metadata.ConfigRecord{
			ResourceType: int8(kmsg.ConfigResourceTypeClientMetrics),
			ResourceName: "s",
			Name:         name,
			Value:        &value,
		})
	}
	image, delta, err := metadata.Apply(metadata.Empty("c"), records, metadata.Position{})
	require.NoError(t, err)
	m.Apply(image, delta)
	return m
}

// subscribe returns a function that pushes a payload as a new client instance.
func subscribe(m *Manager, clientID string) func(second int64, codec protocol.Codec, payload []byte) *kerr.Error {
	c := &Client{ID: clientID}
	s := m.GetSubscriptions(time.Unix(1, 0), c, &kmsg.GetTelemetrySubscriptionsRequest{})
	return func(second int64, codec protocol.Codec, payload []byte) *kerr.Error {
		return m.Push(time.Unix(second, 0), c,
			&kmsg.PushTelemetryRequest{
				ClientInstanceID: s.ClientInstanceID,
				SubscriptionID:   s.SubscriptionID,
				CompressionType:  int8(codec),
				Metrics:          payload,
			})
	}
}

func TestPushAccumulatesRequestedMetricsUntilExpiry(t *testing.T) {
	m := newSubscribedManager(t)
	push := subscribe(m, "app-1")
	require.Nil(t, push(2, 0, deltaCounter("p.sent", 3, "t")))
	require.Equal(t, kerr.ThrottlingQuotaExceeded, push(2, 0, deltaCounter("p.sent", 100, "t")))
	require.Nil(t, push(3, 0, append(deltaCounter("p.sent", 4, "t"), deltaCounter("other", 1, "t")...)))
	require.Nil(t, push(4, 0, deltaCounter("other", 1, "t")), "an omitted counter is kept")
	require.Nil(t, subscribe(m, "my-app")(2, 0, deltaCounter("p.sent", 1, "t")),
		"the pattern must match the whole client ID")
	series, _ := m.Series(time.Unix(3, 0))
	require.Len(t, series, 1)
	require.Equal(t, Series{"app-1", series[0].InstanceID, "p.sent", "topic=t", true, 7}, series[0])
	series, _ = m.Series(time.Unix(64, 0))
	require.Empty(t, series)
	require.Zero(t, m.seriesCount)
}

func TestPushRejectsMalformedAndOversizedPayloads(t *testing.T) {
	push := subscribe(newSubscribedManager(t), "app")
	require.Equal(t, kerr.InvalidRecord, push(2, 0, deltaCounter("p.sent", 3, "t")[:9]))
	encoder, err := zstd.NewWriter(nil)
	require.NoError(t, err)
	require.Nil(t, push(3, protocol.CodecZstd, encoder.EncodeAll(deltaCounter("p.sent", 3, "t"), nil)))
	require.Equal(t, kerr.InvalidRecord,
		push(4, protocol.CodecZstd, encoder.EncodeAll(message(9, make([]byte, 2<<20)), nil)))
}

func TestSeriesAndInstancesAreBounded(t *testing.T) {
	m := newSubscribedManager(t)
	var topics []string
	for i := range MaxSeriesPerInstance + 1 {
		topics = append(topics, fmt.Sprint(i))
	}
	const clients = MaxSeries/MaxSeriesPerInstance + 1
	for range clients {
		require.Nil(t, subscribe(m, "app")(2, 0, deltaCounter("p.sent", 1, topics...)))
	}
	series, dropped := m.Series(time.Unix(2, 0))
	require.Len(t, series, MaxSeries)
	require.EqualValues(t, clients*len(topics)-MaxSeries, dropped)
	for range maxInstances {
		subscribe(m, "flood")
	}
	require.Len(t, m.instances, maxInstances)
	require.Zero(t, m.seriesCount)
}

func TestIntegerAttributeIsFormatted(t *testing.T) {
	require.Equal(t, "7", string(new(decoder).formatValue([]byte{intValueField << 3, 7})))
}

func FuzzDecodePush(f *testing.F) {
	f.Add(deltaCounter("p.sent", 3, "t", "u"))
	f.Fuzz(func(t *testing.T, payload []byte) {
		points, _, _ := decodePush(protocol.CodecNone, payload, 1<<20, []string{"*"})
		require.LessOrEqual(t, len(points), MaxSeriesPerInstance)
	})
}
