package broker_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
	"minikafka/lock"
)

func TestLockMetricsReplaceGroupLag(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0")
	options := lock.Options{Name: "job", TTL: 5 * time.Minute, ClientOptions: []kgo.Opt{kgo.SeedBrokers(b.Addr)}}
	first, err := lock.Acquire(t.Context(), options)
	require.NoError(t, err)
	require.NoError(t, first.Release())
	held, err := lock.Acquire(t.Context(), options)
	require.NoError(t, err)
	defer func() { _ = held.Release() }()

	var m map[string]float64
	for deadline := time.Now().Add(time.Minute); m["minikafka_lock_contenders{lock=job}"] != 1; time.Sleep(10 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline))
		m = scrapeMetrics(t, b.Broker)
	}
	require.EqualValues(t, held.Token(), m["minikafka_lock_token{lock=job}"])
	for name := range m {
		require.NotContains(t, name, "kafka_consumergroup_lag")
	}
}
