package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/vfs"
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

// devRun is a running development mode.
type devRun struct {
	t      *testing.T
	banner string
	// stop stops the nodes and returns the standard output.
	stop func() string
}

// startDev runs the root command on free ports, unless args select others, and waits for its banner.
func startDev(t *testing.T, dir string, args ...string) *devRun {
	t.Helper()
	return startDevWithLog(t, dir, append([]string{"--log-level=error"}, args...)...)
}

// startDevWithLog is like startDev, but keeps the default log level.
func startDevWithLog(t *testing.T, dir string, args ...string) *devRun {
	t.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	banner, done := make(chan string, 1), make(chan error, 1)
	out := &bannerWatcher{f: func(text string) { banner <- text }}
	cmd := RootCommand("dev")
	cmd.SetOut(out)
	cmd.SetArgs(append([]string{"--data-dir", dir, "--listen=localhost:0"}, args...))
	go func() { done <- cmd.ExecuteContext(ctx) }()
	r := &devRun{t: t}
	select {
	case r.banner = <-banner:
	case err := <-done:
		cancel()
		t.Fatal(err)
	}
	r.stop = sync.OnceValue(func() string {
		cancel()
		require.NoError(t, <-done)
		return out.text.String()
	})
	t.Cleanup(func() { r.stop() })
	return r
}

// find returns the first group of a pattern in the banner.
func (r *devRun) find(pattern string) string {
	match := regexp.MustCompile(pattern).FindStringSubmatch(r.banner)
	require.NotNil(r.t, match, "%s is not in %s", pattern, r.banner)
	return match[1]
}

// controlURL returns the URL of the control port, which the banner omits if it is the default.
func (r *devRun) controlURL() string {
	return "http://127.0.0.1:" + cmp.Or(r.find(`inject kill-node 1(?: --control-url \S+:(\d+))?`), "8079")
}

func (r *devRun) client(opts ...kgo.Opt) *kgo.Client {
	seeds := strings.Split(r.find(`Mini Kafka is listening on (\S+), `), ",")
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(10*time.Millisecond))...)
	require.NoError(r.t, err)
	r.t.Cleanup(c.Close)
	return c
}

// call sends an HTTP request and returns the status code and the body.
func (r *devRun) call(method, url, origin string) string {
	req, err := http.NewRequestWithContext(r.t.Context(), method, url, http.NoBody)
	require.NoError(r.t, err)
	req.Header.Set("Origin", origin)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(r.t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	require.NoError(r.t, err)
	return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(body)))
}

// devError returns the error of a development mode that must not start.
func devError(t *testing.T, args ...string) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cmd := RootCommand("dev")
	cmd.SetOut(&bannerWatcher{f: func(string) { cancel() }})
	cmd.SetArgs(append([]string{"dev", "--listen=localhost:0"}, args...))
	return cmd.ExecuteContext(ctx)
}

func TestDevClusterSurvivesStoppingAnyNodeAndRestartingOnOtherPorts(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	r := startDev(t, dir, "--nodes=3", "--listen=0.0.0.0:0", "--topic=orders", "--schema-registry-port=0")
	require.Regexp(t, `node 3 is listening on 127.0.0.1:\d+, schema registry on http`, r.banner)
	c := r.client(kgo.UnknownTopicRetries(-1))
	nodes := r.controlURL() + "/nodes"
	require.Regexp(t, "^403", r.call("POST", nodes+"/1/stop", "https://example.com"))
	require.Regexp(t, "^404", r.call("POST", nodes+"/4/stop", ""))
	for id := 1; id <= 3; id++ {
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
		require.Eventually(t, func() bool {
			topics, err := kadm.NewClient(c).ListTopics(ctx, "orders")
			return err == nil && len(topics["orders"].Partitions[0].ISR) == 3
		}, time.Minute, 20*time.Millisecond)
		require.Equal(t, fmt.Sprintf(`200 {"id":%d,"state":"stopped"}`, id),
			r.call("POST", fmt.Sprintf("%s/%d/stop", nodes, id), ""))
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
		require.Regexp(t, "^20[02]", r.call("POST", fmt.Sprintf("%s/%d/start", nodes, id), ""))
	}
	require.NotContains(t, r.call("GET", nodes, ""), "stopped")
	r.stop()

	var ports portReservations // Moves the controllers.
	defer ports.close()
	for i := range 3 {
		_, _ = ports.reserve("127.0.0.1", firstControllerPort+i) // On error, another process has the port.
	}
	require.NoError(t, os.RemoveAll(nodeSubdir(dir, 3)))
	r = startDev(t, dir)
	require.Contains(t, r.banner, "node 3 is listening")
	records := r.client(kgo.ConsumeTopics("orders")).PollRecords(ctx, 1)
	require.NoError(t, records.Err())
}

