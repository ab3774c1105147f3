package protocol

import (
	"crypto/rand"
	"encoding/base64"
)

// NewUUID returns a random version 4 UUID, which cannot collide with Kafka's reserved UUIDs. Its
// base64 form never starts with "-", which command-line tools would parse as an option.
func NewUUID() (id [16]byte) {
	for {
		_, _ = rand.Read(id[:])   // crypto/rand.Read never fails.
		id[6] = id[6]&0x0f | 0x40 // Version 4.
		id[8] = id[8]&0x3f | 0x80 // The variant of RFC 9562.
		if base64.RawURLEncoding.EncodeToString(id[:1])[0] != '-' {
			return id
		}
	}
}
