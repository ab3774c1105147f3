package api

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/testutil/testclient"
)

func TestCreatedTopicAppearsInNextMetadataResponse(t *testing.T) {
	t.Parallel()
	c := testclient.New(t, starter().Start(t).Addr)
	for _, name := range []string{"a", "b", "c"} {
		testclient.CreateTopic(t, c, name, 3)
		require.Equal(t, 3, testclient.PartitionCounts(t, c)[name])
	}
}

func TestMetadataResponseIncludesAutoCreatedTopic(t *testing.T) {
	t.Parallel()
	c := testclient.New(t, starter().Start(t, "num.partitions=4").Addr)
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	topic := kmsg.NewMetadataRequestTopic()
	topic.Topic = kmsg.StringPtr("fresh")
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode)
	require.Len(t, resp.Topics[0].Partitions, 4)
}

// Programs verify a deletion with a Metadata request that allows auto-creation. As in Apache Kafka,
// the first response reports the topic as unknown and the second has the recreated topic.
func TestDeletedTopicIsReportedUnknownBeforeAutoCreation(t *testing.T) {
	t.Parallel()
	c := testclient.New(t, starter().Start(t).Addr)
	sendRequest := func() int16 {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = true
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = kmsg.StringPtr("gone")
		req.Topics = append(req.Topics, topic)
		resp, err := req.RequestWith(t.Context(), c)
		require.NoError(t, err)
		return resp.Topics[0].ErrorCode
	}
	for range 3 {
		testclient.CreateTopic(t, c, "gone", 1)
		require.Zero(t, sendRequest())
		for range 2 {
			testclient.DeleteTopic(t, c, "gone")
			require.Equal(t, kerr.UnknownTopicOrPartition.Code, sendRequest())
			require.Zero(t, sendRequest())
		}
		testclient.DeleteTopic(t, c, "gone")
	}
}

// It must stay possible to revert a dynamic limit. Kafka's tools need at least two connections for
// that.
func TestDynamicLimitsCannotLockOutAdminClients(t *testing.T) {
	t.Parallel()
	addr := starter().Start(t).Addr
	set := func(name, value string) {
		c := testclient.New(t, addr)
		defer c.Close()
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType = kmsg.ConfigResourceTypeBroker
		for _, kv := range [][2]string{{"max.connections.per.ip.overrides", "192.0.2.1:1"}, {name, value}} {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: kv[0], Value: &kv[1]})
		}
		req.Resources = append(req.Resources, r)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		resp, err := req.RequestWith(ctx, c)
		require.NoError(t, err)
		require.Zero(t, resp.Resources[0].ErrorCode)
	}
	for _, name := range []string{
		"max.connections", "max.connections.per.ip", "max.connection.creation.rate", "message.max.bytes",
	} {
		set(name, "0")
		set(name, "1000000")
	}
}

func TestPerIPLimitAndConnectionRateAreEnforced(t *testing.T) {
	t.Parallel()
	dial := func(addr string) net.Conn {
		nc, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = nc.Close() })
		// ApiVersions v0.
		_, err = nc.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff})
		require.NoError(t, err)
		require.NoError(t, nc.SetReadDeadline(time.Now().Add(20*time.Second)))
		return nc
	}
	response := make([]byte, 4)
	limited := starter().Start(t, "max.connections.per.ip.overrides=127.0.0.1:1").Addr
	_, err := io.ReadFull(dial(limited), response)
	require.NoError(t, err)
	_, err = io.ReadFull(dial(limited), response)
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)

	slow, startedAt := starter().Start(t, "max.connection.creation.rate=1", "quota.window.num=2").Addr, time.Now()
	for range 4 {
		_, err = io.ReadFull(dial(slow), response)
		require.NoError(t, err)
	}
	require.Greater(t, time.Since(startedAt), time.Second)
}

func TestTopicsAndClusterIDSurviveRestart(t *testing.T) {
	t.Parallel()
	b := starter().Start(t)
	testclient.CreateTopic(t, testclient.New(t, b.Addr), "kept", 2)
	require.NoError(t, b.Stop(context.Background()))
	restarted := starter().StartIn(t, b.Dir)
	require.Equal(t, map[string]int{"kept": 2}, testclient.PartitionCounts(t, testclient.New(t, restarted.Addr)))
	require.Equal(t, b.ClusterID(), restarted.ClusterID())
}

