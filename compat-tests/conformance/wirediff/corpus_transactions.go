package wirediff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// txnProducer holds the client state of a transactional producer.
type txnProducer struct {
	s            *script
	id           string
	pid          int64
	epoch        int16
	nextSequence map[string]int32 // Next sequence number by topic.
}

// awaitTxnCoordinator waits until the transaction coordinator for id has loaded.
func (s *script) awaitTxnCoordinator(id string) {
	s.awaitProducerIDs()
	s.await("transaction coordinator of "+id, func() bool {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorType = 1
		find.CoordinatorKeys = []string{id}
		if s.sendUnrecorded(4, find).(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode != 0 {
			return false
		}
		describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}
		return s.sendUnrecorded(0, describe).(*kmsg.DescribeTransactionsResponse).TransactionStates[0].ErrorCode == 105
	})
}

func initTxn(id string, timeout int32, pid int64, epoch int16) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{
		TransactionalID:          &id,
		TransactionTimeoutMillis: timeout,
		ProducerID:               pid,
		ProducerEpoch:            epoch,
	}
}

// newTxnProducer initializes a producer with a new transactional ID.
func (s *script) newTxnProducer(name string) *txnProducer {
	p := &txnProducer{s: s, id: s.scopedName(name)}
	s.awaitTxnCoordinator(p.id)
	p.initProducerID("", 4)
	return p
}

// initProducerID obtains a new producer epoch and records it unless step is empty.
func (p *txnProducer) initProducerID(step string, version int16) {
	p.s.await("producer id of "+p.id, func() bool {
		resp := p.s.sendUnrecorded(version, initTxn(p.id, 60000, -1, -1)).(*kmsg.InitProducerIDResponse)
		p.pid = resp.ProducerID
		p.epoch = resp.ProducerEpoch
		p.nextSequence = map[string]int32{}
		return resp.ErrorCode == 0
	})
	if step != "" {
		p.s.exchanges = append(p.s.exchanges, Exchange{
			Step:    step,
			Key:     22,
			Version: version,
			Outcome: fmt.Sprintf("epoch %d", p.epoch),
		})
	}
}

// produce sends one transactional record, retrying while the previous transaction's markers are
// being written.
func (p *txnProducer) produce(step string, version int16, topic string) {
	b := newBatch("x")
	b.producerID = p.pid
	b.epoch = p.epoch
	b.sequence = p.nextSequence[topic]
	b.attributes = attrTransactional
	request := func() *kmsg.ProduceRequest {
		req := p.s.produce(version, topic, -1, b)
		req.TransactionID = &p.id
		return req
	}
	p.s.sendWithRetry(step, version, func() kmsg.Request { return request() }, func(resp kmsg.Response) int16 {
		code := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
		if code == 0 {
			p.nextSequence[topic]++
		}
		return code
	})
}

// sendWithRetry retries on CONCURRENT_TRANSACTIONS and NOT_ENOUGH_REPLICAS and records the final
// response.
func (s *script) sendWithRetry(
	step string, version int16, request func() kmsg.Request, code func(kmsg.Response) int16,
) {
	s.requireUniqueStep(step)
	x := Exchange{Step: step, Version: version, Outcome: outcomeResponded}
	s.await(step, func() bool {
		req := request()
		x.Key = req.Key()
		resp, exact, err := s.roundTrip(req.Key(), version, s.client.encode(req, version))
		if err != nil {
			x.Outcome = err.Error()
			return true
		}
		x.NonCanonical, x.Response = !exact, s.normalizer.normalize(resp)
		c := code(resp)
		return c != 51 && c != 19
	})
	s.exchanges = append(s.exchanges, x)
}

func addPartitions(
	version int16, id string, pid int64, epoch int16, verify bool, topic string, partitions ...int32,
) *kmsg.AddPartitionsToTxnRequest {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	if version < 4 {
		req.TransactionalID = id
		req.ProducerID = pid
		req.ProducerEpoch = epoch
		req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}}
		return req
	}
	req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{
		TransactionalID: id,
		ProducerID:      pid,
		ProducerEpoch:   epoch,
		VerifyOnly:      verify,
		Topics:          []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: partitions}},
	}}
	return req
}

