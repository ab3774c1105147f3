package replication

import "errors"

// Errors that the request handlers map to Kafka error codes.
var (
	ErrUnknownPartition             = errors.New("unknown partition")
	ErrNotLeader                    = errors.New("not the leader of the partition")
	ErrFencedLeaderEpoch            = errors.New("leader epoch is older than the current leader epoch")
	ErrUnknownLeaderEpoch           = errors.New("leader epoch is newer than the current leader epoch")
	ErrNotEnoughReplicas            = errors.New("fewer in-sync replicas than min.insync.replicas")
	ErrNotEnoughReplicasAfterAppend = errors.New("fewer in-sync replicas than min.insync.replicas after the append")
	ErrPolicyViolation              = errors.New("records of a compacted topic cannot be deleted")
	// ErrReadOnly means that the topic's mirror state rejects writes.
	ErrReadOnly = errors.New("topic is read-only")
	// ErrRestoring means that the topic accepts records only once its restore is complete.
	ErrRestoring = errors.New("topic is being restored; retry when that is complete, or see `minikafka topic show`")
	// ErrOffsetNotAvailable means that a new leader's high watermark has not yet reached the start
	// offset of its leader epoch.
	ErrOffsetNotAvailable = errors.New("high watermark is below the leader epoch start offset")
	// ErrUnsupportedTimestamp is returned for an unknown negative ListOffsets timestamp.
	ErrUnsupportedTimestamp = errors.New("unsupported ListOffsets timestamp")
)
