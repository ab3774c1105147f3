package server

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
)

func TestDevServesTestAPIOnlyOnControlPortByDefault(t *testing.T) {
	t.Parallel()
	r := startDev(t, t.TempDir(), "--control-port=0", "--http=localhost:0", "--topic=orders")
	faults := r.controlURL() + "/faults"
	require.Equal(t, "200 []", r.call(http.MethodGet, faults, ""))
	require.Equal(t, "204 ", r.call(http.MethodPost, r.controlURL()+"/reset", ""))
	require.Regexp(t, "^403 .*--override minikafka.http.test.api.enable=true",
		r.call(http.MethodGet, r.find(`console on (\S+)`)+"/faults", ""))

	// Another port of this host is another origin.
	require.Regexp(t, "^403", r.call(http.MethodGet, faults, "http://localhost:3000"))
	for name, change := range map[string]func(*http.Request){
		"rebound name": func(req *http.Request) { req.Host = "example.com" },
		"image tag":    func(req *http.Request) { req.Header.Set("Sec-Fetch-Site", "cross-site") },
		"proxy":        func(req *http.Request) { req.Header.Set("X-Forwarded-For", "192.0.2.1") },
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, faults, http.NoBody)
		require.NoError(t, err)
		change(req)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusForbidden, resp.StatusCode, name)
	}

	client := r.client()
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), "orders")
	require.NoError(t, err)
	fetch := kmsg.NewPtrFetchRequest()
	fetch.SessionEpoch = 0
	fetch.Topics = []kmsg.FetchRequestTopic{{
		TopicID:    topics["orders"].ID,
		Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()},
	}}
	fetched, err := fetch.RequestWith(t.Context(), client.Broker(1))
	require.NoError(t, err)
	require.NotZero(t, fetched.SessionID, "fetch sessions must work without a rule")
}

func TestSecuredDevServesTestAPIOnlyOnRequest(t *testing.T) {
	t.Parallel()
	const enable = "--override=minikafka.http.test.api.enable="
	const authorizer = "--override=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	for flags, want := range map[string]string{
		"--user=alice:secret": "^403 .*--override minikafka.http.test.api.enable=true",
		"--tls":               "^403",
		authorizer + " --override=super.users=User:ANONYMOUS": "^403",
		enable + "false":                         "^403",
		"--user=alice:secret " + enable + "true": "^200",
	} {
		r := startDev(t, t.TempDir(), append(strings.Fields(flags), "--control-port=0")...)
		require.Regexp(t, want, r.call(http.MethodGet, r.controlURL()+"/faults", ""), flags)
		require.Regexp(t, "^200", r.call(http.MethodGet, r.controlURL()+"/nodes", ""), flags)
		r.stop()
	}
}

func TestImageDoesNotServeTestAPIByDefault(t *testing.T) {
	t.Parallel()
	values, _, err := config.Load(config.Sources{Defaults: config.DevDefaults("data")})
	require.NoError(t, err)
	var s devFlags
	require.True(t, s.servesTestAPIByDefault(values))
	s.inContainer = true
	require.False(t, s.servesTestAPIByDefault(values))
}

func TestKilledDevNodeSkipsShutdownAndRecovers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDev(t, dir, "--control-port=0", "--topic=orders")
	client := r.client(kgo.ConsumeTopics("orders"))
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr())
	node := r.controlURL() + "/nodes/1/"
	cleanShutdownFile := filepath.Join(dir, ".kafka_cleanshutdown")

	for range 2 { // A stopped node stays stopped.
		require.Equal(t, `200 {"id":1,"state":"stopped"}`, r.call(http.MethodPost, node+"kill", ""))
	}
	require.NoFileExists(t, cleanShutdownFile)
	require.Equal(t, `200 {"id":1,"state":"running"}`, r.call(http.MethodPost, node+"start", ""))
	require.Equal(t, "tea", string(client.PollRecords(t.Context(), 1).Records()[0].Value))
	r.stop()
	require.FileExists(t, cleanShutdownFile)
}

func TestFixtureFailsOverWithoutWaitingForSessionOfKilledNode(t *testing.T) {
	useEmptyTempDir(t)
	r := &devRun{t: t}
	args := []string{"--nodes=3", "--topic=orders:3", "--override=broker.session.timeout.ms=3600000"}
	require.NoError(t, runFixture(t, args, func(l readyLine) {
		client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(l.BootstrapServers, ",")...))
		require.NoError(t, err)
		defer client.Close()
		for id := 1; id <= 3; id++ { // One of them is the active controller.
			survivor := client.Broker(id%3 + 1)
			awaitPartitions := func(isDone func(kmsg.MetadataResponseTopicPartition) bool) {
				require.Eventually(t, func() bool {
					req := kmsg.NewPtrMetadataRequest()
					req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("orders")}}
					resp, err := req.RequestWith(t.Context(), survivor)
					return err == nil && !slices.ContainsFunc(resp.Topics[0].Partitions,
						func(p kmsg.MetadataResponseTopicPartition) bool { return !isDone(p) })
				}, time.Minute, 10*time.Millisecond)
			}
			awaitPartitions(func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == 3 })
			node, start := fmt.Sprintf("%s/nodes/%d/", l.ControlURL, id), time.Now()
			require.Contains(t, r.call(http.MethodPost, node+"kill", ""), "stopped")
			awaitPartitions(func(p kmsg.MetadataResponseTopicPartition) bool {
				return p.Leader > 0 && !slices.Contains(p.ISR, int32(id))
			})
			t.Logf("node %d was replaced after %v", id, time.Since(start))
			require.Regexp(t, "^20[02]", r.call(http.MethodPost, node+"start", ""))
		}
	}))
}

func TestControlPortListsPortsOfNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDev(t, dir)
	port := r.find(`Mini Kafka is listening on \S+:(\d+), `)
	require.Equal(t, fmt.Sprintf(`200 [{"id":1,"state":"running","ports":[%s],"dataDir":%q}]`, port, dir),
		r.call(http.MethodGet, r.controlURL()+"/nodes", ""))
}
