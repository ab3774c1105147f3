package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Acknowledgement types.
const (
	ackAccept int8 = iota + 1
	ackRelease
	ackReject
	ackRenew
)

type recordID struct {
	partition int32
	offset    int64
}

type acknowledgement struct {
	offset int64
	kind   int8
}

// shareMember consumes one partition with raw requests, so that the history has the exact time of
// each request. Without a session it tries random brokers, which also reaches stale leaders.
type shareMember struct {
	w         *shareWorkload
	partition int32
	id        string
	rng       *rand.Rand
}

func (m *shareMember) run(ctx context.Context) {
	for ctx.Err() == nil {
		client, err := kgo.NewClient(kgo.SeedBrokers(m.w.addrs[m.rng.IntN(len(m.w.addrs))]))
		if err != nil {
			m.w.t.Error(err)
			return
		}
		m.runSession(ctx, client.SeedBrokers()[0])
		client.Close() // The broker releases the member's records.
		time.Sleep(20 * time.Millisecond)
	}
}

// runSession returns after an error, or at random to abandon the acquired records.
func (m *shareMember) runSession(ctx context.Context, broker *kgo.Broker) {
	var acks []acknowledgement
	for epoch := int32(0); ctx.Err() == nil; epoch++ {
		if len(acks) > 0 && (m.rng.IntN(2) == 0 || acks[0].kind == ackRenew) {
			if !m.acknowledge(ctx, broker, epoch, acks) {
				return
			}
			if acks[0].kind != ackRenew {
				acks = nil
			}
			m.chooseTypes(acks)
			continue
		}
		var ok bool
		if acks, ok = m.fetch(ctx, broker, epoch, acks); !ok {
			return
		}
		m.chooseTypes(acks)
		if len(acks) == 0 || m.w.draining.Load() {
			continue
		}
		switch n := m.rng.IntN(100); {
		case n < 2:
			return
		case n < 4: // Let the locks expire.
			acks = nil
		case n < 5: // Acknowledge around the time of the expiry.
			time.Sleep(shareLockDuration + time.Duration(m.rng.IntN(40)-20)*time.Millisecond)
		case n < 10:
			for i := range acks {
				acks[i].kind = ackRenew
			}
		}
	}
}

func (m *shareMember) chooseTypes(acks []acknowledgement) {
	for i := range acks {
		switch n := m.rng.IntN(100); {
		case n < 80 || m.w.draining.Load():
			acks[i].kind = ackAccept
		case n < 97:
			acks[i].kind = ackRelease
		default:
			acks[i].kind = ackReject
		}
	}
}

// fetch sends acks and returns the acquired offsets. ok is false if the session is unusable.
func (m *shareMember) fetch(
	ctx context.Context, broker *kgo.Broker, epoch int32, acks []acknowledgement,
) (acquired []acknowledgement, ok bool) {
	p := kmsg.ShareFetchRequestTopicPartition{Partition: m.partition}
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
				FirstOffset:      a.offset,
				LastOffset:       a.offset,
				AcknowledgeTypes: []int8{a.kind},
			})
	}
	sent := time.Now()
	response, err := broker.Request(ctx, &kmsg.ShareFetchRequest{
		GroupID:           new(shareGroup),
		MemberID:          &m.id,
		ShareSessionEpoch: epoch,
		MaxWaitMillis:     200,
		MinBytes:          1,
		MaxBytes:          1 << 20,
		MaxRecords:        1 + m.rng.Int32N(60),
		BatchSize:         1 + m.rng.Int32N(30),
		ShareAcquireMode:  int8(m.rng.IntN(2)),
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    m.w.topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{p},
		}},
	})
	resp, _ := response.(*kmsg.ShareFetchResponse)
	if err != nil || resp.ErrorCode != 0 || len(resp.Topics) == 0 {
		m.w.history.recordAcks(m.partition, acks, kerr.NetworkException.Code)
		return nil, err == nil && resp.ErrorCode == 0
	}
	entry := resp.Topics[0].Partitions[0]
	m.w.history.recordAcks(m.partition, acks, entry.AcknowledgeErrorCode)
	for _, r := range entry.AcquiredRecords {
		for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
			m.w.history.recordDelivery(recordID{m.partition, offset}, sent)
			acquired = append(acquired, acknowledgement{offset: offset})
		}
	}
	return acquired, entry.ErrorCode == 0
}

