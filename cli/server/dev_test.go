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

// bannerWatcher is an io.Writer that calls f when the last line of the startup banner is written.
type bannerWatcher struct {
	text strings.Builder
	f    func(text string)
}

func (g *bannerWatcher) Write(p []byte) (int, error) {
	g.text.Write(p)
	if strings.Contains(string(p), "Ctrl-C") {
		g.f(g.text.String())
	}
	return len(p), nil
}

// freePorts reserves n consecutive ports and the matching controller port, all below the ephemeral
// range, and returns the first. A UDP socket on each port reserves it against concurrent test runs.
func freePorts(t *testing.T, n int) int {
	reserve := func(port int) bool {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		reservation, err := net.ListenPacket("udp", address)
		if err != nil {
			return false
		}
		t.Cleanup(func() { _ = reservation.Close() })
		l, err := net.Listen("tcp", address)
		return err == nil && l.Close() == nil
	}
	for range 100 {
		// This range and the controller range above it avoid the ports of compat-tests.
		port := 23_000 + rand.IntN(1_000)
		free := reserve(port + controllerPortOffset)
		for i := range n {
			free = free && reserve(port+i)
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

func TestDevCommandStartsMultiBrokerCluster(t *testing.T) {
	port := freePorts(t, 3)
	ctx, stop := context.WithCancel(t.Context())
	s := serverFlags{dataDir: t.TempDir(), logLevel: "error", logFormat: "text"}
	brokers := 0
	out := &bannerWatcher{f: func(text string) {
		defer stop()
		require.Contains(t, text, "node 3 is listening on 127.0.0.1:")
		addresses := strings.Fields(text[strings.Index(text, "produce greetings -b"):])[3]
		c, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(addresses, ",")...))
		require.NoError(t, err)
		defer c.Close()
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
		require.NoError(t, err)
		brokers = len(resp.Brokers)
	}}
	require.NoError(t, s.runDevCluster(ctx, out, 3, port, 0))
	require.Equal(t, 3, brokers)
}
