package wirediff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// recreateTopic deletes a topic and creates it again.
func (s *script) recreateTopic(name string, partitions int32) {
	s.sendUnrecorded(6, deleteTopics(s.scopedName(name)))
	s.awaitTopicDeleted(s.scopedName(name))
	s.createTopic(name, partitions)
}

// fetchAtEachIsolationLevel records a read_uncommitted and a read_committed fetch of topic.
func (s *script) fetchAtEachIsolationLevel(step, topic string) {
	for isolation, label := range []string{"uncommitted", "committed"} {
		fetch := s.fetch(11, topic, 0)
		fetch.IsolationLevel = int8(isolation)
		fetch.MaxBytes = 1 << 20
		fetch.Topics[0].Partitions[0].PartitionMaxBytes = 1 << 20
		s.send(fmt.Sprintf("%s: read %s", step, label), 11, fetch)
	}
}

// txnDeletedTopicScenario deletes and recreates topics that are part of open transactions.
func txnDeletedTopicScenario(s *script) {
	s.awaitCoordinator()
	for _, txnV2 := range []bool{false, true} {
		endTxnVersion, produce := int16(3), int16(11)
		if txnV2 {
			endTxnVersion, produce = 5, 12
		}
		name := func(label string) string { return fmt.Sprintf("%s, version two %t", label, txnV2) }
		short := func(label string) string { return fmt.Sprintf("%s%d", label, endTxnVersion) }

		retained := s.createTopic(short("stays"), 1, "segment.ms", "9223372036854775807")
		deleted := s.createTopic(short("gone"), 1)
		p := s.openTransaction(name("gone"), deleted, 60000, txnV2)
		if !txnV2 {
			p.addPartitions(name("gone: add what stays"), 3, retained, 0)
		}
		p.produce(name("gone: produce to what stays"), produce, retained)
		s.sendUnrecorded(6, deleteTopics(deleted))
		s.awaitTopicDeleted(deleted)
		p.describe(name("gone: describe"))
		p.produce(name("gone: produce to what is gone"), produce, deleted)
		p.addPartitions(name("gone: add what is gone"), 3, deleted, 0)
		p.endTxn(name("gone: commit"), endTxnVersion, true)
		p.awaitState("CompleteCommit")
		p.describe(name("gone: describe after it"))
		s.fetchAtEachIsolationLevel(name("gone"), retained)

		t := s.createTopic(short("again"), 2, "segment.ms", "9223372036854775807")
		p = s.openTransaction(name("again"), t, 60000, txnV2)
		p.addPartitions(name("again: add the second"), 3, t, 1)
		s.recreateTopic(short("again"), 1)
		p.produce(name("again: produce goes on"), produce, t)
		p.nextSequence[t] = 0
		p.produce(name("again: produce begins anew"), produce, t)
		p.endTxn(name("again: commit"), endTxnVersion, true)
		p.awaitState("CompleteCommit")
		s.fetchAtEachIsolationLevel(name("again"), t)

		t = s.createTopic(short("nothing"), 1, "segment.ms", "9223372036854775807")
		p = s.openTransaction(name("nothing"), t, 60000, txnV2)
		s.recreateTopic(short("nothing"), 1)
		p.endTxn(name("nothing: abort"), endTxnVersion, false)
		p.awaitState("CompleteAbort")
		s.fetchAtEachIsolationLevel(name("nothing"), t)
		s.send(name("nothing: producers"), 0,
			&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{
				Topic:      t,
				Partitions: []int32{0},
			}}})

		t = s.createTopic(short("offsets"), 1)
		group := s.scopedName(short("group"))
		p = s.openTransaction(name("offsets"), retained, 60000, txnV2)
		if !txnV2 {
			s.send(name("offsets: add them"), 3, &kmsg.AddOffsetsToTxnRequest{
				TransactionalID: p.id,
				ProducerID:      p.pid,
				ProducerEpoch:   p.epoch,
				Group:           group,
			})
		}
		p.commitOffset(name("offsets: commit them"), endTxnVersion, group, t, nil)
		s.recreateTopic(short("offsets"), 1)
		p.endTxn(name("offsets: commit"), endTxnVersion, true)
		p.awaitState("CompleteCommit")
		s.send(name("offsets: fetch"), 9, offsetFetch(s, 9, group, t))
	}
}
