package protocol

import (
	"errors"
	"math"
)

// ErrFrameSize indicates a negative or oversized frame size. The caller must close the connection.
var ErrFrameSize = errors.New("invalid frame size")

// Frame size limits in bytes. A declared size is untrusted: allocate only for data that has
// arrived.
const (
	maxProduceFrameBytes = 100 << 20 // maxProduceFrameBytes is the default socket.request.max.bytes.
	maxLargeFrameBytes   = 8 << 20
	maxSmallFrameBytes   = 1 << 20
	produceOverheadBytes = 1 << 20 // Request overhead allowed on top of one maximum-size batch.
)

// MaxFrameBytes returns the request size limit for an API key. Callers must also apply
// socket.request.max.bytes.
//
// A Produce request can carry up to messageMaxBytes (message.max.bytes) per partition, so it gets
// Kafka's default request limit, or more if a single batch needs it. Unknown APIs and APIs without
// array or bytes fields get the smallest limit.
func MaxFrameBytes(key int16, messageMaxBytes int32) int32 {
	api := lookupAPI(key)
	switch {
	case key == 0:
		return int32(min(max(maxProduceFrameBytes, int64(messageMaxBytes)+produceOverheadBytes), math.MaxInt32))
	case api != nil && api.large:
		return maxLargeFrameBytes
	}
	return maxSmallFrameBytes
}
