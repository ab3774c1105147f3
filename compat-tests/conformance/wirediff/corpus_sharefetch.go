package wirediff

import (
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Acknowledgement types.
const (
	ackGap int8 = iota
	ackAccept
	ackRelease
	ackReject
	ackRenew
)

// shareConsumer sends the ShareFetch and ShareAcknowledge requests of one member.
type shareConsumer struct {
	s             *script
	group, member string
	topic         [16]byte
	version       int16
	epoch         int32 // Share session epoch of the next request.
}

type ackBatch = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func acks(first, last int64, types ...int8) ackBatch {
	return ackBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// numberedBatch returns a batch of n records.
func numberedBatch(n int) *batch {
	values := make([]string, n)
	for i := range values {
		values[i] = strconv.Itoa(i)
	}
	return newBatch(values...)
}

// newShareConsumer creates a share group with the given configs, which alternate keys and values,
// and starts it at offset 0 of the topic's partitions. Leaders do not check membership, so the
// consumer does not join the group.
func (s *script) newShareConsumer(
	name string, version int16, topic string, partitions int32, configs ...string,
) *shareConsumer {
	c := &shareConsumer{s: s, group: s.scopedName(name), member: "first", topic: s.topicID(topic), version: version}
	for i := 0; i < len(configs); i += 2 {
		key, value := configs[i], configs[i+1]
		s.sendUnrecorded(1, incrementalAlterConfigs(
			kmsg.ConfigResourceTypeGroupConfig, c.group, configOp(opSet, key, value),
		))
		s.await("config "+key+" of "+c.group, func() bool {
			resp := s.sendUnrecorded(4, describeConfigs(
				false, false, configResource(kmsg.ConfigResourceTypeGroupConfig, c.group, key),
			))
			found := resp.(*kmsg.DescribeConfigsResponse).Resources[0].Configs
			return len(found) == 1 && found[0].Value != nil && *found[0].Value == value
		})
	}
	alter := &kmsg.AlterShareGroupOffsetsRequest{
		GroupID: c.group,
		Topics:  []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic}},
	}
	for p := range partitions {
		alter.Topics[0].Partitions = append(alter.Topics[0].Partitions,
			kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p})
	}
	s.await("the offsets of "+c.group, func() bool {
		resp := s.sendUnrecorded(0, alter).(*kmsg.AlterShareGroupOffsetsResponse)
		return resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0
	})
	return c
}

// another returns a second member of the same group.
func (c *shareConsumer) another(member string) *shareConsumer {
	other := *c
	other.member, other.epoch = member, 0
	return &other
}

// request returns the session's next ShareFetch request, for partition 0.
func (c *shareConsumer) request(maxRecords int32, batches ...ackBatch) *kmsg.ShareFetchRequest {
	req := &kmsg.ShareFetchRequest{
		GroupID:           &c.group,
		MemberID:          &c.member,
		ShareSessionEpoch: c.epoch,
		MaxWaitMillis:     3000,
		MinBytes:          1,
		MaxBytes:          1 << 20,
		MaxRecords:        maxRecords,
		BatchSize:         500,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    c.topic,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: batches}},
		}},
	}
	c.epoch++
	return req
}

// fetch records a ShareFetch that is expected to return records.
func (c *shareConsumer) fetch(
	step string, maxRecords int32, modify ...func(*kmsg.ShareFetchRequest),
) *kmsg.ShareFetchResponse {
	req := c.request(maxRecords)
	for _, m := range modify {
		m(req)
	}
	resp, _ := c.s.send(c.step(step), c.version, req).(*kmsg.ShareFetchResponse)
	return resp
}

func (c *shareConsumer) step(name string) string { return fmt.Sprintf("%s v%d", name, c.version) }

func briefly(req *kmsg.ShareFetchRequest)     { req.MaxWaitMillis = 30 }
func recordLimit(req *kmsg.ShareFetchRequest) { req.ShareAcquireMode = 1 }

func withAcks(batches ...ackBatch) func(*kmsg.ShareFetchRequest) {
	return func(req *kmsg.ShareFetchRequest) { req.Topics[0].Partitions[0].AcknowledgementBatches = batches }
}