func TestStartFailsIfLogDirIsLocked(t *testing.T) {
	t.Parallel()
	b := starter().Start(t)
	testclient.CreateTopic(t, testclient.New(t, b.Addr), "mine", 1)
	_, err := startInDir(t, b.Dir, "PLAINTEXT://127.0.0.1:0", nil)
	require.ErrorContains(t, err, "lock")
	require.Equal(t, map[string]int{"mine": 1}, testclient.PartitionCounts(t, testclient.New(t, b.Addr)))
}

func startInDir(t *testing.T, dir, listeners string, out *bytes.Buffer) (*broker.Broker, error) {
	t.Helper()
	values, _, err := config.Load(config.Sources{
		Defaults:  config.DevDefaults(dir),
		Overrides: []string{"listeners=" + listeners},
	})
	require.NoError(t, err)
	o := broker.Options{Config: values}
	if out != nil {
		o.Announce = out
	}
	b, err := broker.New(o)
	require.NoError(t, err)
	if err := b.Start(t.Context()); err != nil {
		return nil, err
	}
	t.Cleanup(func() { require.NoError(t, b.Stop(context.Background())) })
	return b, nil
}

func TestPortConflictFailsStartBeforeWritingToDisk(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	dir := t.TempDir()
	_, err = startInDir(t, dir, "PLAINTEXT://"+ln.Addr().String(), nil)
	require.ErrorContains(t, err, "listener PLAINTEXT")
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, entries)
}

func TestEachListenerAdvertisesItsOwnEndpoint(t *testing.T) {
	t.Parallel()
	b, err := startInDir(t, t.TempDir(), "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", nil)
	require.ErrorContains(t, err, "TLS requires a certificate", "an SSL listener without a keystore must fail startup")
	require.Nil(t, b)

	two := starter().Start(t, "listeners=ONE://127.0.0.1:0,TWO://127.0.0.1:0",
		"advertised.listeners=ONE://127.0.0.1:0,TWO://localhost:0",
		"listener.security.protocol.map=ONE:PLAINTEXT,TWO:PLAINTEXT", "inter.broker.listener.name=ONE")
	for _, e := range two.Endpoints() {
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), testclient.New(t, e.Address()))
		require.NoError(t, err)
		require.Len(t, resp.Brokers, 1)
		require.Equal(t, e.Host, resp.Brokers[0].Host)
		require.EqualValues(t, e.Port, resp.Brokers[0].Port)
	}
}

//nolint:lll // multi-line string literal
func TestKafkaStartupLinesArePrintedOnce(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	_, err := startInDir(t, t.TempDir(), "PLAINTEXT://127.0.0.1:0", &out)
	require.NoError(t, err)
	require.Equal(t, `[BrokerLifecycleManager id=1] The broker has been unfenced. Transitioning from RECOVERY to RUNNING. (kafka.server.BrokerLifecycleManager)
[KafkaRaftServer nodeId=1] Kafka Server started (kafka.server.KafkaRaftServer)
[KafkaServer id=1] started (kafka.server.KafkaServer)
`, out.String())
}

func TestDynamicConfigAppliesImmediately(t *testing.T) {
	t.Parallel()
	b := starter().Start(t)
	c := testclient.New(t, b.Addr)
	testclient.CreateTopic(t, c, "t", 1)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = kmsg.ConfigResourceTypeBroker
	v := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	v.Name, v.Value = "max.connections.per.ip", kmsg.StringPtr("1")
	r.Configs = append(r.Configs, v)
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Resources[0].ErrorCode)
	var nc net.Conn
	for range 16 { // The minimum dynamic limit is 16, and the client already has one connection.
		next, err := net.Dial("tcp", b.Addr)
		require.NoError(t, err)
		defer func() { _ = next.Close() }()
		nc = next
	}
	require.NoError(t, nc.SetDeadline(time.Now().Add(5*time.Second)))
	_, err = nc.Read(make([]byte, 1))
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
}
