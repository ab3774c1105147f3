package txncoord

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/protocol"
)

// __transaction_state uses Kafka's record format. The key is an int16 0 and the transactional ID;
// the value is an int16 version and the transaction. Value version 1, which has tagged fields, is
// written from transaction.version 1 on.

// minTransactionValueBytes is the minimum encoded size of a record value in any version.
const minTransactionValueBytes = 2 + 8 + 2 + 4 + 1 + 1 + 8 + 8

func transactionKey(id string) []byte {
	k := kmsg.TxnMetadataKey{TransactionalID: id}
	return k.AppendTo(make([]byte, 0, 4+len(id)))
}

// toRecord encodes t as a log record. level is the finalized transaction.version.
func (t *transaction) toRecord(level int16) coordinator.Record {
	v := kmsg.NewTxnMetadataValue()
	v.Version = min(level, 1)
	v.ProducerID = t.producerID
	v.ProducerEpoch = t.epoch
	v.TimeoutMillis = t.timeoutMs
	v.State = kmsg.TransactionState(t.state)
	v.LastUpdateTimestamp = t.updatedMs
	v.StartTimestamp = t.startedMs
	v.PreviousProducerID = t.previousProducerID
	v.NextProducerID = t.nextProducerID
	v.ClientTransactionVersion = t.version
	if t.state != Empty {
		v.Topics = []kmsg.TxnMetadataValueTopic{}
		for _, p := range t.partitions {
			if n := len(v.Topics); n == 0 || v.Topics[n-1].Topic != p.Topic {
				v.Topics = append(v.Topics, kmsg.TxnMetadataValueTopic{Topic: p.Topic})
			}
			last := &v.Topics[len(v.Topics)-1]
			last.Partitions = append(last.Partitions, p.Partition)
		}
	}
	return coordinator.Record{Key: transactionKey(t.id), Value: v.AppendTo(nil)}
}

func comparePartitions(a, b TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func (t *transaction) hasPartition(p TopicPartition) bool {
	_, found := slices.BinarySearchFunc(t.partitions, p, comparePartitions)
	return found
}

// mergePartitions returns the sorted union of t's partitions and others. It does not modify t.
func (t *transaction) mergePartitions(others []TopicPartition) []TopicPartition {
	added := slices.DeleteFunc(slices.Clone(others), t.hasPartition)
	if len(added) == 0 {
		return t.partitions
	}
	all := slices.Concat(t.partitions, added)
	slices.SortFunc(all, comparePartitions) // Cheap, because the slice is nearly sorted.
	return slices.Compact(all)
}

func parseTransactionKey(key []byte) (id string, err error) {
	var k kmsg.TxnMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return "", fmt.Errorf("%w: decoding transaction log key: %w", protocol.ErrMalformedRecord, err)
	}
	if k.Version != 0 {
		return "", fmt.Errorf("%w: unknown transaction log key type %d, expected 0",
			protocol.ErrMalformedRecord, k.Version)
	}
	return k.TransactionalID, nil
}

func parseTransaction(id string, value []byte) (*transaction, error) {
	if len(value) < minTransactionValueBytes {
		return nil, fmt.Errorf("%w: transaction log value has %d bytes, expected at least %d",
			protocol.ErrMalformedRecord, len(value), minTransactionValueBytes)
	}
	version := int16(binary.BigEndian.Uint16(value))
	if version < 0 || version > 1 {
		return nil, fmt.Errorf("%w: unsupported transaction log value version %d, expected 0 or 1",
			protocol.ErrMalformedRecord, version)
	}
	if version == 1 {
		if err := checkValueBounds(value); err != nil {
			return nil, err
		}
	}
	v := kmsg.NewTxnMetadataValue()
	if err := v.ReadFrom(value); err != nil {
		return nil, fmt.Errorf("%w: decoding transaction log value version %d: %w",
			protocol.ErrMalformedRecord, version, err)
	}
	if v.State < 0 || State(v.State) >= Dead {
		return nil, fmt.Errorf("%w: invalid transaction state %d", protocol.ErrMalformedRecord, v.State)
	}
	t := &transaction{
		id: id, producerID: v.ProducerID, previousProducerID: v.PreviousProducerID, nextProducerID: v.NextProducerID,
		epoch: v.ProducerEpoch, lastEpoch: noEpoch, timeoutMs: v.TimeoutMillis, state: State(v.State),
		updatedMs: v.LastUpdateTimestamp, startedMs: v.StartTimestamp, version: v.ClientTransactionVersion,
	}
	for i := range v.Topics {
		for _, p := range v.Topics[i].Partitions {
			t.partitions = append(t.partitions, TopicPartition{v.Topics[i].Topic, p})
		}
	}
	slices.SortFunc(t.partitions, comparePartitions) // Apache Kafka writes the partitions unsorted.
	t.partitions = slices.Compact(t.partitions)
	return t, nil
}

// checkValueBounds validates the lengths in a version 1 value, because kmsg does not bound array
// and tag counts by the remaining bytes.
func checkValueBounds(value []byte) error {
	r := protocol.NewFieldReader(value)
	// Skip the version, producer ID, epoch, timeout and status.
	_, _, _, _, _ = r.Int16(), r.Int64(), r.Int16(), r.Int32(), r.Int8()
	topics, _ := r.CompactCount(1, true)
	for range topics {
		r.SkipCompact()
		partitions, _ := r.CompactCount(4, true)
		for range partitions {
			r.Int32()
		}
		r.SkipTags()
	}
	_, _ = r.Int64(), r.Int64() // Skip the last update and start timestamps.
	r.SkipTags()
	return r.Err()
}
