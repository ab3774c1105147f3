package sim

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
)

// replaceRandomReader makes scenarios independent of what production code reads from crypto/rand.
//
//nolint:gochecknoglobals // crypto/rand.Reader is process-wide
var replaceRandomReader = sync.OnceFunc(func() { cryptorand.Reader = &orderedReader{Reader: cryptorand.Reader} })

// orderedReader replaces the two kinds of random values that influence a scenario:
//
//   - A single byte is raft's election jitter, and is zero. controllerNode.tick adds seeded jitter instead.
//   - An ID of 16 bytes is greater than every earlier one. The names of deleted and stray logs contain such an ID,
//     and a power failure draws its random numbers in the order of the file names.
//
// Concurrent scenarios share the counter, so a scenario may depend on the order of its IDs but not on their values.
type orderedReader struct {
	io.Reader
	lastID atomic.Uint64
}

func (r *orderedReader) Read(b []byte) (int, error) {
	const idSize = 16
	switch len(b) {
	case 1:
		b[0] = 0
	case idSize:
		binary.BigEndian.PutUint64(b, 1) // Kafka reserves IDs whose first half is zero.
		binary.BigEndian.PutUint64(b[idSize/2:], r.lastID.Add(1))
	default:
		return r.Reader.Read(b)
	}
	return len(b), nil
}
