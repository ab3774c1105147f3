package wirediff

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// openTransaction returns a new producer with an open transaction on topic.
func (s *script) openTransaction(name, topic string, timeoutMs int32, txnV2 bool) *txnProducer {
	p := s.newTxnProducer(name)
	p.reinitProducerID("", 4, timeoutMs, -1, -1)
	if txnV2 {
		p.produce(name+": produce", 12, topic)
	} else {
		p.addPartitions(name+": add", 3, topic, 0)
		p.produce(name+": produce", 11, topic)
	}
	return p
}

// reinitProducerID retries InitProducerId until the previous transaction completes, and stores the
// returned producer ID and epoch.
func (p *txnProducer) reinitProducerID(step string, version int16, timeoutMs int32, pid int64, epoch int16) {
	request := func() kmsg.Request { return initTxn(p.id, timeoutMs, pid, epoch) }
	handleResponse := func(resp kmsg.Response) int16 {
		r := resp.(*kmsg.InitProducerIDResponse)
		if r.ErrorCode == 0 {
			p.pid = r.ProducerID
			p.epoch = r.ProducerEpoch
			p.nextSequence = map[string]int32{}
		}
		return r.ErrorCode
	}
	if step == "" {
		p.s.await("producer id of "+p.id, func() bool {
			return handleResponse(p.s.sendUnrecorded(version, request())) == 0
		})
		return
	}
	p.s.sendWithRetry(step, version, request, handleResponse)
}

func (p *txnProducer) describe(step string) {
	p.s.send(step, 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.id}})
}

// txnFenceScenario covers transactions aborted by a new producer with the same transactional ID, by
// an epoch bump (KIP-360) and by the transaction timeout.
func txnFenceScenario(s *script) {
	t := s.createTopic("t", 1)
	for _, txnV2 := range []bool{false, true} {
		name := func(label string) string { return fmt.Sprintf("%s, version two %t", label, txnV2) }
		endTxnVersion := int16(3)
		if txnV2 {
			endTxnVersion = 5
		}
		fenced := func(old *txnProducer, label string) {
			old.endTxn(name(label+": commit"), endTxnVersion, true)
			old.endTxn(name(label+": abort"), endTxnVersion, false)
			old.addPartitions(name(label+": add"), 3, t, 0)
			old.produce(name(label+": produce"), 11, t)
			old.produce(name(label+": produce v2"), 12, t)
		}
		p := s.openTransaction(name("anew"), t, 60000, txnV2)
		old := *p
		p.reinitProducerID(name("anew: init"), 5, 60000, -1, -1)
		p.describe(name("anew: describe"))
		fenced(&old, "anew")
		old.reinitProducerID(name("anew: init by the old"), 5, 60000, old.pid, old.epoch)

		p = s.openTransaction(name("own"), t, 60000, txnV2)
		old = *p
		p.reinitProducerID(name("own: init"), 5, 60000, p.pid, p.epoch)
		p.describe(name("own: describe"))
		old.reinitProducerID(name("own: init again"), 5, 60000, old.pid, old.epoch)
		fenced(&old, "own")
		p.reinitProducerID(name("own: init with the new"), 5, 60000, p.pid, p.epoch)

		p = s.openTransaction(name("late"), t, 300, txnV2)
		p.awaitState("CompleteAbort")
		p.describe(name("late: describe"))
		old = *p
		fenced(&old, "late")
		p.reinitProducerID(name("late: init"), 5, 60000, p.pid, p.epoch)
		p.describe(name("late: describe after init"))
	}
}

// abortedTxnScenario fetches aborted transactions that span segments. Marker timestamps are much
// newer than record timestamps, so each marker rolls a segment.
func abortedTxnScenario(s *script) {
	for _, interval := range []string{"4096", "0"} {
		t := s.createTopic("interval-"+interval, 1, "segment.ms", "10", "index.interval.bytes", interval)
		var producers []*txnProducer
		for i := range 3 {
			producers = append(producers, s.newTxnProducer(fmt.Sprintf("p%d-%s", i, interval)))
		}
		for round := range 6 {
			for i, p := range producers {
				for n := range 1 + (round+i)%3 {
					p.produce(fmt.Sprintf("interval %s, round %d: produce %d by %d", interval, round, n, i), 12, t)
				}
				if (round+i)%3 == 2 {
					continue // Leave the transaction open for the next round.
				}
				time.Sleep(30 * time.Millisecond)
				commit := (round*i)%2 == 1
				p.endTxn(fmt.Sprintf("interval %s, round %d: end of %d", interval, round, i), 5, commit)
				p.awaitState(map[bool]string{true: "CompleteCommit", false: "CompleteAbort"}[commit])
			}
		}
		for _, size := range []int32{1, 150, 400, 1 << 20} {
			for offset := int64(0); offset < 44; offset += 3 {
				fetch := s.fetch(11, t, offset)
				fetch.IsolationLevel = 1
				fetch.MaxBytes = 1 << 20
				fetch.Topics[0].Partitions[0].PartitionMaxBytes = size
				s.send(fmt.Sprintf("interval %s: fetch at %d, %d bytes v11", interval, offset, size), 11, fetch)
			}
		}
	}
}

// txnV1Scenario covers a cluster finalized at transaction.version 1. Version 2 requests are still
// served, although clients would not send them. Externally triggered aborts use version 1
// semantics.
func txnV1Scenario(s *script) {
	s.sendVersions("features", 3, 4, func(int16) kmsg.Request { return apiVersionsRequest("wirediff", "1.0") })
	txnLifecycleScenario(s)
	s.name += "-fence"
	txnFenceScenario(s)
}
