package network

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
	"minikafka/security"
)

// By SCRAM both sides prove that they know the password. Who takes a node's address, and welcomes whoever comes, must not be believed.
func TestANodeLeavesWhoOnlySaysThatItIsWelcome(t *testing.T) {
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
			answer := req.ResponseKind().AppendTo(protocol.AppendResponseHeader(nil, h))
			if _, err := impostor.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...)); err != nil {
				return
			}
		}
	}()
	p := peer{server: &Server{}, mechanism: security.ScramSHA256, login: security.Login{Options: map[string]string{"username": "node", "password": "x"}}}
	_, err := p.logIn(t.Context(), node)
	require.ErrorContains(t, err, "has not proven")
}
