package handlers

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

// With 200 partitions and a large minBytes, an append to one partition must not reread the others.
func TestLargeDelayedFetchRereadsOnlyChangedPartitions(t *testing.T) {
	const partitions, appends = 200, 20
	n := newTestBroker(t)
	records := []metadata.Record{&metadata.TopicRecord{Name: "many", TopicID: metadata.UUID{9}}}
	for i := range int32(partitions) {
		records = append(records, &metadata.PartitionRecord{
			TopicID:     metadata.UUID{9},
			PartitionID: i,
			Replicas:    []int32{1},
			ISR:         []int32{1},
			Leader:      1,
			Directories: make([]metadata.UUID, 1),
		})
	}
	n.apply(records...)
	produce := func(partition int32) {
		require.Zero(t, n.produceOne(produceRequest(9, 1, "many", partition, newTestBatch(t, false))).ErrorCode)
	}
	reads := func() int64 {
		all, _ := n.Partitions.Stats()
		return all[replication.FetchRequests]
	}
	req := fetchRequest(0, 60_000)
	req.MinBytes = int32((partitions + appends) * len(newTestBatch(t, false)))
	entry := req.Topics[0].Partitions[0]
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "many"}}
	for entry.Partition = range int32(partitions) {
		produce(entry.Partition)
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, entry)
	}
	d, respCh := n.startDelayedFetch(req)
	awaitChecks := func() {
		require.Eventually(t, func() bool { return d.(*delayedFetch).pendingChecks.Load() == 0 }, time.Minute,
			time.Millisecond)
	}
	awaitChecks()
	before := reads()
	for i := range int32(appends - 1) {
		produce(i % 3)
		awaitChecks()
	}
	require.Empty(t, respCh, "minBytes has not been reached")
	require.LessOrEqual(t, reads()-before, int64(appends))

	produce(partitions - 1)
	size := 0
	for _, source := range (<-respCh).(*protocol.FetchResponse).Sources {
		size += source.Size()
		source.Release()
	}
	require.EqualValues(t, req.MinBytes, size)
}

// Appending goroutines check a waiting fetch while another goroutine rereads it after a reset. The race detector
// fails this test if that read changes the fetch's request, and so does the comparison of the offset.
func TestDelayedFetchKeepsItsOffsetAcrossReset(t *testing.T) {
	n := newTestBroker(t)
	var resetEnd atomic.Int64
	n.EndAtReset = func(metadata.UUID, int32) int64 { return resetEnd.Load() }
	req := fetchRequest(0, 60_000)
	req.MinBytes = 1 << 20
	topic := req.Topics[0].Topic
	response, respCh := n.startDelayedFetch(req)
	d := response.(*delayedFetch)
	require.False(t, d.MayComplete(), "a broker with the test kit must not reread partitions without records")

	var checking sync.WaitGroup
	defer checking.Wait()
	checking.Go(func() {
		for range 10_000 {
			d.MayComplete()
		}
	})
	for range 3 {
		require.Zero(t, n.produceOne(produceRequest(9, 1, topic, 0, newTestBatch(t, false))).ErrorCode)
		partition := n.Partitions.Partition(topic, 0)
		resetEnd.Store(partition.Log().LogEndOffset())
		_, err := partition.DeleteRecordsForReset(resetEnd.Load())
		require.NoError(t, err)
		d.TryComplete()
	}
	d.ForceComplete()

	resp := (<-respCh).(*protocol.FetchResponse)
	require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
	require.Zero(t, d.call.targets[0].read.Offset)
	require.Equal(t, resetEnd.Load(), d.call.targets[0].readOffset())
}
