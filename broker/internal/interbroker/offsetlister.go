package interbroker

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/server/txncoord"
	"minikafka/replication"
)

// OffsetLister looks up offsets at partition leaders, for the lag of share and consumer groups. It
// corresponds to Apache Kafka's PartitionMetadataClient.
type OffsetLister struct {
	opts   Options
	local  *replication.Manager
	sender *batchSender[*offsetLookup]
}

// NewOffsetLister returns an OffsetLister that uses local for the partitions this broker leads.
func NewOffsetLister(opts Options, local *replication.Manager) *OffsetLister {
	return &OffsetLister{
		opts,
		local,
		newBatchSender(
			opts, "NetworkPartitionMetadataClient-client-"+strconv.Itoa(int(opts.NodeID)), sendOffsetLookups,
		),
	}
}

// Apply is a metadata.Subscriber. It fails pending lookups at fenced or restarted brokers.
func (l *OffsetLister) Apply(image *metadata.Image, delta *metadata.Delta) {
	l.sender.Apply(image, delta)
}

// Close cancels pending lookups and waits for the sender goroutines to exit.
func (l *OffsetLister) Close() { l.sender.close() }

// offsetLookup is the lookup of one partition. offset and err are valid once done is closed.
type offsetLookup struct {
	partition txncoord.TopicPartition
	timestamp int64
	done      chan struct{}
	offset    int64
	err       *kerr.Error
}

func (o *offsetLookup) complete(offset int64, err *kerr.Error) {
	o.offset = offset
	o.err = err
	close(o.done)
}

// ListShareOffsets returns the offset for a ListOffsets timestamp, or the error, of each key's topic
// partition, in order. It does not retry.
func (l *OffsetLister) ListShareOffsets(
	ctx context.Context, keys []sharecoord.Key, timestamp int64,
) ([]int64, []*kerr.Error) {
	image := l.opts.Image()
	partitions := make([]txncoord.TopicPartition, len(keys))
	for i, key := range keys {
		if t := image.TopicByID(key.TopicID); t != nil {
			partitions[i] = txncoord.TopicPartition{Topic: t.Name, Partition: key.Partition}
		}
	}
	lookups := l.startLookups(image, partitions, timestamp)
	offsets := make([]int64, len(keys))
	errs := make([]*kerr.Error, len(keys))
	for i, tp := range partitions {
		offsets[i], errs[i] = lookups[tp].wait(ctx)
	}
	return offsets, errs
}

// ListOffsets returns the partitions' offsets for a ListOffsets timestamp. It omits the partitions
// whose lookup failed, and does not retry.
func (l *OffsetLister) ListOffsets(
	ctx context.Context, partitions []txncoord.TopicPartition, timestamp int64,
) map[txncoord.TopicPartition]int64 {
	offsets := map[txncoord.TopicPartition]int64{}
	for tp, o := range l.startLookups(l.opts.Image(), partitions, timestamp) {
		if offset, err := o.wait(ctx); err == nil {
			offsets[tp] = offset
		}
	}
	return offsets
}

func (o *offsetLookup) wait(ctx context.Context) (int64, *kerr.Error) {
	select {
	case <-o.done:
	case <-ctx.Done():
	}
	select { // A completed lookup counts even if another one used up the time.
	case <-o.done:
		return o.offset, o.err
	default:
		return 0, kerr.RequestTimedOut
	}
}

// startLookups starts one lookup for each distinct partition.
func (l *OffsetLister) startLookups(
	image *metadata.Image, partitions []txncoord.TopicPartition, timestamp int64,
) map[txncoord.TopicPartition]*offsetLookup {
	lookups := map[txncoord.TopicPartition]*offsetLookup{}
	remote := map[int32][]*offsetLookup{}
	for _, tp := range partitions {
		if lookups[tp] != nil {
			continue
		}
		o := &offsetLookup{partition: tp, timestamp: timestamp, done: make(chan struct{})}
		lookups[tp] = o
		switch t := image.TopicByName(tp.Topic); {
		case t == nil || tp.Partition < 0 || int(tp.Partition) >= len(t.Partitions):
			o.complete(0, kerr.UnknownTopicOrPartition)
		case t.Partitions[tp.Partition].Leader == l.opts.NodeID:
			o.complete(l.localOffset(tp, timestamp))
		default:
			leader := t.Partitions[tp.Partition].Leader
			remote[leader] = append(remote[leader], o)
		}
	}
	for leader, queued := range remote {
		if l.sender.enqueue(leader, queued...) != nil {
			for _, o := range queued {
				o.complete(0, kerr.LeaderNotAvailable)
			}
		}
	}
	return lookups
}

func (l *OffsetLister) localOffset(tp txncoord.TopicPartition, timestamp int64) (int64, *kerr.Error) {
	p := l.local.Partition(tp.Topic, tp.Partition)
	if p == nil {
		return 0, kerr.NotLeaderForPartition
	}
	found, err := p.ListOffset(replication.ListOffsetsRequest{
		Timestamp: timestamp, Isolation: replication.ReadUncommitted, CurrentLeaderEpoch: -1,
	})
	if err != nil {
		return 0, kerr.OffsetNotAvailable
	}
	return found.Offset, nil
}

// sendOffsetLookups sends one ListOffsets request and returns the lookups that did not fit.
func sendOffsetLookups(roundTrip roundTripFunc, queued []*offsetLookup) (remaining []*offsetLookup) {
	var partitions []txncoord.TopicPartition
	sent := map[txncoord.TopicPartition][]*offsetLookup{}
	for _, o := range queued {
		exceedsLimit := sent[o.partition] == nil && len(sent) == maxPartitionsPerRequest
		if o.timestamp != queued[0].timestamp || exceedsLimit {
			remaining = append(remaining, o)
			continue
		}
		if sent[o.partition] == nil {
			partitions = append(partitions, o.partition)
		}
		sent[o.partition] = append(sent[o.partition], o)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 7
	req.ReplicaID = -1
	for topic, numbers := range groupByTopic(partitions) {
		entry := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, n := range numbers {
			entry.Partitions = append(entry.Partitions,
				kmsg.ListOffsetsRequestTopicPartition{
					Partition:          n,
					CurrentLeaderEpoch: -1,
					Timestamp:          queued[0].timestamp,
				})
		}
		req.Topics = append(req.Topics, entry)
	}
	if resp, err := roundTrip(req); err == nil {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				tp := txncoord.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				for _, o := range sent[tp] {
					o.complete(p.Offset, kerr.TypedErrorForCode(p.ErrorCode))
				}
				delete(sent, tp)
			}
		}
	}
	for _, unanswered := range sent {
		for _, o := range unanswered {
			o.complete(0, kerr.NetworkException)
		}
	}
	return remaining
}