func (c *shareConsumer) acknowledgeRequest(batches ...ackBatch) *kmsg.ShareAcknowledgeRequest {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, b := range batches {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
	}
	c.epoch++
	return &kmsg.ShareAcknowledgeRequest{GroupID: &c.group, MemberID: &c.member, ShareSessionEpoch: c.epoch - 1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID:    c.topic,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p},
		}}}
}

func (c *shareConsumer) acknowledge(step string, batches ...ackBatch) {
	c.s.send(c.step(step), c.version, c.acknowledgeRequest(batches...))
}

func (c *shareConsumer) acknowledgeWith(step string, modify func(*kmsg.ShareAcknowledgeRequest), batches ...ackBatch) {
	req := c.acknowledgeRequest(batches...)
	modify(req)
	c.s.send(c.step(step), c.version, req)
}

func closing(req *kmsg.ShareAcknowledgeRequest)  { req.ShareSessionEpoch = -1 }
func renewing(req *kmsg.ShareAcknowledgeRequest) { req.IsRenewAck = true }

// shareDeliveryScenario covers delivery, redelivery and each acknowledgement type.
func shareDeliveryScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 1)
	s.appendBatches(t, numberedBatch(4), numberedBatch(4), numberedBatch(4))
	for v := int16(1); v <= 2; v++ {
		a := s.newShareConsumer(fmt.Sprint("g", v), v, t, 1)
		b := a.another("second")
		a.fetch("whole batch", 2)
		a.acknowledge("mixed types", acks(0, 3, ackAccept, ackRelease, ackReject, ackGap))
		b.fetch("released and new", 3)
		a.acknowledge("another member's batch", acks(4, 7, ackAccept))
		a.acknowledge("another member's offset", acks(1, 1, ackAccept))
		a.acknowledge("already rejected", acks(2, 2, ackAccept))
		a.acknowledge("below the start offset", acks(0, 0, ackRelease))
		b.acknowledge("overlap", acks(4, 5, ackAccept), acks(5, 7, ackAccept))
		b.acknowledge("first offset not delivered", acks(8, 9, ackAccept))
		b.acknowledge("last offset not delivered", acks(1, 1, ackAccept), acks(4, 8, ackAccept))
		a.fetch("the rest", 500)
		b.acknowledgeWith("close", closing, acks(4, 5, ackAccept))
		b.acknowledge("after close", acks(6, 6, ackAccept))
		a.fetch("released by the close", 500)
		a.fetch("nothing left", 500, briefly)
		a.fetch("acks only", 0, withAcks(acks(1, 1, ackAccept)))
		a.fetch("acks and no records", 500, briefly, withAcks(acks(6, 7, ackAccept)))
		a.fetch("failed acks", 500, briefly, withAcks(acks(8, 20, ackAccept)))
		a.fetch("close with acks", 500, withAcks(acks(8, 11, ackAccept)), func(req *kmsg.ShareFetchRequest) {
			req.ShareSessionEpoch = -1
		})
	}
}

