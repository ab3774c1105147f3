package kclient

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
)

// serveOnlyProduce responds to each request as to ApiVersions, for a broker that has no other API than Produce.
func serveOnlyProduce(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	for size := uint32(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
		request := make([]byte, size)
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.Version = int16(binary.BigEndian.Uint16(request[2:]))
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: kmsg.Produce.Int16(), MaxVersion: 9}}
		frame := resp.AppendTo(append(make([]byte, 4), request[4:8]...)) // The size and the correlation ID.
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		_, _ = conn.Write(frame) // The next read fails too.
	}
}

func TestIsUnsupportedFollowsAPIVersions(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serveOnlyProduce(conn)
		}
	}()
	client, err := kgo.NewClient(kgo.SeedBrokers(listener.Addr().String()), kgo.DisableClientMetrics())
	require.NoError(t, err)
	defer client.Close()
	seed := client.SeedBrokers()[0]

	_, err = seed.Request(t.Context(), kmsg.NewPtrDescribeQuorumRequest())
	require.True(t, IsUnsupported(err), err)
	require.True(t, Policy{}.IsPermanent(err))
	_, err = Send(t.Context(), seed, kmsg.NewPtrDescribeQuorumRequest())
	require.EqualError(t, err, "the cluster does not support DescribeQuorum")
	require.True(t, IsUnsupported(err))

	_, ok, err := CallExtension(t.Context(), seed, privatetag.ExemptsAdding, privatetag.Empty{})
	require.NoError(t, err)
	require.False(t, ok)
	for _, other := range []error{nil, io.EOF, context.DeadlineExceeded, kerr.ClusterAuthorizationFailed} {
		require.False(t, IsUnsupported(other), other)
	}
}
