package handlers

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// Errors that originate in the request handlers.
var (
	ErrInternalTopic       = errors.New("operation is not allowed on an internal topic")
	ErrUnknownTopicID      = errors.New("unknown topic ID")
	ErrInconsistentTopicID = errors.New("topic ID does not match the log's topic ID")
	ErrUnknownTopic        = errors.New("unknown topic or partition")
	ErrTopicAuthorization  = errors.New("topic authorization failed")
	ErrInvalidAcks         = errors.New("acks must be -1, 0 or 1")
	// ErrTransactionalIDAuthorization means that transactional records have a missing or
	// unauthorized transactional ID.
	ErrTransactionalIDAuthorization = errors.New("transactional id is not authorized")
	ErrDuplicatePartition           = errors.New("duplicate partition in request")
)

var errMetadataStalled = errors.New("metadata is stale because the metadata directory is stalled")

// errorTable is the single mapping from Go errors to Kafka error codes. The first errors.Is match
// wins. A test requires an entry for every exported Err variable.
var errorTable = []struct {
	err  error
	code *kerr.Error
}{
	{logstore.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},
	{logstore.ErrStorage, kerr.KafkaStorageError},
	{logstore.ErrDiskFull, kerr.KafkaStorageError},
	{logstore.ErrNoRepairSpace, kerr.KafkaStorageError},
	{logstore.ErrNeedsNewLog, kerr.KafkaStorageError},
	{logstore.ErrUnusableName, kerr.KafkaStorageError},
	{logstore.ErrCorruptRecords, kerr.KafkaStorageError},
	{logstore.ErrCorruptFile, kerr.KafkaStorageError},
	{logstore.ErrRecordListTooBig, kerr.RecordListTooLarge},
	{logstore.ErrOutOfOrderSeq, kerr.OutOfOrderSequenceNumber},
	{logstore.ErrProducerEpoch, kerr.InvalidProducerEpoch},
	{logstore.ErrTxnState, kerr.InvalidTxnState},
	// Kafka has no such limit. Every client retries this code and knows that nothing was appended.
	{logstore.ErrProducerLimit, kerr.NotEnoughReplicas},
	{logstore.ErrLookupLimit, kerr.OffsetNotAvailable},
	{logstore.ErrCoordinatorEpoch, kerr.TransactionCoordinatorFenced},

	{replication.ErrUnknownPartition, kerr.UnknownTopicOrPartition},
	{replication.ErrNotLeader, kerr.NotLeaderForPartition},
	{replication.ErrFencedLeaderEpoch, kerr.FencedLeaderEpoch},
	{replication.ErrUnknownLeaderEpoch, kerr.UnknownLeaderEpoch},
	{replication.ErrNotEnoughReplicas, kerr.NotEnoughReplicas},
	{replication.ErrNotEnoughReplicasAfterAppend, kerr.NotEnoughReplicasAfterAppend},
	{replication.ErrPolicyViolation, kerr.PolicyViolation},
	{replication.ErrReadOnly, kerr.PolicyViolation},
	{replication.ErrRestoring, kerr.NotEnoughReplicas}, // See ErrProducerLimit.
	{replication.ErrOffsetNotAvailable, kerr.OffsetNotAvailable},
	{replication.ErrUnsupportedTimestamp, kerr.UnsupportedVersion},

	{protocol.ErrInvalidRecord, kerr.InvalidRecord},
	{protocol.ErrRecordSize, kerr.InvalidRecord},
	{protocol.ErrInvalidTimestamp, kerr.InvalidTimestamp},
	{protocol.ErrTooLarge, kerr.MessageTooLarge},
	{protocol.ErrUnsupportedCodec, kerr.UnsupportedCompressionType},
	{protocol.ErrUnknownCodec, kerr.UnknownServerError},
	{protocol.ErrUndecodable, kerr.UnknownServerError},
	{protocol.ErrShortBatch, kerr.CorruptMessage},
	{protocol.ErrCorrupt, kerr.CorruptMessage},

	{ErrInternalTopic, kerr.InvalidTopicException},
	{ErrUnknownTopicID, kerr.UnknownTopicID},
	{ErrInconsistentTopicID, kerr.InconsistentTopicID},
	{ErrUnknownTopic, kerr.UnknownTopicOrPartition},
	{ErrTopicAuthorization, kerr.TopicAuthorizationFailed},
	{ErrInvalidAcks, kerr.InvalidRequiredAcks},
	{ErrTransactionalIDAuthorization, kerr.TransactionalIDAuthorizationFailed},
	{ErrDuplicatePartition, kerr.InvalidRequest},
	{errRegistryUnavailable, kerr.NotEnoughReplicas}, // See ErrProducerLimit.

	{context.DeadlineExceeded, kerr.RequestTimedOut},
	// The connection or broker is closing; the operation may still take effect.
	{context.Canceled, kerr.RequestTimedOut},
}

// legacyErrorCodes substitutes error codes that clients before a given API version do not
// understand.
var legacyErrorCodes = []struct {
	key    kmsg.Key
	before int16
	code   *kerr.Error
	old    *kerr.Error
}{
	{kmsg.Produce, 4, kerr.KafkaStorageError, kerr.NotLeaderForPartition},
	{kmsg.Fetch, 6, kerr.KafkaStorageError, kerr.NotLeaderForPartition},
	{kmsg.ListOffsets, 5, kerr.OffsetNotAvailable, kerr.LeaderNotAvailable},
}

// errorCodeFor returns the Kafka error code for err in the given API version. An unmapped error
// indicates a bug: it is logged and becomes UNKNOWN_SERVER_ERROR.
func (h *Handlers) errorCodeFor(err error, key kmsg.Key, version int16) int16 {
	if err == nil {
		return 0
	}

	for i := range errorTable {
		if !errors.Is(err, errorTable[i].err) {
			continue
		}
		code := errorTable[i].code
		for _, f := range legacyErrorCodes {
			if f.key == key && version < f.before && f.code == code {
				return f.old.Code
			}
		}
		return code.Code
	}

	var known *kerr.Error
	if errors.As(err, &known) {
		return known.Code
	}

	h.Logger.Error("request failed with an error that has no Kafka error code", "api", key.Name(), "error", err)
	return kerr.UnknownServerError.Code
}