func TestDevCreatesTopicsAndUsersOnNewAndExistingData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, password := range []string{`first, \ 'one'`, "second:one"} {
		r := startDev(t, dir, "--topic=orders:3", "--topic=payments", "--topic=orders",
			"--user=alice:"+password, "--schema-registry")
		auth := scram.Auth{User: "alice", Pass: password}
		for _, mechanism := range []sasl.Mechanism{
			plain.Auth{User: "alice", Pass: password}.AsMechanism(), auth.AsSha256Mechanism(), auth.AsSha512Mechanism(),
		} {
			topics, err := kadm.NewClient(r.client(kgo.SASL(mechanism))).ListTopics(t.Context())
			require.NoError(t, err, mechanism.Name())
			require.Len(t, topics["orders"].Partitions, 3)
			require.Len(t, topics["payments"].Partitions, 1)
		}
		wrong := kgo.SASL(plain.Auth{User: "alice", Pass: "wrong"}.AsMechanism())
		require.ErrorIs(t, r.client(wrong).Ping(t.Context()), kerr.SaslAuthenticationFailed)
		require.Regexp(t, "^401", r.call("GET", r.find(`schema registry on ([^,]+)`)+"/subjects", ""))
		output := r.stop()
		require.Equal(t, r.banner+"Mini Kafka has stopped.\n", output)
		require.NotContains(t, output, password)
		require.NotContains(t, output, "Kafka Server started")
	}
}

func TestDevCreatesTopicsBeforeWaitingClientCanCreateThem(t *testing.T) {
	t.Parallel()
	addr := testport.Addr(t)
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 4
	req.AllowAutoTopicCreation = true
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("orders")}}
	requested := make(chan struct{})
	go func() {
		defer close(requested)
		for ; t.Context().Err() == nil; time.Sleep(time.Millisecond) {
			// The port is bound early, so the request waits in the socket until the broker serves it.
			if conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr); err == nil {
				_, _ = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
				_, _ = conn.Read(make([]byte, 1))
				_ = conn.Close()
				return
			}
		}
	}()

	r := startDev(t, t.TempDir(), "--listen="+addr, "--topic=orders:3")
	<-requested
	topics, err := kadm.NewClient(r.client()).ListTopics(t.Context())
	require.NoError(t, err)
	require.Len(t, topics["orders"].Partitions, 3)
}

func TestDevReplacesBusyDefaultPortsAndRejectsExplicitOnes(t *testing.T) {
	t.Parallel()
	var ports portReservations
	defer ports.close()
	_, _ = ports.reserveList(defaultConsoleAddress, 0, false) // On error, another process has the port.
	r := startDev(t, t.TempDir())
	require.Regexp(t, "^200", r.call("GET", r.find(`console on (\S+)`)+"/livez", ""))

	busy, err := ports.reserve("localhost", 0)
	require.NoError(t, err)
	for _, flag := range []string{"--http=localhost:", "--schema-registry-port=", "--control-port="} {
		dir := filepath.Join(t.TempDir(), "data")
		name, _, _ := strings.Cut(flag, "=")
		err := devError(t, "--data-dir", dir, flag+strconv.Itoa(busy))
		require.ErrorContains(t, err, name+": ")
		require.ErrorAs(t, err, new(*net.OpError))
		require.NoDirExists(t, dir)
	}
}

func TestDevFlagExpiresDisconnectedMembers(t *testing.T) {
	t.Parallel()
	r := startDev(t, t.TempDir(), "--expire-disconnected-members")
	configs, err := kclient.DescribeResource(t.Context(), r.client(),
		kclient.ConfigQuery{Resource: kclient.BrokerResource(1)})
	require.NoError(t, err)
	require.Equal(t, "1000", configs.Values()["minikafka.group.disconnect.timeout.ms"])
	require.Equal(t, "0", configs.Values()["group.streams.initial.rebalance.delay.ms"])
}

func TestDevLogsRejectionsAtInfoUnlessLogLevelIsGiven(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{"INFO": nil, "WARN": {"--log-level=warn"}} {
		r := startDevWithLog(t, t.TempDir(), args...)
		resource := kclient.BrokerResource(1)
		resource.Type = kmsg.ConfigResourceTypeBrokerLogger
		levels, err := kclient.DescribeResource(t.Context(), r.client(), kclient.ConfigQuery{Resource: resource})
		require.NoError(t, err)
		require.Equal(t, want, levels.Values()[loggers.Rejections])
		require.Equal(t, "WARN", levels.Values()[loggers.Network])
	}
}

