package recordwriter

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// request is a Produce request to one leader, and its result.
type request struct {
	leader  int32
	topicID [16]byte
	batches []*batch
	abandon context.CancelFunc

	// placed is closed once the request has its place on the connection, or has failed before that.
	placed   chan struct{}
	isPlaced bool // The broker may receive the request.

	results map[int32]*kmsg.ProduceResponseTopicPartition // By partition. It is empty with acks=0.
	err     error
}

// send sends r once previous, which may be nil, has its place on the connection, and sets the result.
func (r *request) send(ctx context.Context, t *Target, codec protocol.Codec, previous *request) {
	var once sync.Once
	defer once.Do(func() { close(r.placed) })
	place := func() { once.Do(func() { r.isPlaced = true; close(r.placed) }) }
	if previous != nil {
		if <-previous.placed; !previous.isPlaced { // Each further request would wait for the same broker.
			r.err = previous.err
			return
		}
	}

	var resp kmsg.Response
	broker := t.client.Broker(int(r.leader))
	if req := r.encode(t, codec); req.Acks != 0 {
		if resp, r.err = broker.Request(ctx, &observedRequest{req, place}); r.err == nil {
			r.results = resultsByPartition(resp.(*kmsg.ProduceResponse))
		}
	} else if _, r.err = broker.Request(ctx, req); r.err == nil { // franz-go must see the type to expect no response.
		place()
	}
}

// abandonIfMisdirected ends the wait for a broker if each partition has another leader. The broker may have stored the
// batches, or may yet do so. Only a producer ID keeps their repetition from duplicating and reordering records.
func (r *request) abandonIfMisdirected(l *layout) {
	mustWait := func(b *batch) bool {
		leader, err := l.leader(b.partition)
		return b.producer.ProducerID == protocol.NoProducerID || err != nil || leader == r.leader
	}
	if !slices.ContainsFunc(r.batches, mustWait) {
		r.abandon()
	}
}

func (r *request) encode(t *Target, codec protocol.Codec) *kmsg.ProduceRequest {
	topic := kmsg.ProduceRequestTopic{Topic: t.topic, TopicID: r.topicID}
	for _, b := range r.batches {
		topic.Partitions = append(topic.Partitions,
			kmsg.ProduceRequestTopicPartition{Partition: b.partition, Records: b.encode(codec)})
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.Topics = t.acks(), []kmsg.ProduceRequestTopic{topic}
	req.TimeoutMillis = int32(t.client.OptValue(kgo.ProduceRequestTimeout).(time.Duration).Milliseconds())
	return req
}

// observedRequest reports when franz-go encodes it. That happens just before the write, and in the order of the writes.
type observedRequest struct {
	*kmsg.ProduceRequest
	onEncode func()
}

// AppendTo implements kmsg.Request.
func (r *observedRequest) AppendTo(dst []byte) []byte {
	r.onEncode()
	return r.ProduceRequest.AppendTo(dst)
}

func resultsByPartition(resp *kmsg.ProduceResponse) map[int32]*kmsg.ProduceResponseTopicPartition {
	results := map[int32]*kmsg.ProduceResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			results[t.Partitions[i].Partition] = &t.Partitions[i]
		}
	}
	return results
}
