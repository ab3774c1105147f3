package interbroker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
)

// MarkerSender delivers transaction markers from this broker's transaction coordinator to the
// partition leaders. It corresponds to Apache Kafka's TransactionMarkerChannelManager.
type MarkerSender struct {
	opts   Options
	local  *MarkerWriter
	sender *batchSender[*pendingMarkers]

	mu      sync.Mutex
	pending map[*pendingMarkers]struct{} // Markers that are queued or in flight.
}

// NewMarkerSender returns a MarkerSender that uses local for the partitions this broker leads.
func NewMarkerSender(opts Options, local *MarkerWriter) *MarkerSender {
	clientID := "broker-" + strconv.Itoa(int(opts.NodeID)) + "-txn-marker-sender"
	return &MarkerSender{
		opts:    opts,
		local:   local,
		sender:  newBatchSender(opts, clientID, sendMarkerBatch),
		pending: map[*pendingMarkers]struct{}{},
	}
}

// Close cancels pending requests and waits for the sender goroutines to exit.
func (s *MarkerSender) Close() { s.sender.close() }

// Apply is a metadata.Subscriber. It fails pending markers whose partition leader has changed, so
// that the coordinator retries them with the new leader.
func (s *MarkerSender) Apply(image *metadata.Image, delta *metadata.Delta) {
	s.sender.Apply(image, delta)
	if len(delta.Topics)+len(delta.DeletedTopics) == 0 {
		return
	}
	var moved []*pendingMarkers
	s.mu.Lock()
	for m := range s.pending {
		if m.leaderChanged(image) {
			moved = append(moved, m)
		}
	}
	s.mu.Unlock()
	for _, m := range moved {
		m.complete(func(txncoord.TopicPartition) error { return errLeaderChanged })
	}
}

// pendingMarkers is one transaction's marker for a set of partitions that one remote broker leads.
type pendingMarkers struct {
	leader     int32
	marker     txncoord.Marker
	partitions []txncoord.TopicPartition
	done       func(txncoord.TopicPartition, error)
	completed  atomic.Bool
	onComplete func()      // onComplete removes this entry from MarkerSender.pending.
	stopCancel func() bool // Unregisters the context cancellation callback.
}

// leaderChanged reports whether the destination broker no longer leads one of the partitions.
func (m *pendingMarkers) leaderChanged(image *metadata.Image) bool {
	return slices.ContainsFunc(m.partitions, func(tp txncoord.TopicPartition) bool {
		t := image.TopicByName(tp.Topic)
		return t == nil || int(tp.Partition) >= len(t.Partitions) || t.Partitions[tp.Partition].Leader != m.leader
	})
}

// complete reports each partition's result to the done callback. Only the first call has an effect.
func (m *pendingMarkers) complete(resultFor func(txncoord.TopicPartition) error) {
	if m.completed.CompareAndSwap(false, true) {
		m.onComplete()
		for _, tp := range m.partitions {
			m.done(tp, resultFor(tp))
		}
	}
}

var (
	errNoMarkerLeader = errors.New("partition has no leader")
	errLeaderChanged  = errors.New("partition leader has changed")
)

// WriteMarkers implements txncoord.MarkerWriter. A deleted partition needs no marker and succeeds
// immediately.
func (s *MarkerSender) WriteMarkers(
	ctx context.Context, partitions []txncoord.TopicPartition, m txncoord.Marker,
	done func(txncoord.TopicPartition, error),
) {
	image := s.opts.Image()
	var local []txncoord.TopicPartition
	byLeader := map[int32][]txncoord.TopicPartition{}
	for _, tp := range partitions {
		t := image.TopicByName(tp.Topic)
		if t == nil || int(tp.Partition) >= len(t.Partitions) {
			done(tp, nil)
			continue
		}
		switch leader := t.Partitions[tp.Partition].Leader; leader {
		case s.opts.NodeID:
			local = append(local, tp)
		case -1:
			done(tp, errNoMarkerLeader)
		default:
			byLeader[leader] = append(byLeader[leader], tp)
		}
	}
	for leader, all := range byLeader {
		for part := range slices.Chunk(all, maxPartitionsPerRequest) {
			s.sendRemote(ctx, &pendingMarkers{leader: leader, marker: m, partitions: part, done: done})
		}
	}
	s.local.WriteMarkers(ctx, local, m, done)
}

