package protocol

import (
	"encoding/base64"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewUUIDIsVersion4WithoutLeadingDash(t *testing.T) {
	seen := map[[16]byte]bool{}
	for range 2000 { // One in 64 unfiltered UUIDs starts with "-".
		id := NewUUID()
		require.False(t, seen[id])
		seen[id] = true
		require.Equal(t, byte(4), id[6]>>4)
		require.Equal(t, byte(2), id[8]>>6)
		require.NotEqual(t, byte('-'), base64.RawURLEncoding.EncodeToString(id[:])[0])
	}
}
