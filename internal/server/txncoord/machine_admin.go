package txncoord

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// Describe implements DescribeTransactions. The response is a
// []kmsg.DescribeTransactionsResponseTransactionState.
func (m *Machine) Describe(now time.Time, from coordinator.Token, ids []string) coordinator.Result {
	return m.runStep(now, func() {
		list := make([]kmsg.DescribeTransactionsResponseTransactionState, 0, len(ids))
		for _, id := range ids {
			list = append(list, m.describe(id))
		}
		m.reply(from, list)
	})
}

// DescribeBytes replies with an []int in the order of ids: the memory in bytes that each transactional ID
// needs in the response to DescribeTransactions.
func (m *Machine) DescribeBytes(now time.Time, from coordinator.Token, ids []string) coordinator.Result {
	const entryBytes, describedPartitionBytes = 100, 12
	return m.runStep(now, func() {
		sizes := make([]int, len(ids))
		for i, id := range ids {
			sizes[i] = entryBytes + len(id)
			t := m.byID[id]
			for j := 0; t != nil && j < len(t.partitions); j++ {
				sizes[i] += describedPartitionBytes
				if topic := t.partitions[j].Topic; j == 0 || topic != t.partitions[j-1].Topic {
					sizes[i] += entryBytes + len(topic)
				}
			}
		}
		m.reply(from, sizes)
	})
}

func (m *Machine) describe(id string) kmsg.DescribeTransactionsResponseTransactionState {
	t := m.byID[id]
	if t == nil {
		return DescribeError(id, kerr.TransactionalIDNotFound)
	}
	d := kmsg.DescribeTransactionsResponseTransactionState{
		TransactionalID: id, State: t.state.String(), TimeoutMillis: t.timeoutMs, StartTimestamp: t.startedMs,
		ProducerID: t.producerID, ProducerEpoch: t.epoch,
		Topics: []kmsg.DescribeTransactionsResponseTransactionStateTopic{},
	}
	for _, p := range t.partitions {
		if n := len(d.Topics); n == 0 || d.Topics[n-1].Topic != p.Topic {
			d.Topics = append(d.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
		}
		last := &d.Topics[len(d.Topics)-1]
		last.Partitions = append(last.Partitions, p.Partition)
	}
	return d
}

// DescribeError returns the DescribeTransactions entry that reports e for id.
func DescribeError(id string, e *kerr.Error) kmsg.DescribeTransactionsResponseTransactionState {
	return kmsg.DescribeTransactionsResponseTransactionState{
		TransactionalID: id, ErrorCode: e.Code, Topics: []kmsg.DescribeTransactionsResponseTransactionStateTopic{},
	}
}

// ListFilter selects the transactions that List returns. Empty slices match everything.
type ListFilter struct {
	States      []State
	ProducerIDs []int64
	Duration    time.Duration // Matches transactions older than this; negative matches all.
}

// ParseStates converts state names to States and returns the unrecognized names separately.
func ParseStates(names []string) (states []State, unknown []string) {
	for _, name := range names {
		if i := slices.Index(stateNames[:], name); i >= 0 {
			states = append(states, State(i))
		} else {
			unknown = append(unknown, name)
		}
	}
	return states, unknown
}

// List implements ListTransactions. The response is a
// []kmsg.ListTransactionsResponseTransactionState.
func (m *Machine) List(now time.Time, from coordinator.Token, f ListFilter) coordinator.Result {
	return m.runStep(now, func() {
		list := []kmsg.ListTransactionsResponseTransactionState{}
		for id, t := range m.byID {
			if f.matches(t, now) {
				list = append(list, kmsg.ListTransactionsResponseTransactionState{
					TransactionalID: id, ProducerID: t.producerID, TransactionState: t.state.String(),
				})
			}
		}
		m.reply(from, list)
	})
}

func (f *ListFilter) matches(t *transaction, now time.Time) bool {
	switch {
	case len(f.States) > 0 && !slices.Contains(f.States, t.state),
		len(f.ProducerIDs) > 0 && !slices.Contains(f.ProducerIDs, t.producerID),
		f.Duration >= 0 && now.UnixMilli()-t.startedMs <= f.Duration.Milliseconds():
		return false
	}
	return true
}
