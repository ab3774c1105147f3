package recordwriter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/protocol"
)

const (
	// maxPreconnectedBrokers limits the connections that are opened before it is known whether they are needed.
	maxPreconnectedBrokers = 6
	// firstRepeatDelay is how long requestAny waits for the first broker. The delay doubles for each further one.
	firstRepeatDelay = 250 * time.Millisecond
)

// ErrTopicDeleted ends a delivery. If it went on in a new topic of that name, it would seem complete without its
// earlier records.
var ErrTopicDeleted = errors.New("the topic was deleted during the write")

// Target is the topic of one Writer. The options of its client set acks, the request timeout, the linger time, and
// whether a missing topic is created.
type Target struct {
	client *kgo.Client
	topic  string
	layout atomic.Pointer[layout] // It is nil until the topic is known to exist.
	// updateMu serializes the changes of layout, each of which builds on the previous one.
	updateMu sync.Mutex
	// firstProducerID waits for the request that Connect has started.
	firstProducerID func() (producerID, error)
}

// layout is the metadata of a topic.
type layout struct {
	id      [16]byte
	leaders []int32 // By partition. A partition without a leader has -1.
	epochs  []int32 // The highest leader epoch that each partition has had, or -1.
	online  []int32 // The partitions that have a leader.
}

// Connect starts the requests that would otherwise delay the first record, which reports any failure. They do not
// create the topic. onlyPartition, unless nil, is the partition of all records.
func Connect(ctx context.Context, client *kgo.Client, topic string, onlyPartition *int32) *Target {
	t := &Target{client: client, topic: topic}
	t.firstProducerID = sync.OnceValues(func() (producerID, error) { return t.newProducerID(ctx) })
	go t.firstProducerID() //nolint:errcheck // The sender receives the error.
	go func() {
		resp, _ := t.requestLayout(ctx, false /* creates */)
		if resp == nil {
			return
		}
		if leaders := findLeaders(resp, onlyPartition); len(leaders) > 0 && len(leaders) <= maxPreconnectedBrokers {
			_ = client.EnsureProduceConnectionIsOpen(ctx, leaders...)
		}
	}()
	return t
}

// findLeaders returns the brokers that records will go to. A failure to reach another one would be a false alarm.
func findLeaders(resp *kmsg.MetadataResponse, onlyPartition *int32) (leaders []int32) {
	if len(resp.Brokers) == 1 { // It will also lead a topic that is missing.
		return []int32{resp.Brokers[0].NodeID}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			isTarget := onlyPartition == nil || *onlyPartition == p.Partition
			if isTarget && p.Leader >= 0 && !slices.Contains(leaders, p.Leader) {
				leaders = append(leaders, p.Leader)
			}
		}
	}
	return leaders
}

// refresh updates the layout. It creates a topic that has not existed before, if the client allows that.
func (t *Target) refresh(ctx context.Context) error {
	_, err := t.requestLayout(ctx, t.layout.Load() == nil && t.client.OptValue(kgo.AllowAutoTopicCreation).(bool))
	return err
}

// requestLayout updates the layout. It also returns the response if that has an error for the topic.
func (t *Target) requestLayout(ctx context.Context, creates bool) (*kmsg.MetadataResponse, error) {
	resp, err := requestAny(ctx, func(ctx context.Context) (*kmsg.MetadataResponse, error) {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &t.topic}}, creates
		return req.RequestWith(ctx, t.client)
	})
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 {
		return nil, fmt.Errorf("the metadata of topic %s has %d topics", t.topic, len(resp.Topics))
	}
	return resp, t.updateLayout(&resp.Topics[0])
}

// updateLayout applies the metadata of one broker. That may lag, so the layout never returns to an earlier leader epoch
// or to fewer partitions.
func (t *Target) updateLayout(topic *kmsg.MetadataResponseTopic) error {
	if topic.ErrorCode != 0 {
		return kerr.ErrorForCode(topic.ErrorCode)
	}
	t.updateMu.Lock()
	defer t.updateMu.Unlock()
	known := t.layout.Load()
	if known != nil && known.id != topic.TopicID {
		return ErrTopicDeleted
	}
	if len(topic.Partitions) == 0 {
		return kerr.LeaderNotAvailable
	}
	l := &layout{id: topic.TopicID}
	if known != nil && known.id != [16]byte{} { // Without an ID, it may be a new topic whose epochs start again.
		l.leaders, l.epochs = slices.Clone(known.leaders), slices.Clone(known.epochs)
	}
	for len(l.leaders) < len(topic.Partitions) {
		l.leaders, l.epochs = append(l.leaders, -1), append(l.epochs, -1)
	}
	for _, p := range topic.Partitions {
		// An epoch of -1 means that the broker reports none.
		if i := p.Partition; l.has(i) && (p.LeaderEpoch < 0 || p.LeaderEpoch >= l.epochs[i]) {
			l.leaders[i], l.epochs[i] = p.Leader, max(l.epochs[i], p.LeaderEpoch)
		}
	}
	for partition, leader := range l.leaders {
		if leader >= 0 {
			l.online = append(l.online, int32(partition))
		}
	}
	t.layout.Store(l)
	return nil
}

// requestAny returns the first result of send, which sends a request that any broker can serve. It calls send again
// while there is none, because the client chooses the brokers in turn, and waits 10 s for one that is frozen.
func requestAny[R any](ctx context.Context, send func(context.Context) (R, error)) (R, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		resp R
		err  error
	}
	first := make(chan result, 1)
	for delay := firstRepeatDelay; ; delay *= 2 {
		go func() {
			resp, err := send(ctx)
			select {
			case first <- result{resp, err}:
			default:
			}
		}()
		select {
		case r := <-first:
			return r.resp, r.err
		case <-time.After(delay):
		}
	}
}

func (l *layout) has(partition int32) bool { return partition >= 0 && int(partition) < len(l.leaders) }

// leader returns the broker that takes the records of a partition.
func (l *layout) leader(partition int32) (int32, error) {
	switch {
	case !l.has(partition): // A topic without an ID can lose partitions.
		return 0, kerr.UnknownTopicOrPartition
	case l.leaders[partition] < 0:
		return 0, kerr.LeaderNotAvailable
	}
	return l.leaders[partition], nil
}

// choose returns the partition of r. A record that may go anywhere avoids the partitions without a leader.
func (l *layout) choose(p kgo.TopicPartitioner, r *kgo.Record) int32 {
	switch {
	case p == nil:
		return r.Partition
	case p.RequiresConsistency(r) || len(l.online) == 0:
		return int32(p.Partition(r, len(l.leaders)))
	}
	return l.online[p.Partition(r, len(l.online))]
}

// acks returns the acks of the client.
func (t *Target) acks() int16 {
	switch t.client.OptValue(kgo.RequiredAcks) {
	case kgo.NoAck():
		return 0
	case kgo.LeaderAck():
		return 1
	}
	return -1
}

// newProducerID requests an ID if the client has acks=all, which idempotence requires. The ID of the client itself
// would not do: a second Writer would repeat its sequence numbers, and the broker would drop the records.
func (t *Target) newProducerID(ctx context.Context) (producerID, error) {
	if t.acks() != -1 {
		return producerID{id: protocol.NoProducerID}, nil
	}
	resp, err := requestAny(ctx, func(ctx context.Context) (*kmsg.InitProducerIDResponse, error) {
		return kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, t.client)
	})
	if err != nil {
		return producerID{}, err
	}
	return producerID{resp.ProducerID, resp.ProducerEpoch}, kclient.ResponseError(resp.ErrorCode, nil)
}