func (p *txnProducer) addPartitions(step string, version int16, topic string, partitions ...int32) {
	p.s.sendWithRetry(step, version,
		func() kmsg.Request { return addPartitions(version, p.id, p.pid, p.epoch, false, topic, partitions...) },
		func(resp kmsg.Response) int16 {
			r := resp.(*kmsg.AddPartitionsToTxnResponse)
			if version < 4 {
				return r.Topics[0].Partitions[0].ErrorCode
			}
			return r.Transactions[0].Topics[0].Partitions[0].ErrorCode
		})
}

func (p *txnProducer) endTxn(step string, version int16, commit bool) {
	req := &kmsg.EndTxnRequest{TransactionalID: p.id, ProducerID: p.pid, ProducerEpoch: p.epoch, Commit: commit}
	p.s.sendWithRetry(step, version, func() kmsg.Request { return req }, func(resp kmsg.Response) int16 {
		r := resp.(*kmsg.EndTxnResponse)
		if version >= 5 && r.ErrorCode == 0 {
			p.pid = r.ProducerID
			p.epoch = r.ProducerEpoch
			p.nextSequence = map[string]int32{}
		}
		return r.ErrorCode
	})
}

// awaitState waits until DescribeTransactions reports the given state.
func (p *txnProducer) awaitState(state string) {
	p.s.await(p.id+" in "+state, func() bool {
		resp := p.s.sendUnrecorded(0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{
			p.id,
		}}).(*kmsg.DescribeTransactionsResponse)
		return resp.TransactionStates[0].State == state
	})
}

func txnLifecycleScenario(s *script) {
	// Prevent segment rolls between the old record timestamps and the current marker timestamps.
	t := s.createTopic("t", 2, "segment.ms", "9223372036854775807")
	for v := int16(0); v <= 5; v++ {
		p := s.newTxnProducer(fmt.Sprintf("p%d", v))
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		produceVersion := int16(11)
		if v == 5 {
			produceVersion = 12
		}
		for _, commit := range []bool{true, false} {
			label := map[bool]string{true: "commit", false: "abort"}[commit]
			if v < 5 {
				p.addPartitions(step(label+": add"), min(v, 5), t, 0, 1)
				p.addPartitions(step(label+": add again"), min(v, 5), t, 0)
			}
			p.produce(step(label+": produce"), produceVersion, t)
			p.produce(step(label+": produce more"), produceVersion, t)
			before := *p
			p.endTxn(step(label+": end"), v, commit)
			p.awaitState(map[bool]string{true: "CompleteCommit", false: "CompleteAbort"}[commit])
			before.endTxn(step(label+": end, again"), v, commit)
			before.endTxn(step(label+": end, the other way"), v, !commit)
		}
		p.endTxn(step("commit of nothing"), v, true)
		p.endTxn(step("abort of nothing"), v, false)
		p.initProducerID(step("begin anew"), min(v, 5))
	}
	p := s.newTxnProducer("adds")
	for v := int16(12); v <= 13; v++ {
		p.produce(fmt.Sprintf("produce adds v%d", v), v, t)
		p.endTxn(fmt.Sprintf("produce adds, commit, v%d", v), 5, true)
	}
	p.awaitState("CompleteCommit")
	for isolation, label := range []string{"read uncommitted", "read committed"} {
		fetch := s.fetch(11, t, 0)
		fetch.IsolationLevel = int8(isolation)
		fetch.MaxBytes = 1 << 20
		fetch.Topics[0].Partitions[0].PartitionMaxBytes = 1 << 20
		s.send(label, 11, fetch)
	}
}

