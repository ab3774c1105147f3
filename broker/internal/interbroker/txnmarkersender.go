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

	"minikafka/metadata"
	"minikafka/txncoord"
)

// MarkerSender takes the markers of this broker's transaction coordinators to the leaders of their partitions.
type MarkerSender struct {
	opts  Options
	here  *MarkerWriter
	nodes *nodeSenders[*sentMarkers]

	mu   sync.Mutex
	sent map[*sentMarkers]struct{} // those without an answer
}

// NewMarkerSender returns a MarkerSender that uses local for the partitions this broker leads.
func NewMarkerSender(opts Options, local *MarkerWriter) *MarkerSender {
	clientID := "broker-" + strconv.Itoa(int(opts.NodeID)) + "-txn-marker-sender"
	return &MarkerSender{opts: opts, here: local, nodes: newNodeSenders(opts, clientID, exchangeMarkers), sent: map[*sentMarkers]struct{}{}}
}

// Close cancels pending requests and waits for the sender goroutines to exit.
func (s *MarkerSender) Close() { s.nodes.close() }

// Apply is the metadata.Subscriber: markers that wait for a former leader of their partitions go to the new one.
func (s *MarkerSender) Apply(image *metadata.Image, delta *metadata.Delta) {
	s.nodes.Apply(image, delta)
	if len(delta.Topics)+len(delta.DeletedTopics) == 0 {
		return
	}
	var moved []*sentMarkers
	s.mu.Lock()
	for m := range s.sent {
		if m.moved(image) {
			moved = append(moved, m)
		}
	}
	s.mu.Unlock()
	for _, m := range moved {
		m.end(func(txncoord.TopicPartition) error { return errLeaderMoved })
	}
}

// sentMarkers end a transaction on partitions that another broker leads.
type sentMarkers struct {
	to     int32
	marker txncoord.Marker
	on     []txncoord.TopicPartition
	done   func(txncoord.TopicPartition, error)
	over   atomic.Bool
	ended  func()      // is called once over
	forget func() bool // the context
}

// moved says whether another broker leads one of the partitions now, or none does.
func (m *sentMarkers) moved(image *metadata.Image) bool {
	return slices.ContainsFunc(m.on, func(on txncoord.TopicPartition) bool {
		t := image.TopicByName(on.Topic)
		return t == nil || int(on.Partition) >= len(t.Partitions) || t.Partitions[on.Partition].Leader != m.to
	})
}

// end gives each partition its answer, unless it has one.
func (m *sentMarkers) end(answer func(txncoord.TopicPartition) error) {
	if m.over.CompareAndSwap(false, true) {
		m.ended()
		for _, on := range m.on {
			m.done(on, answer(on))
		}
	}
}

var (
	errNoMarkerLeader = errors.New("the partition has no leader")
	errLeaderMoved    = errors.New("the partition has another leader now")
)

// WriteMarkers implements txncoord.MarkerWriter. A partition that is no more needs no marker.
func (s *MarkerSender) WriteMarkers(
	ctx context.Context, on []txncoord.TopicPartition, m txncoord.Marker, done func(txncoord.TopicPartition, error),
) {
	image, byLeader := s.opts.Image(), map[int32][]txncoord.TopicPartition{}
	for _, tp := range on {
		t := image.TopicByName(tp.Topic)
		if t == nil || int(tp.Partition) >= len(t.Partitions) {
			done(tp, nil)
			continue
		}
		switch leader := t.Partitions[tp.Partition].Leader; leader {
		case s.opts.NodeID:
			s.here.WriteMarker(ctx, tp, m, func(err error) { done(tp, err) })
		case -1:
			done(tp, errNoMarkerLeader)
		default:
			byLeader[leader] = append(byLeader[leader], tp)
		}
	}
	for leader, all := range byLeader {
		for part := range slices.Chunk(all, maxSentPartitions) {
			s.send(ctx, &sentMarkers{to: leader, marker: m, on: part, done: done})
		}
	}
}

func (s *MarkerSender) send(ctx context.Context, m *sentMarkers) {
	m.ended = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.sent, m)
	}
	s.mu.Lock()
	s.sent[m] = struct{}{}
	s.mu.Unlock()
	m.forget = context.AfterFunc(ctx, func() { m.end(func(txncoord.TopicPartition) error { return ctx.Err() }) })
	err := s.nodes.send(m.to, m)
	if err == nil && m.moved(s.opts.Image()) { // before Apply could see that it was sent
		err = errLeaderMoved
	}
	if err != nil {
		m.forget()
		m.end(func(txncoord.TopicPartition) error { return err })
	}
}

// markerKey finds the answer for a partition. A broker may put all rows of a producer into one.
type markerKey struct {
	producerID int64
	on         txncoord.TopicPartition
}

func exchangeMarkers(ask askNode, waiting []*sentMarkers) (rest []*sentMarkers) {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 2
	n, partitions := 0, 0
	for ; n < len(waiting) && (n == 0 || partitions+len(waiting[n].on) <= maxSentPartitions); n++ {
		if !waiting[n].over.Load() {
			req.Markers = append(req.Markers, waiting[n].row())
			partitions += len(waiting[n].on)
		}
	}
	waiting, rest = waiting[:n], waiting[n:]
	if partitions == 0 {
		return rest
	}
	answered, err := ask(req)
	codes := map[markerKey]int16{}
	if err == nil {
		for _, m := range answered.(*kmsg.WriteTxnMarkersResponse).Markers {
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					codes[markerKey{m.ProducerID, txncoord.TopicPartition{Topic: t.Topic, Partition: p.Partition}}] = p.ErrorCode
				}
			}
		}
	}
	for _, m := range waiting {
		m.forget()
		m.end(func(on txncoord.TopicPartition) error {
			if err != nil {
				return err
			}
			code, ok := codes[markerKey{m.marker.ProducerID, on}]
			if !ok {
				return fmt.Errorf("%w: no answer for the partition", kerr.UnknownServerError)
			}
			return markerError(code)
		})
	}
	return rest
}

// markerError is what a leader's code is for the coordinator, as in Kafka: some end the trying, all others are tried again.
func markerError(code int16) error {
	switch err := kerr.ErrorForCode(code); {
	case errors.Is(err, kerr.InvalidProducerEpoch), errors.Is(err, kerr.TransactionCoordinatorFenced):
		return fmt.Errorf("%w: %w", txncoord.ErrMarkerFenced, err)
	case errors.Is(err, kerr.UnsupportedVersion), errors.Is(err, kerr.UnsupportedForMessageFormat):
		return nil // the partition's log cannot have transactions
	default:
		return err
	}
}

func (m *sentMarkers) row() kmsg.WriteTxnMarkersRequestMarker {
	row := kmsg.NewWriteTxnMarkersRequestMarker()
	row.ProducerID, row.ProducerEpoch, row.Committed = m.marker.ProducerID, m.marker.ProducerEpoch, m.marker.Commit
	row.CoordinatorEpoch, row.TransactionVersion = m.marker.CoordinatorEpoch, m.marker.Version
	for topic, partitions := range byTopic(m.on) {
		row.Topics = append(row.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: topic, Partitions: partitions})
	}
	return row
}
