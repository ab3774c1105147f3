package network

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/security"
	"minikafka/protocol"
)

// SCRAM authentication is mutual. An impostor that takes over a node's address and accepts any
// client must be rejected.
func TestDialerRejectsSCRAMServerWithoutSignature(t *testing.T) {
	node, impostor := net.Pipe()
	defer func() { _ = node.Close() }()
	go func() {
		defer func() { _ = impostor.Close() }()
		for {
			size := make([]byte, 4)
			if _, err := io.ReadFull(impostor, size); err != nil {
				return
			}
			frame := make([]byte, binary.BigEndian.Uint32(size))
			if _, err := io.ReadFull(impostor, frame); err != nil {
				return
			}
			h, _, err := protocol.ParseHeader(frame)
			if err != nil {
				return
			}
			req := kmsg.RequestForKey(h.Key)
			req.SetVersion(h.Version)
			resp := req.ResponseKind().AppendTo(protocol.AppendResponseHeader(nil, h))
			if _, err := impostor.Write(
				append(binary.BigEndian.AppendUint32(nil, uint32(len(resp))), resp...),
			); err != nil {
				return
			}
		}
	}()
	p := secureDialer{
		server:    &Server{},
		mechanism: security.ScramSHA256,
		jaas:      security.JAASEntry{Options: map[string]string{"username": "node", "password": "x"}},
	}
	_, err := p.authenticate(t.Context(), node)
	require.ErrorContains(t, err, "did not prove")
}
