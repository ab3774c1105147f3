package admin

import (
	"context"
	"iter"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/mirrorspec"
)

// The functions in this file take topics from TopicSummaries and send their requests directly to
// the brokers in that metadata. With 10,000 topics, the client's routing would take longer than
// the requests.

// FillTopicSizes sets ApproxRecordCount, Bytes, Restoring and MirrorState, which are not part of the topic metadata.
func (c *Cluster) FillTopicSizes(ctx context.Context, topics []*Topic) error {
	var wg sync.WaitGroup
	wg.Go(func() { c.FillTopicBytes(ctx, topics) })
	wg.Go(func() {
		states, _ := c.readOnlyTopics(ctx, topics) // The other requests report an unavailable broker.
		for _, t := range topics {
			state := states[t.Name].State
			t.Restoring = state == mirrorspec.Restoring
			if !t.Restoring {
				t.MirrorState = string(state)
			}
		}
	})
	c.FillRecordCounts(ctx, topics)
	wg.Wait()
	return ctx.Err()
}

// sizesPart names the sizes for Omit.
const sizesPart = "the sizes on disk"

// FillTopicBytes sets Bytes to the total size of the leader replicas, or to -1 if one is unavailable.
func (c *Cluster) FillTopicBytes(ctx context.Context, topics []*Topic) {
	for _, t := range topics {
		t.Bytes = -1
	}
	var mu sync.Mutex
	var isDeclined bool
	counts := make(map[*Topic]int, len(topics))
	forEachLeader(topics, func(leader int32, led []ledPartitions, byName map[string]*Topic) {
		replicas, err := c.describeReplicas(ctx, leader, led)
		mu.Lock()
		defer mu.Unlock()
		isDeclined = c.Omit(sizesPart, err) || isDeclined
		for topic, p := range replicas {
			if v := byName[topic]; v != nil && !p.IsFuture {
				v.Bytes = max(v.Bytes, 0) + p.Size
				counts[v]++
			}
		}
	})
	for _, t := range topics {
		if counts[t] < t.Partitions {
			t.Bytes = -1
			if !isDeclined {
				c.RecordGaps(topicSizeGap(t))
			}
		}
	}
}

// fetchPartitionSizes returns the size of each partition's largest replica, as far as the brokers
// respond. The error is not nil only if a broker declines the request.
func (c *Cluster) fetchPartitionSizes(
	ctx context.Context, topics kadm.TopicDetails,
) (sizes map[partitionKey]int64, declined error) {
	byBroker := partitionsByBroker{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				byBroker.add(id, t.Topic, p.Partition)
			}
		}
	}
	sizes = map[partitionKey]int64{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, hosted := range byBroker {
		wg.Go(func() {
			replicas, err := c.describeReplicas(ctx, id, hosted)
			mu.Lock()
			defer mu.Unlock()
			if IsDeclined(err) {
				declined = err
			}
			for topic, p := range replicas {
				key := partitionKey{topic, p.Partition}
				sizes[key] = max(sizes[key], p.Size)
			}
		})
	}
	wg.Wait()
	return sizes, declined
}

type describedReplica = kmsg.DescribeLogDirsResponseDirTopicPartition

// describeReplicas returns a broker's replicas of partitions with their topics. After an error, there are none.
func (c *Cluster) describeReplicas(
	ctx context.Context, broker int32, partitions []ledPartitions,
) (iter.Seq2[string, describedReplica], error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = make([]kmsg.DescribeLogDirsRequestTopic, len(partitions))
	for i, t := range partitions {
		req.Topics[i].Topic, req.Topics[i].Partitions = t.topic, t.partitions
	}
	var dirs []kmsg.DescribeLogDirsResponseDir
	resp, err := kclient.Send(ctx, c.node(broker), req)
	if err = logDirsError(resp, err); err == nil {
		dirs = resp.Dirs
	}
	return func(yield func(string, describedReplica) bool) {
		for _, dir := range dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					if !yield(t.Topic, p) {
						return
					}
				}
			}
		}
	}, err
}

func topicSizeGap(t *Topic) Gap {
	return Gap{Action: "read the size of", Subject: t.Name, Cause: "not all partitions are available"}
}

