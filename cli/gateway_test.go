package cli

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// gatewayMaxBytes is the largest request that Azure Event Hubs accepts.
const gatewayMaxBytes = 1_046_528

// gateway is a proxy whose address its broker advertises. It closes a connection on a request above gatewayMaxBytes.
type gateway struct {
	testCLI
	backend string // The broker's own address.
	// maxVersions, unless nil, has the only APIs that the gateway announces.
	maxVersions map[kmsg.Key]int16

	// connections counts those on which the CLI has sent a request.
	connections, oversized atomic.Int32
}

// eventHubsVersions approximates the APIs of Azure Event Hubs.
func eventHubsVersions() map[kmsg.Key]int16 {
	return map[kmsg.Key]int16{
		kmsg.Produce: 7, kmsg.Fetch: 6, kmsg.ListOffsets: 2, kmsg.Metadata: 5, kmsg.OffsetCommit: 3,
		kmsg.OffsetFetch: 3, kmsg.FindCoordinator: 1, kmsg.DescribeGroups: 1, kmsg.ListGroups: 1, kmsg.ApiVersions: 3,
		kmsg.CreateTopics: 2, kmsg.DeleteTopics: 1, kmsg.InitProducerID: 1, kmsg.DescribeConfigs: 2,
	}
}

func startGateway(t *testing.T, maxVersions map[kmsg.Key]int16, configs ...string) *gateway {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	address := listener.Addr().String()
	g := &gateway{testCLI: newTestCLI(t, address), maxVersions: maxVersions}
	configs = append(configs, "advertised.listeners=PLAINTEXT://"+address)
	g.backend = startBroker(t, configs...).BoundAddress("PLAINTEXT").String()
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go g.serve(client)
		}
	}()
	return g
}

func readSizedFrame(from io.Reader) ([]byte, error) {
	size := make([]byte, 4)
	if _, err := io.ReadFull(from, size); err != nil {
		return nil, err
	}
	frame := slices.Concat(size, make([]byte, binary.BigEndian.Uint32(size)))
	_, err := io.ReadFull(from, frame[len(size):])
	return frame, err
}

// serve forwards one request at a time, so it does not support acks=0.
func (g *gateway) serve(client net.Conn) {
	defer func() { _ = client.Close() }()
	server, err := net.Dial("tcp", g.backend)
	if err != nil {
		return
	}
	defer func() { _ = server.Close() }()
	count := sync.OnceFunc(func() { g.connections.Add(1) })
	for {
		request, err := readSizedFrame(client)
		if err != nil {
			return
		}
		if len(request) > gatewayMaxBytes {
			g.oversized.Add(1)
			return
		}
		const clientIDAt = 14
		clientID := string(request[clientIDAt:][:max(int16(binary.BigEndian.Uint16(request[clientIDAt-2:])), 0)])
		if clientID == defaultClientID || clientID == "minikafka-task-sample" {
			count()
		}
		_, _ = server.Write(request) // The read fails too.
		response, err := readSizedFrame(server)
		if err != nil {
			return
		}
		if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.ApiVersions && g.maxVersions != nil {
			response = g.limitVersions(response, int16(binary.BigEndian.Uint16(request[6:])))
		}
		_, _ = client.Write(response)
	}
}

func (g *gateway) limitVersions(frame []byte, version int16) []byte {
	const headerBytes = 8
	resp := kmsg.ApiVersionsResponse{Version: version}
	if resp.ReadFrom(frame[headerBytes:]) != nil || resp.ErrorCode != 0 {
		return frame
	}
	resp.ApiKeys = slices.DeleteFunc(resp.ApiKeys, func(api kmsg.ApiVersionsResponseApiKey) bool {
		return g.maxVersions[kmsg.Key(api.ApiKey)] == 0
	})
	for i, api := range resp.ApiKeys {
		resp.ApiKeys[i].MaxVersion = min(api.MaxVersion, g.maxVersions[kmsg.Key(api.ApiKey)])
	}
	resp.UnknownTags = kmsg.Tags{} // They would reveal Mini Kafka.
	frame = resp.AppendTo(frame[:headerBytes])
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

func TestTopicCommandsGivePlainResultsWithOldAPIs(t *testing.T) {
	t.Parallel()
	g := startGateway(t, eventHubsVersions())
	require.Equal(t, "Created topic a with 3 partitions and 1 replica.\n", g.run("", "topic", "create", "a", "-p", "3"))
	require.Equal(t, "Created topic b with 2 partitions and 1 replica.\n",
		g.run("", "topic", "create", "b", "-p", "2", "-r", "1"))
	require.Empty(t, g.run("", "produce", "a", "tea"))
	for _, args := range [][]string{{"topic", "list"}, {"topic", "show", "a"}} {
		out := g.run("", args...)
		require.Contains(t, out, "note: left out the sizes on disk: the cluster does not support DescribeLogDirs\n")
		require.NotRegexp(t, "warning|status", out)
	}
}

func TestProduceAndCopyStayBelowRequestLimitOfGateway(t *testing.T) {
	t.Parallel()
	g := startGateway(t, eventHubsVersions())
	g.run("", "topic", "create", "a", "b", "-p", "3")
	input := strings.Repeat("k:"+strings.Repeat("x", 10_000)+"\n", 400) + "k:" + strings.Repeat("x", 1_040_000) + "\n"
	require.Empty(t, g.run(input, "produce", "a", "-K", ":"))
	require.NotContains(t, g.run("", "copy", "a", "--as", "b", "--allow-wider-access"), "status")
	require.Regexp(t, `(?m)^a +3 +1 +401 .*\nb +3 +1 +401 `, g.run("", "topic", "list"))
	require.Zero(t, g.oversized.Load())
}

// Each further connection would delay a command by its handshakes.
func TestShortCommandsReuseBootstrapConnection(t *testing.T) {
	t.Parallel()
	g := startGateway(t, nil)
	g.run("", "topic", "create", "orders", "-p", "3", "-X", "client.id=setup")
	g.run("", "produce", "orders", "tea", "-X", "client.id=setup")
	require.Contains(t, g.run("", "topic", "show", "orders"), "Topic orders has 3 partitions")
	const session, unrecorded, sample, fetch = 1, 1, 1, 1
	require.EqualValues(t, session+unrecorded+sample+fetch, g.connections.Load())
}