func (m *shareMember) acknowledge(
	ctx context.Context, broker *kgo.Broker, epoch int32, acks []acknowledgement,
) (ok bool) {
	p := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: m.partition}
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset:      a.offset,
				LastOffset:       a.offset,
				AcknowledgeTypes: []int8{a.kind},
			})
	}
	response, err := broker.Request(ctx, &kmsg.ShareAcknowledgeRequest{
		GroupID: new(shareGroup), MemberID: &m.id, ShareSessionEpoch: epoch, IsRenewAck: acks[0].kind == ackRenew,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID:    m.w.topicID,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p},
		}},
	})
	resp, _ := response.(*kmsg.ShareAcknowledgeResponse)
	code := kerr.NetworkException.Code
	if ok = err == nil && resp.ErrorCode == 0; ok {
		code = resp.Topics[0].Partitions[0].ErrorCode
	}
	m.w.history.recordAcks(m.partition, acks, code)
	return ok
}

// recordHistory holds the members' observations of one record.
type recordHistory struct {
	deliveries int
	// mayBeAccepted is true if an accept was sent and did not definitely fail.
	mayBeAccepted bool
	// confirmed is the time of the first successful response to an accept or reject, or zero.
	confirmed time.Time
}

// shareHistory collects the observations of all members. It is safe for concurrent use.
type shareHistory struct {
	mu         sync.Mutex
	records    map[recordID]recordHistory
	endOffsets [partitions]int64
	confirmed  [partitions]int // Number of successful acknowledgement requests.
	ackErrors  map[string]int  // Number of failed acknowledgement requests by error name.
	violations []string
}

func (h *shareHistory) recordProduced(partition int32, endOffset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.endOffsets[partition] = endOffset
}

// recordDelivery notes that a request sent at the given time acquired a record.
func (h *shareHistory) recordDelivery(id recordID, sent time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.records[id]
	if !r.confirmed.IsZero() && r.confirmed.Before(sent) {
		h.violations = append(h.violations,
			fmt.Sprintf("%s: t-%d offset %d was requested and delivered %v after its confirmation",
				sent.Format(time.StampMilli), id.partition, id.offset, sent.Sub(r.confirmed)))
	}
	r.deliveries++
	h.records[id] = r
}

// recordAcks notes the error code with which acks completed.
func (h *shareHistory) recordAcks(partition int32, acks []acknowledgement, code int16) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case len(acks) == 0:
	case code == 0:
		h.confirmed[partition]++
	default:
		h.ackErrors[kerr.TypedErrorForCode(code).Message]++
	}
	for _, a := range acks {
		id := recordID{partition, a.offset}
		r := h.records[id]
		r.mayBeAccepted = r.mayBeAccepted || a.kind == ackAccept && code != kerr.InvalidRecordState.Code
		if code == 0 && (a.kind == ackAccept || a.kind == ackReject) && r.confirmed.IsZero() {
			r.confirmed = time.Now()
		}
		h.records[id] = r
	}
}

func (h *shareHistory) confirmations() [partitions]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.confirmed
}

// verify must be called after the producers and members have stopped.
func (h *shareHistory) verify(t *testing.T, deadLetters map[recordID]bool) {
	var total, redelivered int
	for partition, end := range h.endOffsets {
		for offset := range end {
			id := recordID{int32(partition), offset}
			r := h.records[id]
			if !r.mayBeAccepted && !deadLetters[id] {
				h.violations = append(h.violations, fmt.Sprintf("t-%d offset %d is lost after %d deliveries",
					partition, offset, r.deliveries))
			}
			if total++; r.deliveries > 1 {
				redelivered++
			}
		}
	}
	t.Logf("%d records, %d redelivered, %d dead-lettered; failed acknowledgements: %v",
		total, redelivered, len(deadLetters), h.ackErrors)
	require.Empty(t, h.violations[:min(len(h.violations), 20)], "%d violations", len(h.violations))
	require.NotEmpty(t, deadLetters)
	require.Positive(t, redelivered)
}