// FillRecordCounts sets ApproxRecordCount, which is -1 if a partition is unavailable. It also sets
// Unavailable, UnavailableReason and Unresponsive.
func (c *Cluster) FillRecordCounts(ctx context.Context, topics []*Topic) {
	for _, t := range topics {
		t.Unavailable = 0
		t.UnavailableReason = ""
		t.ApproxRecordCount = -1
	}
	var mu sync.Mutex
	responses := make(map[*Topic]int, len(topics))
	forEachLeader(topics, func(leader int32, led []ledPartitions, byName map[string]*Topic) {
		starts := make(map[partitionKey]int64, len(led))
		recordStart := func(p partitionKey, offset int64) { starts[p] = offset }
		unavailable, _ := c.listLeaderOffsets(ctx, leader, led, earliestTimestamp, recordStart)
		mu.Lock()
		for _, l := range unavailable {
			if v := byName[l.Topic]; v != nil {
				v.Unavailable++
				v.UnavailableReason = l.Reason
			}
		}
		mu.Unlock()
		c.listLeaderOffsets(ctx, leader, led, latestTimestamp, func(p partitionKey, offset int64) {
			mu.Lock()
			defer mu.Unlock()
			if start, ok := starts[p]; ok && byName[p.topic] != nil {
				v := byName[p.topic]
				v.ApproxRecordCount = max(v.ApproxRecordCount, 0) + offset - start
				responses[v]++
			}
		})
	})
	for _, t := range topics {
		t.Unresponsive = t.Partitions - t.Offline - t.Unavailable - responses[t]
		if responses[t] < t.Partitions {
			t.ApproxRecordCount = -1
			c.RecordGaps(topicSizeGap(t))
		}
	}
}

// ledPartitions lists the partitions of a topic that one broker leads or hosts.
type ledPartitions struct {
	topic      string
	partitions []int32
}

type partitionsByBroker map[int32][]ledPartitions

// add appends a partition to those of a broker. The partitions of a topic must be added consecutively.
func (b partitionsByBroker) add(broker int32, topic string, partition int32) {
	list := b[broker]
	if len(list) == 0 || list[len(list)-1].topic != topic {
		list = append(list, ledPartitions{topic: topic})
		b[broker] = list
	}
	last := &list[len(list)-1]
	last.partitions = append(last.partitions, partition)
}

// forEachLeader calls f concurrently for each broker that leads a partition of topics.
func forEachLeader(topics []*Topic, f func(leader int32, led []ledPartitions, byName map[string]*Topic)) {
	byLeader := partitionsByBroker{}
	byName := make(map[string]*Topic, len(topics))
	for _, t := range topics {
		byName[t.Name] = t
		for i := range t.partitions {
			byLeader.add(t.partitions[i].Leader, t.Name, t.partitions[i].Partition)
		}
	}
	delete(byLeader, -1)
	var wg sync.WaitGroup
	for leader, led := range byLeader {
		wg.Go(func() { f(leader, led, byName) })
	}
	wg.Wait()
}

// listLeaderOffsets calls visit with the offset of each partition whose lookup succeeds. It returns
// the partitions whose lookup fails with a storage error, and those that fail with NOT_LEADER_OR_FOLLOWER.
func (c *Cluster) listLeaderOffsets(
	ctx context.Context, leader int32, led []ledPartitions, timestamp int64, visit func(partitionKey, int64),
) (unavailable []UnavailableLog, notLed []partitionKey) {
	var partitions []kclient.TopicPartition
	for _, t := range led {
		for _, p := range t.partitions {
			partitions = append(partitions, kclient.TopicPartition{Topic: t.topic, Partition: p})
		}
	}
	resp, err := kclient.Send(ctx, c.node(leader), kclient.NewListOffsetsRequest(partitions, timestamp))
	if err != nil {
		return nil, nil
	}
	for p, result := range kclient.ListedOffsets(resp) {
		switch result.ErrorCode {
		case 0:
			visit(partitionKey{p.Topic, p.Partition}, result.Offset)
		case kerr.KafkaStorageError.Code:
			unavailable = append(unavailable, newUnavailableLog(p.Topic, leader, result))
		case kerr.NotLeaderForPartition.Code:
			notLed = append(notLed, partitionKey{p.Topic, p.Partition})
			if l := newUnavailableLog(p.Topic, leader, result); l.waitRemedy != "" {
				unavailable = append(unavailable, l)
			}
		}
	}
	return unavailable, notLed
}

// node returns the requestor for a broker whose response is one part of a larger result.
func (c *Cluster) node(id int32) kmsg.Requestor {
	return kclient.WithTimeout(kclient.Broker(c.raw, id), nodeTimeout)
}

// LeastUsableBytes returns the free space of the fullest log directory of all brokers that report it. isKnown is
// false if none does, for example without authorization.
func (c *Cluster) LeastUsableBytes(ctx context.Context) (free int64, isKnown bool) {
	brokers, _ := c.ListBrokers(ctx)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range brokers.NodeIDs() {
		wg.Go(func() {
			req := kmsg.NewPtrDescribeLogDirsRequest()
			req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // A null list would describe all partitions.
			resp, err := kclient.Send(ctx, c.node(id), req)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, d := range resp.Dirs {
				isFullest := !isKnown || d.UsableBytes < free
				if d.ErrorCode == 0 && d.UsableBytes >= 0 && isFullest {
					free, isKnown = d.UsableBytes, true
				}
			}
		})
	}
	wg.Wait()
	return free, isKnown
}
