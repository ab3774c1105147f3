package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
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

func TestDevClusterSurvivesStoppingAnyNodeOverHTTP(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	port := testport.Block(t, controllerPortOffset)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	s := devFlags{
		serverFlags:  serverFlags{dataDir: t.TempDir(), logLevel: "error", logFormat: "text"},
		nodes:        3,
		port:         port,
		controlPort:  port + 3,
		registryPort: port + 4,
	}
	banner, done := make(chan string, 1), make(chan error, 1)
	go func() { done <- s.runCluster(ctx, &bannerWatcher{f: func(text string) { banner <- text }}) }()
	var text string
	select {
	case text = <-banner:
	case err := <-done:
		t.Fatal(err)
	}
	require.Contains(t, text, fmt.Sprint("schema registry on http://localhost:", s.registryPort))
	addresses := strings.Fields(text[strings.Index(text, "produce greetings -b"):])[3]
	c, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(addresses, ",")...),
		kgo.AllowAutoTopicCreation(),
		kgo.MetadataMinAge(10*time.Millisecond),
		kgo.UnknownTopicRetries(-1),
	)
	require.NoError(t, err)
	defer c.Close()
	call := func(method, path, origin string) string {
		req, err := http.NewRequestWithContext(ctx, method, "http://"+loopbackAddress(s.controlPort)+path, http.NoBody)
		require.NoError(t, err)
		req.Header.Set("Origin", origin)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(body)))
	}
	require.Regexp(t, "^403", call("POST", "/nodes/1/stop", "https://example.com"))
	require.Regexp(t, "^404", call("POST", "/nodes/4/stop", ""))
	for id := 1; id <= 3; id++ {
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
		require.Eventually(t, func() bool {
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
			return err == nil && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions[0].ISR) == 3
		}, time.Minute, 20*time.Millisecond)
		require.Equal(t, fmt.Sprintf(`200 {"id":%d,"state":"stopped"}`, id),
			call("POST", fmt.Sprintf("/nodes/%d/stop", id), ""))
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
		require.Regexp(t, "^20[02]", call("POST", fmt.Sprintf("/nodes/%d/start", id), ""))
	}
	require.NotContains(t, call("GET", "/nodes", ""), "stopped")
	stop()
	require.NoError(t, <-done)
	s.nodes = 1
	require.ErrorContains(t, s.checkNodeCount(), "would change the number of controllers")
}
