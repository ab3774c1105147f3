package protocol

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// layered stands for TLS and the like, and gives the request up once it is written.
type layered struct {
	net.Conn
	giveUp func()
}

func (l layered) NetConn() net.Conn { return l.Conn }

func (l layered) Write(b []byte) (int, error) {
	defer l.giveUp()
	return l.Conn.Write(b)
}

// A peer that does not read stands for a broken network: the end of the request is still in this machine's kernel.
func TestARequestThatWasGivenUpDoesNotArriveLater(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	ctx, giveUp := context.WithTimeout(t.Context(), time.Second)
	defer giveUp()
	client := Client{Address: listener.Addr().String(), Dial: func(_ context.Context, network, address string) (net.Conn, error) {
		nc, err := net.Dial(network, address)
		return layered{layered{nc, giveUp}, giveUp}, err
	}}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.Topics = 7, []kmsg.CreateTopicsRequestTopic{{Topic: strings.Repeat("t", 1<<20)}}
	_, err = client.Do(ctx, req)
	require.Error(t, err)

	theirs, err := listener.Accept()
	require.NoError(t, err)
	defer func() { _ = theirs.Close() }()
	arrived, err := io.Copy(io.Discard, theirs)
	require.Error(t, err, "a reset")
	require.Less(t, arrived, int64(1<<20))
}