func (s *MarkerSender) sendRemote(ctx context.Context, m *pendingMarkers) {
	m.onComplete = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.pending, m)
	}
	s.mu.Lock()
	s.pending[m] = struct{}{}
	s.mu.Unlock()
	m.stopCancel = context.AfterFunc(ctx, func() {
		m.complete(func(txncoord.TopicPartition) error { return ctx.Err() })
	})
	err := s.sender.enqueue(m.leader, m)
	// Recheck the leader: Apply misses a leader change that happened before m was added to
	// s.pending.
	if err == nil && m.leaderChanged(s.opts.Image()) {
		err = errLeaderChanged
	}
	if err != nil {
		m.stopCancel()
		m.complete(func(txncoord.TopicPartition) error { return err })
	}
}

// markerKey identifies a partition's result in a WriteTxnMarkers response. Results cannot be
// matched by position, because a broker may merge all entries of a producer.
type markerKey struct {
	producerID int64
	partition  txncoord.TopicPartition
}

func sendMarkerBatch(roundTrip roundTripFunc, queued []*pendingMarkers) (remaining []*pendingMarkers) {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 2
	n := 0
	partitions := 0
	for ; n < len(queued) && (n == 0 || partitions+len(queued[n].partitions) <= maxPartitionsPerRequest); n++ {
		if !queued[n].completed.Load() {
			req.Markers = append(req.Markers, queued[n].requestEntry())
			partitions += len(queued[n].partitions)
		}
	}
	queued, remaining = queued[:n], queued[n:]
	if partitions == 0 {
		return remaining
	}
	rawResp, err := roundTrip(req)
	codes := map[markerKey]int16{}
	if err == nil {
		for _, m := range rawResp.(*kmsg.WriteTxnMarkersResponse).Markers {
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					codes[markerKey{
						m.ProducerID, txncoord.TopicPartition{Topic: t.Topic, Partition: p.Partition},
					}] = p.ErrorCode
				}
			}
		}
	}
	for _, m := range queued {
		m.stopCancel()
		m.complete(func(tp txncoord.TopicPartition) error {
			if err != nil {
				return err
			}
			code, ok := codes[markerKey{m.marker.ProducerID, tp}]
			if !ok {
				return fmt.Errorf("%w: partition missing from WriteTxnMarkers response", kerr.UnknownServerError)
			}
			return markerError(code)
		})
	}
	return remaining
}

// markerError maps a WriteTxnMarkers error code to the error for the coordinator. As in Apache
// Kafka, fencing errors are final and other errors are retried.
func markerError(code int16) error {
	switch err := kerr.ErrorForCode(code); {
	case errors.Is(err, kerr.InvalidProducerEpoch), errors.Is(err, kerr.TransactionCoordinatorFenced):
		return fmt.Errorf("%w: %w", txncoord.ErrMarkerFenced, err)
	case errors.Is(err, kerr.UnsupportedVersion), errors.Is(err, kerr.UnsupportedForMessageFormat):
		return nil // The partition's log format cannot contain transactions.
	default:
		return err
	}
}

func (m *pendingMarkers) requestEntry() kmsg.WriteTxnMarkersRequestMarker {
	entry := kmsg.NewWriteTxnMarkersRequestMarker()
	entry.ProducerID = m.marker.ProducerID
	entry.ProducerEpoch = m.marker.ProducerEpoch
	entry.Committed = m.marker.Commit
	entry.CoordinatorEpoch = m.marker.CoordinatorEpoch
	entry.TransactionVersion = m.marker.Version
	for topic, partitions := range groupByTopic(m.partitions) {
		entry.Topics = append(entry.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{
			Topic:      topic,
			Partitions: partitions,
		})
	}
	return entry
}
