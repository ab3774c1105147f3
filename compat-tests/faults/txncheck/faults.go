package txncheck

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/faults/txncheck/faultproxy"
)

// maxRequestDelay exceeds the transaction timeout.
const maxRequestDelay = 7 * time.Second

// newFaultPlan returns the fault probabilities per API. Transaction version 1 (EndTxn and
// TxnOffsetCommit below v5) reuses one epoch across transactions, so a late request would apply to
// the next transaction (see KIP-890). Those requests are therefore only dropped, never delayed or
// replayed. AddPartitionsToTxn above v3 is exempt: it is an inter-broker request that Apache Kafka
// sends to its own advertised address.
func newFaultPlan(seed uint64) *faultproxy.Plan {
	rules := []faultproxy.Rule{
		{Key: kmsg.Produce, Delay: 0.01, Abandon: 0.015, Replay: 0.03, DropRequest: 0.003, DropResponse: 0.006},
		{
			Key:          kmsg.EndTxn,
			MinVersion:   5,
			Delay:        0.02,
			Abandon:      0.05,
			Replay:       0.05,
			DropRequest:  0.005,
			DropResponse: 0.02,
		},
		{Key: kmsg.EndTxn, MaxVersion: 4, DropRequest: 0.01, DropResponse: 0.03},
		{
			Key:          kmsg.TxnOffsetCommit,
			MinVersion:   5,
			Delay:        0.02,
			Abandon:      0.04,
			Replay:       0.04,
			DropRequest:  0.005,
			DropResponse: 0.01,
		},
		{Key: kmsg.TxnOffsetCommit, MaxVersion: 4, DropRequest: 0.01, DropResponse: 0.01},
		{
			Key:          kmsg.AddPartitionsToTxn,
			MaxVersion:   3,
			Delay:        0.02,
			Abandon:      0.02,
			Replay:       0.02,
			DropRequest:  0.005,
			DropResponse: 0.01,
		},
		{Key: kmsg.AddOffsetsToTxn, Delay: 0.02, Abandon: 0.02, Replay: 0.02, DropRequest: 0.005, DropResponse: 0.01},
		{Key: kmsg.InitProducerID, Delay: 0.03, Abandon: 0.03, Replay: 0.02, DropRequest: 0.01, DropResponse: 0.02},
		{Key: kmsg.Fetch, Delay: 0.002, DropRequest: 0.001, DropResponse: 0.001},
	}
	for _, key := range []kmsg.Key{
		kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.OffsetFetch, kmsg.FindCoordinator, kmsg.Metadata,
	} {
		rules = append(rules, faultproxy.Rule{Key: key, DropRequest: 0.005, DropResponse: 0.005})
	}
	return faultproxy.NewPlan(seed, maxRequestDelay, rules...)
}
