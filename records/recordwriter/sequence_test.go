package recordwriter

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// newQueue returns a queue of batches with 10 records each.
func newQueue(batches int) *partitionQueue {
	q := new(partitionQueue)
	for range batches {
		q.pending = append(q.pending, &batch{entries: make([]entry, 10)})
	}
	return q
}

// attempt applies results to the next batches of q, and returns the epoch and the sequence number of each.
func attempt(t *testing.T, q *partitionQueue, results ...error) string {
	t.Helper()
	batches := q.next(producerID{id: 7})
	require.Len(t, batches, len(results))
	var sent []string
	for i, b := range batches {
		sent = append(sent, fmt.Sprintf("%d/%d", b.producer.ProducerEpoch, b.producer.BaseSequence))
		b.isStored, b.err = results[i] == nil, results[i]
		b.mayBeStored = b.mayBeStored || b.err != nil && !precedesAppend(b.err)
	}
	q.advance()
	q.settle()
	return strings.Join(sent, " ")
}

func TestQueueSendsOneBatchUntilLeaderKnowsProducer(t *testing.T) {
	t.Parallel()
	q := newQueue(9)
	require.Equal(t, "0/0", attempt(t, q, kerr.NotLeaderForPartition))
	require.Equal(t, "0/0", attempt(t, q, nil))
	require.Equal(t, "0/10 0/20 0/30 0/40 0/50", attempt(t, q, nil, nil, nil, nil, nil))

	// The errors that follow from a failure do not start a new epoch, which would defeat the broker's deduplication.
	outOfOrder := kerr.OutOfOrderSequenceNumber
	require.Equal(t, "0/60 0/70 0/80", attempt(t, q, kerr.NotEnoughReplicas, outOfOrder, outOfOrder))
	require.Equal(t, "0/60", attempt(t, q, nil))
	require.Equal(t, "0/70 0/80", attempt(t, q, nil, nil))
	require.Empty(t, q.pending)
}

func TestQueueSendsNextBatchOnceOldestIsStored(t *testing.T) {
	t.Parallel()
	q, producer := newQueue(9), producerID{id: 7}
	batches := slices.Clone(q.pending)
	store := func(index int) []*batch {
		batches[index].isStored = true
		q.advance()
		return q.next(producer)
	}
	require.Equal(t, batches[:1], q.next(producer))
	require.Empty(t, q.next(producer))
	require.Equal(t, batches[1:6], store(0))
	require.Empty(t, store(2), "the broker would no longer recognize a repetition of the oldest batch")
	require.Equal(t, batches[6:8], store(1))
	for i, b := range batches[:8] {
		require.EqualValues(t, 10*i, b.producer.BaseSequence)
	}
}

func TestRequestIsAbandonedOnlyIfEachPartitionHasAnotherLeader(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		leaders []int32
		want    bool
	}{
		"both moved": {[]int32{2, 3, 1}, true},
		"one moved":  {[]int32{2, 1}, false},
		"offline":    {[]int32{2, -1}, false},
		"unknown":    {[]int32{2}, false},
	} {
		isAbandoned := false
		r := &request{leader: 1, batches: []*batch{{partition: 0}, {partition: 1}}}
		r.abandon = func() { isAbandoned = true }
		r.abandonIfMisdirected(&layout{leaders: c.leaders})
		require.Equal(t, c.want, isAbandoned, name)
	}
}

func TestRequestAnyDoesNotWaitForFrozenBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		call, err := requestAny(t.Context(), func(ctx context.Context) (int32, error) {
			call := calls.Add(1)
			if call < 3 {
				<-ctx.Done()
			}
			return call, ctx.Err()
		})
		require.NoError(t, err)
		require.EqualValues(t, 3, call)
	})
}

func TestQueueRepeatsOnlyUnacknowledgedBatches(t *testing.T) {
	t.Parallel()
	q := newQueue(5)
	attempt(t, q, nil)
	attempt(t, q, kerr.RequestTimedOut, kerr.RequestTimedOut, nil, kerr.RequestTimedOut)
	require.Equal(t, "0/10", attempt(t, q, nil))
	require.Equal(t, "0/20 0/40", attempt(t, q, nil, nil))
}

func TestQueueStartsNewEpochIfLeaderHasForgottenProducer(t *testing.T) {
	t.Parallel()
	q := newQueue(3)
	attempt(t, q, nil)
	attempt(t, q, kerr.UnknownProducerID, kerr.OutOfOrderSequenceNumber)
	require.Equal(t, "1/0", attempt(t, q, nil))
	require.Equal(t, "1/10", attempt(t, q, nil))
	require.Empty(t, q.pending)
}

func TestQueueFailsIfNewEpochCouldDuplicateOrReorder(t *testing.T) {
	t.Parallel()
	for name, results := range map[string][]error{
		"first may be stored":  {kerr.RequestTimedOut, kerr.OutOfOrderSequenceNumber},
		"second may be stored": {kerr.NotEnoughReplicas, kerr.RequestTimedOut},
		"second is stored":     {kerr.NotEnoughReplicas, nil},
	} {
		q := newQueue(3)
		attempt(t, q, nil)
		attempt(t, q, results...)
		attempt(t, q, kerr.OutOfOrderSequenceNumber)
		require.True(t, isFinal(q.pending[0].err), name)
	}
}

func TestQueueWrapsSequenceNumbers(t *testing.T) {
	t.Parallel()
	q := newQueue(2)
	q.sequence, q.isEstablished = math.MaxInt32-3, true
	require.Equal(t, "0/2147483644 0/6", attempt(t, q, nil, nil))
}

func TestQueueWithoutIdempotenceSendsOneBatch(t *testing.T) {
	t.Parallel()
	q := newQueue(3)
	q.isEstablished = true
	batches := q.next(producerID{id: protocol.NoProducerID})
	require.Len(t, batches, 1)
	require.Equal(t, protocol.NoProducer(), batches[0].producer)
}

func TestTargetPreconnectsOnlyToLeaders(t *testing.T) {
	t.Parallel()
	resp := &kmsg.MetadataResponse{Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1}, {NodeID: 2}, {NodeID: 3}}}
	require.Empty(t, findLeaders(resp, nil))
	resp.Topics = []kmsg.MetadataResponseTopic{{Partitions: []kmsg.MetadataResponseTopicPartition{
		{Partition: 0, Leader: 3}, {Partition: 1, Leader: -1}, {Partition: 2, Leader: 1}, {Partition: 3, Leader: 3},
	}}}
	require.Equal(t, []int32{3, 1}, findLeaders(resp, nil))
	require.Equal(t, []int32{1}, findLeaders(resp, new(int32(2))))
}
