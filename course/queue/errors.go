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
var (
	ErrUnknownServerError       = newError(-1, "UNKNOWN_SERVER_ERROR")
	ErrOffsetOutOfRange         = newError(1, "OFFSET_OUT_OF_RANGE")
	ErrCorruptMessage           = newError(2, "CORRUPT_MESSAGE")
	ErrUnknownTopicOrPartition  = newError(3, "UNKNOWN_TOPIC_OR_PARTITION")
	ErrLeaderNotAvailable       = newError(5, "LEADER_NOT_AVAILABLE")
	ErrNotLeader                = newError(6, "NOT_LEADER_OR_FOLLOWER")
	ErrRequestTimedOut          = newError(7, "REQUEST_TIMED_OUT")
	ErrMessageTooLarge          = newError(10, "MESSAGE_TOO_LARGE")
	ErrCoordinatorNotAvailable  = newError(15, "COORDINATOR_NOT_AVAILABLE")
	ErrNotCoordinator           = newError(16, "NOT_COORDINATOR")
	ErrInvalidTopic             = newError(17, "INVALID_TOPIC_EXCEPTION")
	ErrNotEnoughReplicas        = newError(19, "NOT_ENOUGH_REPLICAS")
	ErrIllegalGeneration        = newError(22, "ILLEGAL_GENERATION")
	ErrInconsistentProtocol     = newError(23, "INCONSISTENT_GROUP_PROTOCOL")
	ErrUnknownMemberID          = newError(25, "UNKNOWN_MEMBER_ID")
	ErrRebalanceInProgress      = newError(27, "REBALANCE_IN_PROGRESS")
	ErrUnsupportedVersion       = newError(35, "UNSUPPORTED_VERSION")
	ErrTopicAlreadyExists       = newError(36, "TOPIC_ALREADY_EXISTS")
	ErrInvalidPartitions        = newError(37, "INVALID_PARTITIONS")
	ErrInvalidReplicationFactor = newError(38, "INVALID_REPLICATION_FACTOR")
	ErrNotController            = newError(41, "NOT_CONTROLLER")
	ErrInvalidRequest           = newError(42, "INVALID_REQUEST")
	ErrFencedLeaderEpoch        = newError(74, "FENCED_LEADER_EPOCH")
	ErrUnsupportedCompression   = newError(76, "UNSUPPORTED_COMPRESSION_TYPE")
	ErrStaleBrokerEpoch         = newError(77, "STALE_BROKER_EPOCH")
	ErrInvalidRecord            = newError(87, "INVALID_RECORD")
	ErrInvalidUpdateVersion     = newError(95, "INVALID_UPDATE_VERSION")
)

var errorNames = map[Error]string{}

func newError(code Error, name string) Error {
	errorNames[code] = name
	return code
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
