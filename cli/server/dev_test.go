package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// greeted calls f once the last line of the greeting is there.
type greeted struct {
	text strings.Builder
	f    func(text string)
}

func (g *greeted) Write(p []byte) (int, error) {
	g.text.Write(p)
	if strings.Contains(string(p), "Ctrl-C") {
		g.f(g.text.String())
	}
	return len(p), nil
}

// freePorts is the first of n ports that are free, as is the controller's. They lie below those that the kernel gives to clients. Other runs
// of these tests see that they are taken: by a UDP socket.
func freePorts(t *testing.T, n int) int {
	take := func(port int) bool {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		claim, err := net.ListenPacket("udp", address)
		if err != nil {
			return false
		}
		t.Cleanup(func() { _ = claim.Close() })
		l, err := net.Listen("tcp", address)
		return err == nil && l.Close() == nil
	}
	for range 100 {
		port := 23_000 + rand.IntN(1_000) // the controller is a thousand above: both beside the ports of compat-tests
		free := take(port + quorumPortOffset)
		for i := range n {
			free = free && take(port+i)
		}
		if free {
			return port
		}
	}
	t.Fatal("no free ports")
	return 0
}

func freePort(t *testing.T) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", freePorts(t, 1))
}

func TestDevRunsAClusterOfSeveralBrokers(t *testing.T) {
	port := freePorts(t, 3)
	ctx, stop := context.WithCancel(t.Context())
	s := serverFlags{dataDir: t.TempDir(), logLevel: "error", logFormat: "text"}
	brokers := 0
	out := &greeted{f: func(text string) {
		defer stop()
		require.Contains(t, text, "node 3 serves on 127.0.0.1:")
		addresses := strings.Fields(text[strings.Index(text, "produce greetings -b"):])[3]
		c, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(addresses, ",")...))
		require.NoError(t, err)
		defer c.Close()
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
		require.NoError(t, err)
		brokers = len(resp.Brokers)
	}}
	require.NoError(t, s.runNodes(ctx, out, 3, port, 0))
	require.Equal(t, 3, brokers)
}
