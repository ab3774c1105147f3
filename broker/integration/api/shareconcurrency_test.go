package api

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The model test covers the state machine. This test covers the locking around it, and is most
// useful under the race detector.
func TestShareConcurrentMembersFinishEveryRecordOnce(t *testing.T) {
	t.Parallel()
	const records, members = 600, 6
	b := starter().Start(t, append(smallShareTopics, "errors.deadletterqueue.auto.create.topics.enable=true")...)
	q := newShareQueue(t, []string{b.Addr}, "errors.deadletterqueue.topic.name=dlq.queue",
		"errors.deadletterqueue.copy.record.enable=true",
		"share.partition.max.record.locks=100", "share.delivery.count.limit=10")
	q.resetOffset(0)
	// Each acknowledgment waits for a sync, so a busy host needs longer than for the other tests.
	ctx, cancel := context.WithTimeout(t.Context(), 5*shareTestTimeout)
	defer cancel()
	var confirmed [records]atomic.Bool
	var remaining atomic.Int32
	remaining.Store(records)
	var wg sync.WaitGroup
	for i := range members {
		m := q.member(b.Addr, fmt.Sprint(i))
		wg.Go(func() {
			for ctx.Err() == nil {
				m.runRandomSession(ctx, confirmed[:], func(offset int64) {
					assert.False(t, confirmed[offset].Swap(true), "offset %d was finished twice", offset)
					if remaining.Add(-1) == 0 {
						cancel()
					}
				})
			}
		})
	}
	for range records / 3 {
		assert.NoError(t,
			q.client.ProduceSync(t.Context(), kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c")).
				FirstErr())
	}
	wg.Wait()
	require.Zero(t, remaining.Load(), "unfinished records")
}

// runRandomSession fetches and acknowledges records in a new session, and then disconnects. It
// calls finish for each confirmed accept or reject.
func (m *shareMember) runRandomSession(ctx context.Context, confirmed []atomic.Bool, finish func(offset int64)) {
	defer m.conn.Close()
	// A member that reconnects before the broker notices the disconnect would keep its locks.
	m.id, m.epoch = fmt.Sprint(rand.Uint64()), 0
	var acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	// Only early attempts may fail, so that no record reaches the delivery count limit.
	for mayDisconnect := false; !mayDisconnect || rand.IntN(4) > 0; {
		req := m.fetchRequest(20 * time.Millisecond)
		req.MaxRecords, req.ShareAcquireMode = 1+rand.Int32N(8), int8(rand.IntN(2))
		req.Topics[0].Partitions[0].AcknowledgementBatches = acks
		resp, err := m.conn.Do(ctx, req)
		if err != nil || resp.(*kmsg.ShareFetchResponse).ErrorCode != 0 {
			return
		}
		var p kmsg.ShareFetchResponseTopicPartition
		if topics := resp.(*kmsg.ShareFetchResponse).Topics; len(topics) > 0 {
			p = topics[0].Partitions[0]
		}
		for _, a := range acks {
			if assert.Zero(m.t, p.AcknowledgeErrorCode) && a.AcknowledgeTypes[0] != shareRelease {
				finish(a.FirstOffset)
			}
		}
		acks, mayDisconnect = nil, true
		for _, a := range p.AcquiredRecords {
			types := []int8{shareAccept, shareAccept, shareReject, shareRelease}
			if a.DeliveryCount >= 5 {
				types, mayDisconnect = types[:3], false
			}
			for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
				assert.False(m.t, confirmed[offset].Load(), "offset %d was delivered after a confirmed acknowledgement",
					offset)
				acks = append(acks, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
					FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{types[rand.IntN(len(types))]},
				})
			}
		}
	}
}