// shareSessionsScenario covers request validation and share sessions.
func shareSessionsScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	type request = kmsg.ShareFetchRequest
	for v := int16(1); v <= 2; v++ {
		c := s.newShareConsumer(fmt.Sprint("g", v), v, t, 2)
		for label, modify := range sortedPairs(map[string]func(*request){
			"null group":        func(r *request) { r.GroupID = nil },
			"null member":       func(r *request) { r.MemberID = nil },
			"empty member":      func(r *request) { r.MemberID = new("") },
			"long member":       func(r *request) { r.MemberID = new("0123456789012345678901234567890123456") },
			"no session":        func(r *request) { r.ShareSessionEpoch = 1 },
			"close, no session": func(r *request) { r.ShareSessionEpoch = -1 },
			"open with acks":    withAcks(acks(0, 0, ackAccept)),
		}) {
			c.another("second").fetch(label, 1, modify)
		}
		c.another("second").acknowledge("acknowledge with epoch 0")
		c.another("second").acknowledgeWith("acknowledge and close, no session", closing)
		c.another("second").acknowledgeWith("acknowledge, null group", func(r *kmsg.ShareAcknowledgeRequest) {
			r.GroupID = nil
		})
		c.another("second").acknowledgeWith("acknowledge, null member", func(r *kmsg.ShareAcknowledgeRequest) {
			r.MemberID = nil
		})
		c.fetch("open without fetching", 0)
		c.acknowledge("partition not loaded", acks(0, 0, ackAccept))
		c.fetch("first fetch", 1, func(r *request) { r.MaxWaitMillis = 300 })
		c.fetch("idle", 1, briefly, func(r *request) { r.Topics = nil })
		c.fetch("add a partition", 1, func(r *request) {
			r.MaxWaitMillis = 300
			r.Topics[0].Partitions[0].Partition = 1
		})
		c.acknowledge("nothing delivered", acks(0, 0, ackAccept))
		c.acknowledge("no batches")
		for _, epoch := range []int32{1, 100, -2} {
			c.another(c.member).fetch(fmt.Sprint("epoch ", epoch), 1, func(r *request) { r.ShareSessionEpoch = epoch })
		}
		s.invalidAcks(c)
		c.fetch("unknown topic and partition", 1, briefly, func(r *request) {
			r.Topics[0].Partitions[0].Partition = 2
			r.Topics = append(r.Topics, kmsg.ShareFetchRequestTopic{
				TopicID:    unknownTopicID,
				Partitions: []kmsg.ShareFetchRequestTopicPartition{{}},
			})
		})
		c.fetch("errors repeat", 1, briefly, func(r *request) { r.Topics = nil })
		c.fetch("forget", 1, briefly, func(r *request) {
			r.Topics = nil
			r.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{
				{TopicID: unknownTopicID, Partitions: []int32{0}},
				{TopicID: c.topic, Partitions: []int32{2}},
			}
		})
		c.another(c.member).fetch("reopen", 1, func(r *request) { r.MaxWaitMillis = 300 })
		c.fetch("epoch of the replaced session", 1)
	}
}

// sortedPairs iterates over m in key order.
func sortedPairs[V any](m map[string]V) func(yield func(string, V) bool) {
	return func(yield func(string, V) bool) {
		for _, k := range sortedKeys(m) {
			if !yield(k, m[k]) {
				return
			}
		}
	}
}

func (s *script) invalidAcks(c *shareConsumer) {
	for label, batches := range sortedPairs(map[string][]ackBatch{
		"first above last":   {acks(2, 1, ackAccept)},
		"out of order":       {acks(2, 3, ackAccept), acks(0, 1, ackAccept)},
		"no types":           {acks(0, 1)},
		"too few types":      {acks(0, 2, ackAccept, ackAccept)},
		"type 5":             {acks(0, 0, 5)},
		"type -1":            {acks(0, 0, -1)},
		"renew without flag": {acks(0, 0, ackRenew)},
	}) {
		c.acknowledge(label, batches...)
		c.fetch("piggybacked: "+label, 0, withAcks(batches...))
	}
	c.acknowledgeWith("acknowledge an unknown topic",
		func(r *kmsg.ShareAcknowledgeRequest) { r.Topics[0].TopicID = unknownTopicID }, acks(0, 0, ackAccept))
	c.acknowledgeWith("acknowledge an unknown partition",
		func(r *kmsg.ShareAcknowledgeRequest) { r.Topics[0].Partitions[0].Partition = 9 }, acks(0, 0, ackAccept))
}