func TestDevRejectsInvalidFlags(t *testing.T) {
	t.Parallel()
	for args, message := range map[string]string{
		"--nodes=0":                        "invalid --nodes 0",
		"--port=9192":                      "replaced by --listen localhost:9192",
		"--http-port=9000":                 "replaced by --http localhost:9000",
		"--http=9000":                      "expected host:port",
		"--topic=orders:many":              `--topic: "orders:many": invalid partition count`,
		"--topic=no/slash":                 `failed to create topic "no/slash"`,
		"--user=alice":                     "expected NAME:PASSWORD",
		"--user=root:1 --user=*:1":         "must not be minikafka-node, * or ANONYMOUS",
		"--user=ANONYMOUS:1":               "must not be minikafka-node, * or ANONYMOUS",
		"--override=num.partitons=3":       "invalid --override num.partitons",
		"--nodes=3 --override=node.id=7":   "node.id=7 cannot apply",
		"--nodes=3 --override=broker.id=7": "node.id=7 cannot apply",
		"--nodes=3 --config=a.properties": "--nodes cannot be combined with --config or a configured quorum; " +
			"remove --nodes, or remove the file",
	} {
		require.ErrorContains(t, devError(t, append(strings.Fields(args), "--data-dir", t.TempDir())...), message)
	}
}

func TestDevLayoutFollowsExistingData(t *testing.T) {
	const single = "minikafka-data"
	cluster := func(dir string, nodes int) (dirs []string) {
		for id := 1; id <= nodes; id++ {
			dirs = append(dirs, nodeSubdir(dir, id))
		}
		return dirs
	}
	for _, c := range []struct {
		formatted []string
		args      string
		want      string // The last node's directory, or a part of the error.
	}{
		{nil, "", single},
		{nil, "--nodes=3", nodeSubdir(single, 3)},
		{[]string{single}, "--nodes=1", single},
		{[]string{single}, "--nodes=3", `To start another cluster, add --data-dir "minikafka-data-3-nodes"`},
		{cluster(single, 1), "", nodeSubdir(single, 1)},
		{cluster(single, 3), "", nodeSubdir(single, 3)},
		{cluster(single, 3), "--nodes=4", nodeSubdir(single, 4)},
		{cluster(single, 3), "--nodes=1", "does not fit the 3-node cluster"},
		{cluster(single, 2), "--nodes=3", "does not fit the 2-node cluster"},
		{cluster(single, 4), "--nodes=3", "does not fit the 4-node cluster"},
		{append(cluster(single, 1), single), "", "has the data of two clusters"},
		{cluster(single, 3), "--data-dir=other", "other"},
	} {
		t.Chdir(t.TempDir())
		for _, dir := range c.formatted {
			require.NoError(t, os.MkdirAll(dir, 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(dir, metaPropertiesFile), nil, 0o600))
		}
		s := devFlags{flags: RootCommand("dev").Flags()}
		require.NoError(t, s.flags.Parse(strings.Fields(c.args)))
		s.nodes, _ = s.flags.GetInt("nodes")
		s.dataDir, _ = s.flags.GetString("data-dir")
		base, err := s.readBaseConfig()
		require.NoError(t, err)
		if err := s.chooseLayout(base); strings.Contains(c.want, " ") {
			require.ErrorContains(t, err, c.want, c)
		} else {
			require.NoError(t, err, c)
			require.Equal(t, c.want, s.nodeDir(s.nodes), c)
		}
	}
}

func TestServerRejectsDataOfDevCluster(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(nodeSubdir(dir, 1), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(nodeSubdir(dir, 1), metaPropertiesFile), nil, 0o600))
	cmd := RootCommand("dev")
	cmd.SetArgs([]string{"server", "--data-dir", dir, "--feature=invalid"}) // The feature prevents a start.
	require.ErrorContains(t, cmd.Execute(), "minikafka dev --data-dir")
}

func TestDevBannerInContainerUsesDockerExec(t *testing.T) {
	var out strings.Builder
	s := devFlags{serverFlags: serverFlags{inContainer: true}}
	s.startOutput(&out)
	s.printDevBanner(nil, config.New(nil), "localhost:8079")
	s.output.flush(time.Minute)
	require.Contains(t, out.String(), "docker exec CONTAINER minikafka inject kill-node 1")
}

func TestDevNamesFlagForLockedDataDir(t *testing.T) {
	dir := t.TempDir()
	lock, err := vfs.OS().Lock(filepath.Join(dir, ".lock"))
	require.NoError(t, err)
	defer func() { _ = lock.Close() }()
	cmd := RootCommand("dev")
	cmd.SetArgs([]string{"--data-dir", dir, "--listen=127.0.0.1:0", "--http=none"})
	require.ErrorContains(t, cmd.Execute(), "choose another --data-dir")
}

func TestBannerNamesBoundAddressOnlyIfItIsNotAdvertised(t *testing.T) {
	t.Parallel()
	require.NotContains(t, startDev(t, t.TempDir()).banner, "bound to")
	r := startDev(t, t.TempDir(), "--listen=127.0.0.1:0", "--override=advertised.listeners=PLAINTEXT://kafka:9092")
	require.Regexp(t, `(?s)listening on kafka:9092, .*is bound to 127.0.0.1:\d+\.`, r.banner)
}
