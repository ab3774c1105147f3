package broker_test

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
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/brokertest"
	"minikafka/config"
)

func client(t *testing.T, addr string) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.AllowAutoTopicCreation(), kgo.RetryTimeout(5*time.Second))
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func createTopic(t *testing.T, c *kgo.Client, name string, partitions int32) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 60_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, 1
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode)
}

func topicsOf(t *testing.T, c *kgo.Client) map[string]int {
	t.Helper()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c)
	require.NoError(t, err)
	found := map[string]int{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			require.Zero(t, p.ErrorCode)
			require.EqualValues(t, 1, p.Leader)
		}
		found[*topic.Topic] = len(topic.Partitions)
	}
	return found
}

func TestACreatedTopicIsThereInTheNextAnswer(t *testing.T) {
	c := client(t, brokertest.Start(t).Addr)
	for _, name := range []string{"a", "b", "c"} {
		createTopic(t, c, name, 3)
		require.Equal(t, 3, topicsOf(t, c)[name])
	}
}

func TestMetadataThatCreatesATopicAnswersWithIt(t *testing.T) {
	c := client(t, brokertest.Start(t, "num.partitions=4").Addr)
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

// Programs check a deletion by a Metadata request that may create the topic. As Apache Kafka's, its answer is that the
// topic is gone; the next one has the new topic.
func TestNameThatHasJustBeenDeletedIsUnknownOnce(t *testing.T) {
	c := client(t, brokertest.Start(t).Addr)
	ask := func() int16 {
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
		createTopic(t, c, "gone", 1)
		require.Zero(t, ask())
		for range 2 {
			deleteTopic(t, c, "gone")
			require.Equal(t, kerr.UnknownTopicOrPartition.Code, ask())
			require.Zero(t, ask())
		}
		deleteTopic(t, c, "gone")
	}
}

// A limit that anyone can set must leave a way to take it back. Kafka's tools have two connections or more.
func TestNoDynamicConfigurationLocksEverybodyOut(t *testing.T) {
	addr := brokertest.Start(t).Addr
	set := func(name, value string) {
		c := client(t, addr)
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
	for _, name := range []string{"max.connections", "max.connections.per.ip", "max.connection.creation.rate", "message.max.bytes"} {
		set(name, "0")
		set(name, "1000000")
	}
}

func TestNewConnectionsAreBoundedPerAddressAndSecond(t *testing.T) {
	dial := func(addr string) net.Conn {
		nc, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = nc.Close() })
		_, err = nc.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff}) // ApiVersions v0
		require.NoError(t, err)
		require.NoError(t, nc.SetReadDeadline(time.Now().Add(20*time.Second)))
		return nc
	}
	answer := make([]byte, 4)
	one := brokertest.Start(t, "max.connections.per.ip.overrides=127.0.0.1:1").Addr
	_, err := io.ReadFull(dial(one), answer)
	require.NoError(t, err)
	_, err = io.ReadFull(dial(one), answer)
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)

	slow, began := brokertest.Start(t, "max.connection.creation.rate=1", "quota.window.num=2").Addr, time.Now()
	for range 4 {
		_, err = io.ReadFull(dial(slow), answer)
		require.NoError(t, err)
	}
	require.Greater(t, time.Since(began), time.Second)
}

func TestTopicsAndClusterSurviveACleanStop(t *testing.T) {
	b := brokertest.Start(t)
	createTopic(t, client(t, b.Addr), "kept", 2)
	require.NoError(t, b.Stop(context.Background()))
	again := brokertest.StartIn(t, b.Dir)
	require.Equal(t, map[string]int{"kept": 2}, topicsOf(t, client(t, again.Addr)))
	require.Equal(t, b.ClusterID(), again.ClusterID())
}

func TestADirectoryInUseIsRefused(t *testing.T) {
	b := brokertest.Start(t)
	createTopic(t, client(t, b.Addr), "mine", 1)
	_, err := start(t, b.Dir, "PLAINTEXT://127.0.0.1:0", nil)
	require.ErrorContains(t, err, "lock")
	require.Equal(t, map[string]int{"mine": 1}, topicsOf(t, client(t, b.Addr)))
}

func start(t *testing.T, dir, listeners string, out *bytes.Buffer) (*broker.Broker, error) {
	t.Helper()
	values, _, err := config.Load(config.Sources{Defaults: config.Dev(dir), Overrides: []string{"listeners=" + listeners}})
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

func TestATakenPortIsAnErrorThatWritesNothing(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	dir := t.TempDir()
	_, err = start(t, dir, "PLAINTEXT://"+ln.Addr().String(), nil)
	require.ErrorContains(t, err, "listener PLAINTEXT")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestEveryListenerServesAndAnswersWithItsOwnEndpoint(t *testing.T) {
	b, err := start(t, t.TempDir(), "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", nil)
	require.ErrorContains(t, err, "TLS needs a certificate", "and no listener is left open")
	require.Nil(t, b)

	two := brokertest.Start(t, "listeners=ONE://127.0.0.1:0,TWO://127.0.0.1:0", "advertised.listeners=ONE://127.0.0.1:0,TWO://localhost:0",
		"listener.security.protocol.map=ONE:PLAINTEXT,TWO:PLAINTEXT", "inter.broker.listener.name=ONE")
	for _, e := range two.Endpoints() {
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client(t, e.Address()))
		require.NoError(t, err)
		require.Len(t, resp.Brokers, 1)
		require.Equal(t, e.Host, resp.Brokers[0].Host)
		require.EqualValues(t, e.Port, resp.Brokers[0].Port)
	}
}

func TestWhatScriptsWaitForIsAnnouncedOnce(t *testing.T) {
	var out bytes.Buffer
	_, err := start(t, t.TempDir(), "PLAINTEXT://127.0.0.1:0", &out)
	require.NoError(t, err)
	require.Equal(t, `[BrokerLifecycleManager id=1] The broker has been unfenced. Transitioning from RECOVERY to RUNNING. (kafka.server.BrokerLifecycleManager)
[KafkaRaftServer nodeId=1] Kafka Server started (kafka.server.KafkaRaftServer)
[KafkaServer id=1] started (kafka.server.KafkaServer)
`, out.String())
}

func TestADynamicConfigHoldsAtOnce(t *testing.T) {
	b := brokertest.Start(t)
	c := client(t, b.Addr)
	createTopic(t, c, "t", 1)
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
	for range 16 { // so many are always allowed; the client has one already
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
