package killtest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// BenchmarkTransactions measures the transaction rate of a default node. Each transaction has one
// record in each partition, and every tenth is aborted. brokerproc.BinaryEnv selects the binary.
func BenchmarkTransactions(b *testing.B) {
	broker := brokerproc.Start(b, brokerproc.NotDurable)
	admin, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr))
	require.NoError(b, err)
	defer admin.Close()
	_, err = kadm.NewClient(admin).CreateTopic(b.Context(), partitions, 1, nil, txnTopic)
	require.NoError(b, err)
	for _, version := range []int{1, 2} {
		for _, producers := range []int{1, 8} {
			b.Run(fmt.Sprintf("version=%d/producers=%d", version, producers), func(b *testing.B) {
				var clients []*kgo.Client
				for i := range producers {
					clients = append(clients, newBenchmarkProducer(b, broker.Addr, i, version))
				}
				b.ResetTimer()
				var started atomic.Int64
				var running sync.WaitGroup
				for _, client := range clients {
					running.Go(func() {
						for n := started.Add(1); n <= int64(b.N) && !b.Failed(); n = started.Add(1) {
							assert.NoError(b, runBenchmarkTransaction(b, client, n%10 != 0))
						}
					})
				}
				running.Wait()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "txn/s")
			})
		}
	}
}

// newBenchmarkProducer returns a producer that has completed its first transaction.
func newBenchmarkProducer(b *testing.B, addr string, id, version int) *kgo.Client {
	opts := []kgo.Opt{
		kgo.SeedBrokers(addr),
		kgo.DefaultProduceTopic(txnTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0),
		kgo.TransactionalID(fmt.Sprintf("bench-%d", id)),
	}
	if version == 1 {
		opts = append(opts, kgo.MaxVersions(txnV1APIVersions()))
	}
	client, err := kgo.NewClient(opts...)
	require.NoError(b, err)
	b.Cleanup(client.Close)
	require.NoError(b, runBenchmarkTransaction(b, client, true))
	return client
}

func runBenchmarkTransaction(b *testing.B, client *kgo.Client, commit bool) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	var records []*kgo.Record
	for partition := range int32(partitions) {
		records = append(records, &kgo.Record{Partition: partition, Value: make([]byte, 100)})
	}
	if err := client.ProduceSync(b.Context(), records...).FirstErr(); err != nil {
		return err
	}
	return client.EndTransaction(b.Context(), kgo.TransactionEndTry(commit))
}
