package logstore

import (
	"io/fs"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/producers"
)

// This file exports the names of the internal packages that other components use.

// TopicPartition identifies a partition by its Topic name and Partition index.
type TopicPartition = layout.TopicPartition

// UUID is a topic ID or directory ID.
type UUID = layout.UUID

// WriteAtomic replaces a file atomically, by way of <path>.tmp. The new content is durable on success.
func WriteAtomic(fsys vfs.FS, path string, data []byte) error {
	return layout.WriteAtomic(fsys, path, data)
}

// ReplaceFile is like WriteAtomic, but leaves the sync of the directory to the caller.
func ReplaceFile(fsys vfs.FS, path string, data []byte) error {
	return layout.ReplaceFile(fsys, path, data)
}

// MakeDirDurably durably creates a directory unless it exists. It must precede the creation of the
// directory's first file, and syncs nothing afterwards.
func MakeDirDurably(fsys vfs.FS, dir string, perm fs.FileMode) error {
	return layout.MakeDirDurably(fsys, dir, perm)
}

// Types of package producers, which documents their fields.
type (
	// Origin identifies the source of an append (Kafka's AppendOrigin).
	Origin = producers.Origin
	// AppendOptions specifies the origin of an append and how its producer state is validated.
	AppendOptions = producers.AppendOptions
	// TxnVerification records that the coordinator confirmed the partition as part of a transaction.
	TxnVerification = producers.TxnVerification
	// ActiveProducer is one producer's state (DescribeProducers).
	ActiveProducer = producers.ActiveProducer
	// InspectedProducer is an entry of a producer snapshot.
	InspectedProducer = producers.SnapshotEntry
	// Follower describes a broker that replicates partitions from this node.
	Follower = producers.Follower
	// ProducerMemoryStatus describes the limit on producer state (Options.ProducerMemory).
	ProducerMemoryStatus = producers.LimitStatus
)

// Append origins. Package producers describes how each is validated.
const (
	OriginClient      = producers.OriginClient
	OriginCoordinator = producers.OriginCoordinator
	OriginReplication = producers.OriginReplication
	OriginRaft        = producers.OriginRaft
)

// Errors with which the producer state rejects an append. Callers map them to Kafka error codes.
var (
	ErrOutOfOrderSeq    = producers.ErrOutOfOrderSeq
	ErrProducerEpoch    = producers.ErrProducerEpoch
	ErrCoordinatorEpoch = producers.ErrCoordinatorEpoch
	ErrTxnState         = producers.ErrTxnState
	ErrProducerLimit    = producers.ErrProducerLimit
)
