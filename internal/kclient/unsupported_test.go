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

func TestFetchWithoutTopicIDUsesNames(t *testing.T) {
	t.Parallel()
	var sent kmsg.Request
	to := respondWith(kmsg.NewPtrFetchResponse(), &sent)
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "a", TopicID: [16]byte{1}}}
	_, err := Send(t.Context(), to, req)
	require.NoError(t, err)
	require.Greater(t, sent.MaxVersion(), int16(12))

	req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: "b"})
	_, err = Send(t.Context(), to, req)
	require.NoError(t, err)
	require.Equal(t, int16(12), sent.MaxVersion())
	require.True(t, isIdempotent(sent))
}

func TestDescribeUsersSendsNoNullList(t *testing.T) {
	t.Parallel()
	var sent kmsg.Request
	denial := &kmsg.DescribeUserSCRAMCredentialsResponse{
		ErrorCode:    kerr.ClusterAuthorizationFailed.Code,
		ErrorMessage: new("Request Request(processor=0, connectionId=1) is not authorized."),
	}
	_, err := DescribeUsers(t.Context(), respondWith(denial, &sent))
	require.EqualError(t, err, kerr.ClusterAuthorizationFailed.Error())
	require.NotNil(t, sent.(*kmsg.DescribeUserSCRAMCredentialsRequest).Users)
}

func TestLogDirsErrorFindsDenialWithoutErrorCode(t *testing.T) {
	t.Parallel()
	resp := &kmsg.DescribeLogDirsResponse{Version: 2}
	require.ErrorIs(t, LogDirsError(resp), kerr.ClusterAuthorizationFailed)
	resp.Dirs = []kmsg.DescribeLogDirsResponseDir{{Dir: "/data"}}
	require.NoError(t, LogDirsError(resp))
}
