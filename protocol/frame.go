package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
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

// ParseFrameSize decodes a frame's size prefix and returns ErrFrameSize unless it is between 0 and
// limit. ParseHeader rejects empty frames. Callers must grow their buffer as data arrives instead
// of allocating the declared size.
func ParseFrameSize(b [4]byte, limit int32) (int32, error) {
	n := int32(binary.BigEndian.Uint32(b[:]))
	if n < 0 || n > limit {
		return 0, fmt.Errorf("%w: %d is negative or exceeds the limit %d", ErrFrameSize, n, limit)
	}
	return n, nil
}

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