func txnValidationScenario(s *script) {
	t := s.createTopic("t", 2)
	s.awaitTxnCoordinator(s.scopedName("none"))
	none := s.scopedName("none")
	s.sendVersions("init: no timeout", 0, 5, func(int16) kmsg.Request { return initTxn(none, 0, -1, -1) })
	s.sendVersions("init: too long a timeout", 0, 5, func(int16) kmsg.Request { return initTxn(none, 900001, -1, -1) })
	p := s.newTxnProducer("p")
	for v := int16(3); v <= 5; v++ {
		s.send(fmt.Sprintf("init: another producer id v%d", v), v, initTxn(p.id, 60000, p.pid+100, 0))
		s.send(fmt.Sprintf("init: another epoch v%d", v), v, initTxn(p.id, 60000, p.pid, p.epoch+7))
	}
	s.sendVersions("add: unknown id", 0, 5, func(v int16) kmsg.Request {
		return addPartitions(v, none, 7, 0, false, t, 0)
	})
	s.sendVersions("add: empty id", 0, 5, func(v int16) kmsg.Request { return addPartitions(v, "", 7, 0, false, t, 0) })
	s.sendVersions("add: another producer id", 0, 5, func(v int16) kmsg.Request {
		return addPartitions(v, p.id, p.pid+100, p.epoch, false, t, 0)
	})
	s.sendVersions("add: another epoch", 0, 5, func(v int16) kmsg.Request {
		return addPartitions(v, p.id, p.pid, p.epoch+5, false, t, 0)
	})
	s.sendVersions("add: unknown partition", 0, 5, func(v int16) kmsg.Request {
		return addPartitions(v, p.id, p.pid, p.epoch, false, t, 0, 9)
	})
	s.sendVersions("verify: not in it", 4, 5, func(v int16) kmsg.Request {
		return addPartitions(v, p.id, p.pid, p.epoch, true, t, 0)
	})
	s.sendVersions("add offsets: unknown id", 0, 4, func(int16) kmsg.Request {
		return &kmsg.AddOffsetsToTxnRequest{TransactionalID: none, ProducerID: 7, Group: s.scopedName("g")}
	})
	s.sendVersions("add offsets: another epoch", 0, 4, func(int16) kmsg.Request {
		return &kmsg.AddOffsetsToTxnRequest{
			TransactionalID: p.id,
			ProducerID:      p.pid,
			ProducerEpoch:   p.epoch + 5,
			Group:           s.scopedName("g"),
		}
	})
	s.sendVersions("end: unknown id", 0, 5, func(int16) kmsg.Request {
		return &kmsg.EndTxnRequest{TransactionalID: none, ProducerID: 7}
	})
	s.sendVersions("end: empty id", 0, 5, func(int16) kmsg.Request { return &kmsg.EndTxnRequest{ProducerID: 7} })
	s.sendVersions("end: another producer id", 0, 5, func(int16) kmsg.Request {
		return &kmsg.EndTxnRequest{TransactionalID: p.id, ProducerID: p.pid + 100, ProducerEpoch: p.epoch}
	})
	s.sendVersions("end: another epoch", 0, 5, func(int16) kmsg.Request {
		return &kmsg.EndTxnRequest{TransactionalID: p.id, ProducerID: p.pid, ProducerEpoch: p.epoch + 5}
	})
	for v := int16(3); v <= 11; v++ {
		p.produce(fmt.Sprintf("produce without adding v%d", v), v, t)
	}
	p.produce("produce adds v12", 12, t)
	old := *p
	p.initProducerID("", 4)
	for v := int16(9); v <= 13; v++ {
		old.produce(fmt.Sprintf("produce when fenced v%d", v), v, t)
	}
	for v := int16(0); v <= 5; v++ {
		old.addPartitions(fmt.Sprintf("add when fenced v%d", v), v, t, 0)
		old.endTxn(fmt.Sprintf("end when fenced v%d", v), v, true)
	}
	for v := int16(3); v <= 5; v++ {
		s.send(fmt.Sprintf("init when fenced v%d", v), v, initTxn(p.id, 60000, old.pid, old.epoch))
	}
}

func (p *txnProducer) commitOffset(
	step string, version int16, group, topic string, modify func(*kmsg.TxnOffsetCommitRequest),
) {
	request := func() kmsg.Request {
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID = p.id
		req.Group = group
		req.ProducerID = p.pid
		req.ProducerEpoch = p.epoch
		c := kmsg.NewTxnOffsetCommitRequestTopic()
		if c.Topic = topic; version >= 6 {
			c.TopicID = p.s.topicID(topic)
		}
		c.Partitions = []kmsg.TxnOffsetCommitRequestTopicPartition{{
			Partition:   0,
			Offset:      3,
			LeaderEpoch: -1,
			Metadata:    kmsg.StringPtr("m"),
		}}
		req.Topics = append(req.Topics, c)
		if modify != nil {
			modify(req)
		}
		return req
	}
	p.s.sendWithRetry(step, version, request, func(resp kmsg.Response) int16 {
		return resp.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	})
}

