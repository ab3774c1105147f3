package interbroker

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/replication"
	"minikafka/sharecoord"
	"minikafka/txncoord"
)

// OffsetLister looks up high watermarks at partition leaders, for the lag of share partitions. It
// corresponds to Apache Kafka's PartitionMetadataClient.
type OffsetLister struct {
	opts   Options
	local  *replication.Manager
	sender *batchSender[*offsetLookup]
}

// NewOffsetLister returns an OffsetLister that uses local for the partitions this broker leads.
func NewOffsetLister(opts Options, local *replication.Manager) *OffsetLister {
	return &OffsetLister{opts, local, newBatchSender(opts, "NetworkPartitionMetadataClient-client-"+strconv.Itoa(int(opts.NodeID)), sendOffsetLookups)}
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
	done      chan struct{}
	offset    int64
	err       *kerr.Error
}

func (o *offsetLookup) complete(offset int64, err *kerr.Error) {
	o.offset, o.err = offset, err
	close(o.done)
}

// LatestOffsets returns the high watermark or the error of each key's topic partition, in order. It
// does not retry.
func (l *OffsetLister) LatestOffsets(ctx context.Context, keys []sharecoord.Key) ([]int64, []*kerr.Error) {
	image, lookups, remote := l.opts.Image(), map[sharecoord.Key]*offsetLookup{}, map[int32][]*offsetLookup{}
	for _, key := range keys {
		if key.Group = ""; lookups[key] != nil {
			continue
		}
		o := &offsetLookup{done: make(chan struct{})}
		if lookups[key] = o; !key.ExistsIn(image) {
			o.complete(0, kerr.UnknownTopicOrPartition)
			continue
		}
		t := image.TopicByID(key.TopicID)
		o.partition = txncoord.TopicPartition{Topic: t.Name, Partition: key.Partition}
		if leader := t.Partitions[key.Partition].Leader; leader == l.opts.NodeID {
			o.complete(l.localOffset(o.partition))
		} else {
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
	offsets, errs := make([]int64, len(keys)), make([]*kerr.Error, len(keys))
	for i, key := range keys {
		key.Group = ""
		select {
		case <-lookups[key].done:
			offsets[i], errs[i] = lookups[key].offset, lookups[key].err
		case <-ctx.Done():
			errs[i] = kerr.RequestTimedOut
		}
	}
	return offsets, errs
}

func (l *OffsetLister) localOffset(tp txncoord.TopicPartition) (int64, *kerr.Error) {
	p := l.local.Partition(tp.Topic, tp.Partition)
	if p == nil {
		return 0, kerr.NotLeaderForPartition
	}
	found, err := p.ListOffset(replication.ListOffsetsRequest{
		Timestamp: replication.TimestampLatest, Isolation: replication.ReadUncommitted, CurrentLeaderEpoch: -1,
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
		if sent[o.partition] == nil && len(sent) == maxPartitionsPerRequest {
			remaining = append(remaining, o)
			continue
		}
		if sent[o.partition] == nil {
			partitions = append(partitions, o.partition)
		}
		sent[o.partition] = append(sent[o.partition], o)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 7, -1
	for topic, numbers := range groupByTopic(partitions) {
		entry := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, n := range numbers {
			entry.Partitions = append(entry.Partitions,
				kmsg.ListOffsetsRequestTopicPartition{Partition: n, CurrentLeaderEpoch: -1, Timestamp: replication.TimestampLatest})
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
