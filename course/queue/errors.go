package queue

import (
	"errors"
	"fmt"
)

// Error is a Kafka error code. The same value is a Go error in the broker and a number on the wire,
// so errors.Is also works on the client side.
//
// Error 就是 Kafka 的错误码：在 Broker 里是 Go 的 error，在网络上是一个整数，所以客户端也能用 errors.Is 判断。
type Error int16

// The error codes that the course uses.
//
// 本课程用到的错误码。
const (
	ErrUnknownServerError       Error = -1
	ErrOffsetOutOfRange         Error = 1
	ErrCorruptMessage           Error = 2
	ErrUnknownTopicOrPartition  Error = 3
	ErrLeaderNotAvailable       Error = 5
	ErrNotLeader                Error = 6
	ErrRequestTimedOut          Error = 7
	ErrMessageTooLarge          Error = 10
	ErrCoordinatorNotAvailable  Error = 15
	ErrNotCoordinator           Error = 16
	ErrInvalidTopic             Error = 17
	ErrNotEnoughReplicas        Error = 19
	ErrIllegalGeneration        Error = 22
	ErrInconsistentProtocol     Error = 23
	ErrUnknownMemberID          Error = 25
	ErrRebalanceInProgress      Error = 27
	ErrUnsupportedVersion       Error = 35
	ErrTopicAlreadyExists       Error = 36
	ErrInvalidPartitions        Error = 37
	ErrInvalidReplicationFactor Error = 38
	ErrNotController            Error = 41
	ErrInvalidRequest           Error = 42
	ErrFencedLeaderEpoch        Error = 74
	ErrUnsupportedCompression   Error = 76
	ErrStaleBrokerEpoch         Error = 77
	ErrInvalidRecord            Error = 87
	ErrInvalidUpdateVersion     Error = 95
)

var errorNames = map[Error]string{
	ErrUnknownServerError:       "UNKNOWN_SERVER_ERROR",
	ErrOffsetOutOfRange:         "OFFSET_OUT_OF_RANGE",
	ErrCorruptMessage:           "CORRUPT_MESSAGE",
	ErrUnknownTopicOrPartition:  "UNKNOWN_TOPIC_OR_PARTITION",
	ErrLeaderNotAvailable:       "LEADER_NOT_AVAILABLE",
	ErrNotLeader:                "NOT_LEADER_OR_FOLLOWER",
	ErrRequestTimedOut:          "REQUEST_TIMED_OUT",
	ErrMessageTooLarge:          "MESSAGE_TOO_LARGE",
	ErrCoordinatorNotAvailable:  "COORDINATOR_NOT_AVAILABLE",
	ErrNotCoordinator:           "NOT_COORDINATOR",
	ErrInvalidTopic:             "INVALID_TOPIC_EXCEPTION",
	ErrNotEnoughReplicas:        "NOT_ENOUGH_REPLICAS",
	ErrIllegalGeneration:        "ILLEGAL_GENERATION",
	ErrInconsistentProtocol:     "INCONSISTENT_GROUP_PROTOCOL",
	ErrUnknownMemberID:          "UNKNOWN_MEMBER_ID",
	ErrRebalanceInProgress:      "REBALANCE_IN_PROGRESS",
	ErrUnsupportedVersion:       "UNSUPPORTED_VERSION",
	ErrTopicAlreadyExists:       "TOPIC_ALREADY_EXISTS",
	ErrInvalidPartitions:        "INVALID_PARTITIONS",
	ErrInvalidReplicationFactor: "INVALID_REPLICATION_FACTOR",
	ErrNotController:            "NOT_CONTROLLER",
	ErrInvalidRequest:           "INVALID_REQUEST",
	ErrFencedLeaderEpoch:        "FENCED_LEADER_EPOCH",
	ErrUnsupportedCompression:   "UNSUPPORTED_COMPRESSION_TYPE",
	ErrStaleBrokerEpoch:         "STALE_BROKER_EPOCH",
	ErrInvalidRecord:            "INVALID_RECORD",
	ErrInvalidUpdateVersion:     "INVALID_UPDATE_VERSION",
}

func (e Error) Error() string { return fmt.Sprintf("%s (%d)", errorNames[e], int16(e)) }

// Code returns the error code to send for err, which is 0 for nil.
//
// Code 把 error 转成错误码，nil 对应 0。
func Code(err error) int16 {
	if err == nil {
		return 0
	}
	code := ErrUnknownServerError
	errors.As(err, &code)
	return int16(code)
}

// ErrorFor returns the error for a received error code, which is nil for 0.
//
// ErrorFor 把错误码转成 error，0 对应 nil。
func ErrorFor(code int16) error {
	if code == 0 {
		return nil
	}
	return Error(code)
}
