package network

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// As with Apache Kafka, a client that half-closes its connection still receives its responses.
func TestHalfClosedClientReceivesAllResponses(t *testing.T) {
	t.Parallel()
	for name, trailing := range map[string][]byte{
		"between requests": nil,
		"within a request": encodeRequest(0, metadataRequest())[:10],
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// Long enough to trigger the disconnect probe.
			h := startServer(t, delayedFetchHandler(50*time.Millisecond))
			nc := h.dial()
			const n = 20
			var all []byte
			for i := range int32(n) {
				all = append(all, encodeRequest(i, fetchRequest())...)
			}
			_, err := nc.Write(append(all, trailing...))
			require.NoError(t, err)
			require.NoError(t, nc.(*net.TCPConn).CloseWrite())
			for i := range int32(n) {
				id, _ := readResponse(t, nc)
				require.Equal(t, i, id)
			}
			_, err = nc.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		})
	}
}

// The probe byte is part of the response, so a half-closed client stays connected after receiving
// it.
func TestHalfClosedConnectionStaysOpenWhileResponseIsPending(t *testing.T) {
	h := startServer(t, delayedFetchHandler(time.Hour))
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, fetchRequest()))
	require.NoError(t, err)
	require.NoError(t, nc.(*net.TCPConn).CloseWrite())
	require.NoError(t, nc.SetReadDeadline(time.Now().Add(300*time.Millisecond)))
	_, err = io.Copy(io.Discard, nc)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.EqualValues(t, 1, h.group.counts.Connections.Load())
}