func txnOffsetsScenario(s *script) {
	t := s.createTopic("t", 1)
	s.awaitCoordinator()
	for v := int16(0); v <= 6; v++ {
		p := s.newTxnProducer(fmt.Sprintf("p%d", v))
		group := s.scopedName(fmt.Sprintf("g%d", v))
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		endTxnVersion := int16(4)
		if v < 5 {
			p.commitOffset(step("not in the transaction"), v, group, t, nil)
			s.send(step("add offsets"), min(v, 4), &kmsg.AddOffsetsToTxnRequest{
				TransactionalID: p.id,
				ProducerID:      p.pid,
				ProducerEpoch:   p.epoch,
				Group:           group,
			})
		} else {
			endTxnVersion = 5
		}
		p.commitOffset(step("commit"), v, group, t, nil)
		stable := offsetFetch(s, 9, group, t)
		stable.RequireStable = true
		s.send(step("pending, fetched stable"), 9, stable)
		s.send(step("pending"), 9, offsetFetch(s, 9, group, t))
		p.commitOffset(step("unknown partition"), v, group, t, func(req *kmsg.TxnOffsetCommitRequest) {
			req.Topics[0].Partitions[0].Partition = 5
		})
		p.commitOffset(step("no group"), v, "", t, nil)
		p.commitOffset(step("another epoch"), v, group, t, func(req *kmsg.TxnOffsetCommitRequest) {
			req.ProducerEpoch += 9
		})
		if v >= 3 {
			p.commitOffset(step("a member"), v, group, t, func(req *kmsg.TxnOffsetCommitRequest) {
				req.MemberID, req.Generation = "x", 4
			})
		}
		p.endTxn(step("end"), endTxnVersion, true)
		p.awaitState("CompleteCommit")
		s.send(step("committed"), 9, offsetFetch(s, 9, group, t))
	}
}

func txnAdminScenario(s *script) {
	t := s.createTopic("t", 2)
	p := s.newTxnProducer("p")
	list := func(states ...string) *kmsg.ListTransactionsRequest {
		pattern := ""
		return &kmsg.ListTransactionsRequest{
			StateFilters:           states,
			ProducerIDFilters:      []int64{p.pid},
			DurationFilterMillis:   -1,
			TransactionalIDPattern: &pattern,
		}
	}
	p.produce("produce", 12, t)
	s.send("describe v0", 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{
		p.id, s.scopedName("none"), "",
	}})
	s.sendVersions("list", 0, 2, func(int16) kmsg.Request { return list() })
	s.sendVersions("list ongoing", 0, 2, func(int16) kmsg.Request { return list("Ongoing") })
	s.sendVersions("list others", 0, 2, func(int16) kmsg.Request { return list("Empty", "CompleteCommit") })
	s.sendVersions("list unknown", 0, 2, func(int16) kmsg.Request { return list("Bad") })
	s.sendVersions("list unknown and ongoing", 0, 2, func(int16) kmsg.Request { return list("Ongoing", "Bad") })
	s.sendVersions("list long ones", 1, 2, func(int16) kmsg.Request {
		req := list()
		req.DurationFilterMillis = 100_000
		return req
	})
	for _, pattern := range []string{"txn-admin.*", "nothing", "(", ".*p"} {
		req := list()
		req.TransactionalIDPattern = &pattern
		s.send(fmt.Sprintf("list by pattern %s v2", pattern), 2, req)
	}
	producers := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
		{Topic: t, Partitions: []int32{0, 1, 7}}, {Topic: s.scopedName("none"), Partitions: []int32{0}},
	}}
	s.send("producers v0", 0, producers)
	marker := func(
		pid int64, epoch int16, coordinator int32, version int8, topic string, partitions ...int32,
	) *kmsg.WriteTxnMarkersRequest {
		return &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: pid, ProducerEpoch: epoch, CoordinatorEpoch: coordinator, TransactionVersion: version,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: partitions}},
		}}}
	}
	s.sendVersions("marker: unknown partition", 1, 2, func(int16) kmsg.Request { return marker(p.pid, 9, 0, 0, t, 9) })
	s.send("marker: version two, same epoch v2", 2, marker(p.pid, p.epoch, 0, 2, t, 0))
	s.send("marker: abort of a hanging transaction v1", 1, marker(p.pid, p.epoch, 3, 0, t, 0))
	s.send("producers after it v0", 0, producers)
	s.sendVersions("marker: old coordinator", 1, 2, func(int16) kmsg.Request {
		return marker(p.pid, p.epoch, 1, 0, t, 0)
	})
	s.sendVersions("marker: old epoch", 1, 2, func(int16) kmsg.Request { return marker(p.pid, p.epoch-1, 3, 0, t, 0) })
	s.send("marker: again v2", 2, marker(p.pid, p.epoch, 3, 2, t, 0))
	s.send("list offsets v5", 5, listOffsets(t, -1))
}
