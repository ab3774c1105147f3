package wirediff

import (
	"encoding/base64"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareStateKey identifies a share partition, and builds the share coordinator requests for it.
type shareStateKey struct {
	group     string
	topic     [16]byte
	partition int32
}

type stateBatch = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch

func newStateBatch(first, last int64, state int8, count int16) stateBatch {
	return stateBatch{FirstOffset: first, LastOffset: last, DeliveryState: state, DeliveryCount: count}
}

func (k shareStateKey) findCoordinator() *kmsg.FindCoordinatorRequest {
	key := fmt.Sprintf("%s:%s:%d", k.group, base64.RawURLEncoding.EncodeToString(k.topic[:]), k.partition)
	return &kmsg.FindCoordinatorRequest{CoordinatorType: 2, CoordinatorKeys: []string{key}}
}

func (k shareStateKey) initialize(stateEpoch int32, start int64) kmsg.Request {
	return &kmsg.InitializeShareGroupStateRequest{
		GroupID: k.group,
		Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
			TopicID: k.topic,
			Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{
				Partition:   k.partition,
				StateEpoch:  stateEpoch,
				StartOffset: start,
			}},
		}},
	}
}

func (k shareStateKey) read(leaderEpoch int32) kmsg.Request {
	return &kmsg.ReadShareGroupStateRequest{GroupID: k.group, Topics: []kmsg.ReadShareGroupStateRequestTopic{{
		TopicID:    k.topic,
		Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{Partition: k.partition, LeaderEpoch: leaderEpoch}},
	}}}
}

func (k shareStateKey) write(
	stateEpoch, leaderEpoch int32, start int64, complete int32, batches ...stateBatch,
) kmsg.Request {
	return &kmsg.WriteShareGroupStateRequest{GroupID: k.group, Topics: []kmsg.WriteShareGroupStateRequestTopic{{
		TopicID: k.topic, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{
			Partition: k.partition, StateEpoch: stateEpoch, LeaderEpoch: leaderEpoch,
			StartOffset: start, DeliveryCompleteCount: complete, StateBatches: batches,
		}},
	}}}
}

func (k shareStateKey) delete() kmsg.Request {
	return &kmsg.DeleteShareGroupStateRequest{GroupID: k.group, Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
		TopicID: k.topic, Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{Partition: k.partition}},
	}}}
}

func (k shareStateKey) summary() kmsg.Request {
	return &kmsg.ReadShareGroupStateSummaryRequest{
		GroupID: k.group,
		Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
			TopicID:    k.topic,
			Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{Partition: k.partition}},
		}},
	}
}

// awaitShareCoordinator waits until the share coordinator's shards are loaded and know the topic.
func (s *script) awaitShareCoordinator(topic string) {
	const probes = 300 // Enough keys to reach all 50 shards.
	for i := range probes {
		k := shareStateKey{group: fmt.Sprint("probe", i), topic: s.topicID(topic)}
		s.await("the share coordinator", func() bool {
			if s.sendUnrecorded(
				0, k.summary(),
			).(*kmsg.ReadShareGroupStateSummaryResponse).Topics[0].Partitions[0].ErrorCode == 0 {
				return true
			}
			s.sendUnrecorded(6, k.findCoordinator()) // Creates __share_group_state.
			return false
		})
	}
}

// shareStateScenario covers the five APIs that brokers send to the share coordinator.
func shareStateScenario(s *script) {
	t := s.createTopic("t", 1)
	s.awaitShareCoordinator(t)
	k := shareStateKey{group: s.scopedName("a:b"), topic: s.topicID(t)}
	s.send("find the coordinator", 6, shareStateKey{group: k.group, topic: unknownTopicID}.findCoordinator())
	s.send("read before initialization", 0, k.read(0))
	s.send("write before initialization", 1, k.write(0, 0, 0, 0))
	s.sendVersions("summary before initialization", 0, 1, func(int16) kmsg.Request { return k.summary() })
	s.send("delete before initialization", 0, k.delete())
	s.send("initialize", 0, k.initialize(3, -1))
	s.send("summary without a start offset", 1, k.summary())
	s.send("initialize with an old epoch", 0, k.initialize(2, 5))
	s.send("first read", 0, k.read(4))
	s.send("read with an old leader epoch", 0, k.read(3))
	s.send("write v0", 0, k.write(3, 4, 10, 0, newStateBatch(10, 29, 0, 1)))
	s.send("summary after write v0", 1, k.summary())
	s.send("write v1", 1, k.write(3, 4, 12, 5, newStateBatch(15, 19, 2, 1), newStateBatch(25, 34, 0, 2)))
	s.send("read merged batches", 0, k.read(4))
	s.send("late write", 1, k.write(3, 4, 10, 1, newStateBatch(10, 40, 0, 1)))
	s.send("read after the late write", 0, k.read(4))
	s.sendVersions("summary", 0, 1, func(int16) kmsg.Request { return k.summary() })
	s.send("write with an old leader epoch", 1, k.write(3, 3, 20, 0))
	s.send("write with an old state epoch", 1, k.write(2, 4, 20, 0))
	s.send("write with newer epochs", 1, k.write(9, 9, 17, 3))
	s.send("summary after newer epochs", 1, k.summary())
	s.send("write with a negative leader epoch", 1, k.write(3, -1, 20, 0))
	s.send("write with a negative state epoch", 1, k.write(-1, 4, 20, 0))
	s.send("read with a negative leader epoch", 0, k.read(-1))
	s.send("initialize with a negative epoch", 0, k.initialize(-1, 0))
	s.send("initialize again", 0, k.initialize(10, 2))
	s.send("summary after the reset", 1, k.summary())
	s.send("read after the reset", 0, k.read(9))
	s.send("delete", 0, k.delete())
	s.send("read after deletion", 0, k.read(9))
	for _, c := range []struct {
		label string
		key   shareStateKey
	}{
		{"unknown topic", shareStateKey{k.group, unknownTopicID, 0}},
		{"unknown partition", shareStateKey{k.group, k.topic, 1}},
		{"negative partition", shareStateKey{k.group, k.topic, -1}},
		{"no group id", shareStateKey{"", k.topic, 0}},
	} {
		for _, req := range []kmsg.Request{
			c.key.initialize(1, 0), c.key.read(0), c.key.write(1, 0, 0, 0), c.key.delete(), c.key.summary(),
		} {
			s.send(c.label+": "+kmsg.NameForKey(req.Key()), req.MaxVersion(), req)
		}
	}
}