// shareLimitsScenario covers the acquire modes, lock renewal and the delivery limits.
func shareLimitsScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 1)
	s.appendBatches(t, numberedBatch(8), numberedBatch(8))
	c := s.newShareConsumer("limit", 2, t, 1, "share.record.lock.duration.ms", "20000")
	c.fetch("record limit", 5, recordLimit)
	c.fetch("record limit across batches", 5, recordLimit)
	c.another("second").fetch("unknown mode", 5, func(r *kmsg.ShareFetchRequest) { r.ShareAcquireMode = 2 })
	c.acknowledgeWith("renew", renewing, acks(0, 2, ackRenew, ackAccept, ackRelease))
	renewOnly := func(r *kmsg.ShareFetchRequest) {
		r.IsRenewAck = true
		r.MaxBytes = 0
		r.MinBytes = 0
		r.MaxWaitMillis = 0
	}
	c.fetch("renew in a fetch", 0, renewOnly, withAcks(acks(3, 4, ackRenew)))
	c.another("second").fetch("renew with max records", 1, renewOnly)
	c.fetch("released and the rest", 100)

	c = s.newShareConsumer("norenew", 2, t, 1, "share.renew.acknowledge.enable", "false")
	c.fetch("one byte", 100, func(r *kmsg.ShareFetchRequest) { r.MaxBytes = 1 })
	c.acknowledgeWith("renewal disabled", renewing, acks(0, 0, ackRenew))
	c.fetch("below min bytes", 100, briefly, func(r *kmsg.ShareFetchRequest) { r.MinBytes = 1 << 19 })

	small := s.createTopic("small", 1)
	s.appendBatches(small, numberedBatch(4))
	c = s.newShareConsumer("poison", 2, small, 1)
	for i := range 9 {
		resp := c.fetch(fmt.Sprint("attempt ", i), 100)
		if resp != nil && len(resp.Topics) > 0 {
			for _, a := range resp.Topics[0].Partitions[0].AcquiredRecords {
				s.sendUnrecorded(2, c.acknowledgeRequest(acks(a.FirstOffset, a.LastOffset, ackRelease)))
			}
		}
	}
	c.fetch("all at the delivery limit", 100, briefly)

	large := s.createTopic("large", 1)
	s.appendBatches(large, newBatch(make([]string, 60)...), newBatch(make([]string, 60)...), newBatch("last"))
	c = s.newShareConsumer("locks", 2, large, 1, "share.partition.max.record.locks", "100")
	c.fetch("up to the lock limit", 500)
	c.fetch("at the lock limit", 500, briefly)
	c.acknowledge("free locks", acks(0, 59, ackAccept))
	c.fetch("below the lock limit", 500)
}

// shareLogScenario covers transactions and deleted records.
func shareLogScenario(s *script) {
	s.awaitCoordinator()
	// The markers are years newer than the records, which would roll the segment and end a fetch.
	t := s.createTopic("t", 1, "segment.ms", "9000000000000")
	p := s.newTxnProducer("p")
	s.appendBatches(t, newBatch("plain"))
	for i, commit := range []bool{false, true} {
		p.produce(fmt.Sprint("produce ", i), 12, t)
		p.endTxn(fmt.Sprint("end ", i), 5, commit)
		p.awaitState(map[bool]string{false: "CompleteAbort", true: "CompleteCommit"}[commit])
	}
	p.produce("leave open", 12, t)
	s.newShareConsumer("uncommitted", 2, t, 1).fetch("read uncommitted", 100)
	c := s.newShareConsumer("committed", 2, t, 1, "share.isolation.level", "read_committed")
	c.fetch("read committed", 100)
	c.fetch("open transaction", 100, briefly)
	p.endTxn("end 2", 5, true)
	c.fetch("after the commit", 100)

	t = s.createTopic("deleted", 1)
	s.appendBatches(t, numberedBatch(3), numberedBatch(3), numberedBatch(3))
	c = s.newShareConsumer("deleted", 2, t, 1)
	c.fetch("before the deletion", 1)
	s.sendUnrecorded(2, deleteRecords(t, 6))
	// Kafka's first response is empty, so retry as for NOT_ENOUGH_REPLICAS.
	s.sendWithRetry("after the deletion", 2, func() kmsg.Request { return c.request(100) },
		func(resp kmsg.Response) int16 {
			if len(resp.(*kmsg.ShareFetchResponse).Topics) == 0 {
				return 19
			}
			return 0
		})
	c.acknowledge("deleted records", acks(0, 2, ackAccept))
}
