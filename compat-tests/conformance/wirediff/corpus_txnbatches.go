package wirediff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// txnBatchesScenario covers inter-broker AddPartitionsToTxn requests, which add or verify
// partitions for several transactions in one request.
func txnBatchesScenario(s *script) {
	t := s.createTopic("t", 3)
	u := s.createTopic("u", 1)
	for v := int16(4); v <= 5; v++ {
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		p := s.newTxnProducer(fmt.Sprintf("p%d", v))
		q := s.newTxnProducer(fmt.Sprintf("q%d", v))
		request := func(label string, parts ...*kmsg.AddPartitionsToTxnRequest) {
			all := kmsg.NewPtrAddPartitionsToTxnRequest()
			for _, part := range parts {
				all.Transactions = append(all.Transactions, part.Transactions...)
			}
			s.send(step(label), v, all)
		}
		add := func(p *txnProducer, topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
			return addPartitions(v, p.id, p.pid, p.epoch, false, topic, partitions...)
		}
		verify := func(p *txnProducer, topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
			return addPartitions(v, p.id, p.pid, p.epoch, true, topic, partitions...)
		}
		request("add", add(p, t, 0))
		request("add for two", add(p, t, 1, 2), add(q, u, 0))
		request("verify for two", verify(p, t, 0, 1, 2), verify(q, u, 0))
		request("add and verify", add(q, t, 0), verify(p, t, 0))
		request("verify, one is missing", verify(q, t, 0, 1), verify(p, t, 0))
		old := *q
		old.epoch += 5
		request("one is another epoch", add(&old, t, 2), add(p, u, 0))
		request("one partition is unknown", add(q, t, 2, 9), verify(p, u, 0))
		p.endTxn(step("end p"), 5, true)
		q.endTxn(step("end q"), 5, false)
	}
}
