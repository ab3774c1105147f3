package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/brokertest"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
)

// testCLI runs CLI commands against one broker.
type testCLI struct {
	*testing.T
	broker string
}

// starter starts brokers that run the background tasks and skip fsync.
func starter() testcluster.Starter {
	return testcluster.Starter{NewTasks: brokertasks.New, SchemaRegistry: brokerregistry.New, SkipFsync: true}
}

// startBroker starts a broker whose coordinators' topics have 3 partitions instead of 50.
func startBroker(t *testing.T, properties ...string) *testcluster.Broker {
	t.Helper()
	return starter().Start(t, append([]string{
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
		"share.coordinator.state.topic.num.partitions=3",
	}, properties...)...)
}

func startBrokerAndCLI(t *testing.T, properties ...string) testCLI {
	t.Helper()
	return newTestCLI(t, startBroker(t, properties...).Addr)
}

func newTestCLI(t *testing.T, broker string) testCLI { return testCLI{t, broker} }

// newTestCLIFromEnv returns a testCLI whose commands find their broker in the environment. The test must
// not be parallel.
func newTestCLIFromEnv(t *testing.T, broker string) testCLI {
	t.Setenv(brokersEnvVar, broker)
	return testCLI{T: t}
}

// newRootCommand returns the commands with t.broker as the default of --bootstrap-server.
func (t testCLI) newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "minikafka",
		SilenceErrors: true,
		SilenceUsage:  true,
		RunE:          func(*cobra.Command, []string) error { return nil },
	}
	AddCommands(root)
	t.setDefaultBroker(root)
	return root
}

func (t testCLI) setDefaultBroker(cmd *cobra.Command) {
	if flag := cmd.Flags().Lookup("bootstrap-server"); flag != nil {
		require.NoError(t, flag.Value.Set(t.broker))
	}
	for _, child := range cmd.Commands() {
		t.setDefaultBroker(child)
	}
}

var slowResponseNotice = regexp.MustCompile(`(?m)^(` + strings.Join([]string{
	`waiting for (a response from|the credentials for) \S+`,
	`retrying after (UNKNOWN_TOPIC|NOT_LEADER)_.*`,
	// The progress of a backup, a restore and a schema import.
	`reading the store and the cluster(; retrying: .*)?`,
	`(creating|scanning|copying|verifying): \d.* of \d.*`,
	`retrying: .*`,
	`(copying|sending|comparing|checking[ a-z]*): \d+% of .*`,
	`(reading the|copying|soft-deleting) \w+: \d+ of \d+`,
}, "|") + `)\n`)

var decodeHint = regexp.MustCompile(`(?m)^note: the records of \S+ have a schema, .*add --decode\n`)

// run executes a command and returns its stdout and stderr, followed by the error and exit code if
// it failed. It omits the notices about a slow response and progress, which commands print on a busy host.
// It also omits decodeHint, so that the result of consume can be the input of produce.
func (t testCLI) run(input string, args ...string) string {
	t.Helper()
	var out, stderr bytes.Buffer
	err := t.execute(t.Context(), input, &out, &stderr, args...)
	text := out.String() + decodeHint.ReplaceAllString(slowResponseNotice.ReplaceAllString(stderr.String(), ""), "")
	if err != nil {
		text += fmt.Sprintf("%v\nstatus %d\n", err, ExitCode(err))
	}
	return text
}

func (t testCLI) execute(ctx context.Context, input string, out, stderr *bytes.Buffer, args ...string) error {
	root := t.newRootCommand()
	root.SetIn(strings.NewReader(input))
	root.SetOut(out)
	root.SetErr(stderr)
	root.SetContext(ctx)
	return Execute(root, args)
}

// TestCommandScripts runs the commands in testdata/*.txt, with a new broker for each file. Lines
// after the command line are its standard input.
func TestCommandScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			if runtime.GOOS == "windows" && strings.HasSuffix(file, "_unix.txt") {
				t.Skip("the script expects the signals and error messages of Unix")
			}
			s := startBrokerAndCLI(t)
			normalizers := []struct {
				pattern *regexp.Regexp
				stable  string
			}{
				{regexp.MustCompile(regexp.QuoteMeta(s.broker)), "BROKER"},
				{regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z`), "TIME"},
				{regexp.MustCompile(`\bid (\S{22})\b`), "id ID"},
				{regexp.MustCompile(`record is \d+ \w+ old`), "record is N s old"},
				{regexp.MustCompile(`(token"?:? )\d{9,}`), "${1}N"},
				{regexp.MustCompile(`TOKEN +(WAITERS.*\n.*none +)\d{9,}`), "TOKEN  ${1}N    "},
			}
			datadriven.RunTest(t, file, func(t *testing.T, d *datadriven.TestData) string {
				line, input, _ := strings.Cut(d.Input, "\n")
				text := s.run(input, splitWords(line)...)
				for _, v := range normalizers {
					text = v.pattern.ReplaceAllString(text, v.stable)
				}
				return text
			})
		})
	}
}

func TestUnreachableBootstrapServerFailsWithHint(t *testing.T) {
	text := newTestCLI(t, "127.0.0.1:1").run("", "topic", "list")
	require.Equal(t, "failed to connect to 127.0.0.1:1: "+testport.RefusedText()+"\nStart a broker with: minikafka\n"+
		"Or set its address with --bootstrap-server host:port or MINIKAFKA_BROKERS\nstatus 3\n", text)
}

func TestUnreachableAdvertisedAddressIsReported(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "advertised.listeners=PLAINTEXT://127.0.0.1:1")
	s := newTestCLI(t, b.BoundAddress("PLAINTEXT").String())
	file := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(file, []byte("delivery.timeout.ms=2500\n"), 0o600))
	text := s.run("", "produce", "orders", "hi", "--command-config", file)
	refused := "127.0.0.1:1: " + testport.RefusedText() + "\n"
	require.Equal(t, 1, strings.Count(text, "waiting for broker 1 at "+refused), text)
	require.Contains(t, text, "The broker responds at "+s.broker+". Set its advertised.listeners to that address.")
	require.Contains(t, text, "set MINIKAFKA_HOST_PORT="+strings.TrimPrefix(s.broker, "127.0.0.1:")+" instead.")
	require.Contains(t, text, "status 3\n")
	require.Contains(t, s.run("", "consume", "orders"), "broker 1 is unreachable at its advertised address")
	require.Regexp(t, `(?s)^Cluster .*broker 1 is unreachable at its advertised address.*status 3`,
		s.runLine("cluster info"))
	require.Contains(t, s.run("", "doctor"), "FAIL broker 1 is unreachable at its advertised address "+refused)
}

func TestClusterInfoAndDoctorShowVersions(t *testing.T) {
	t.Parallel()
	versioned := starter()
	versioned.Versions = map[int]string{1: "1.0.0", 2: "1.1.0", testcluster.ControllerID: "1.1.0"}
	nodes := versioned.StartWithDedicatedController(t, 2)
	s := newTestCLI(t, nodes.Node(2).Addr)
	controller := fmt.Sprint(testcluster.ControllerID)
	require.Regexp(t, `(?s)\n1 +\S+ +1\.0\.0 .*\n2 +\S+ +1\.1\.0 .*\nCONTROLLER +VERSION\n`+controller+` +1\.1\.0\n`,
		s.runLine("cluster info"))
	require.Contains(t, s.runLine("doctor"),
		"WARN the cluster runs different versions: 1.0.0 on node 1; 1.1.0 on nodes 2 and "+controller+"\n")

	nodes.StopNode(1)
	require.Regexp(t, `\n1 +\S+ +unknown `, s.runLine("cluster info"))
	require.Contains(t, s.runLine("doctor"), "NOTE the cluster may run different versions: 1.1.0 on nodes 2 and "+
		controller+"; unknown on node 1\n")
	require.Empty(t, checkVersions([]admin.Node{{ID: 1, Version: "1.1.0"}, {ID: 2, Version: "1.1.0"}}))
}

func TestClusterCommandsReportStatusAndBrokerFailure(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 3)
	s := newTestCLI(t, nodes.Node(1).Addr)
	require.Regexp(t, `(?m)^2 +127.0.0.1:\d+ +unknown +0 +0 +0 B +\S+ .B +(/|[A-Z]:\\)`, s.run("", "cluster", "info"))
	require.Regexp(t, `(?m)^1 +leader +\d+ +0 +0s ago$`, s.run("", "cluster", "quorum"))
	require.Regexp(t, `(?m)^3 +observer `, s.run("", "cluster", "quorum"))
	require.Regexp(t, `(?s)OK   broker 3 is reachable at .*OK   clocks are synchronized`, s.run("", "doctor"))
	s.run("", "topic", "create", "orders", "-r", "3")
	require.Contains(t, s.run("", "cluster", "health", "--wait", "20s"), "Cluster is healthy: 3 brokers, 1 partition.")
	nodes.KillNode(3)
	// Under load, the other replicas may be out of the ISR when node 3 is killed, which leaves the
	// partition offline.
	unhealthy := regexp.MustCompile(
		`(?s)Cluster is (degraded|unhealthy):\n- broker 3 is down since .*\(orders-0\).*Brokers down: 3\n.*status 1\n$`)
	last := ""
	for end := time.Now().Add(20 * time.Second); !unhealthy.MatchString(last); time.Sleep(50 * time.Millisecond) {
		require.True(t, time.Now().Before(end), last)
		last = s.run("", "cluster", "health")
	}
	require.Regexp(t, "1 partition (under-replicated|offline)", s.run("", "topic", "list"))
}

func TestCommandConfigFromFlagOrEnvironment(t *testing.T) {
	b := startBroker(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN", "minikafka.activity.enable=true",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required username=a password=b user_a=b;`)
	s := newTestCLIFromEnv(t, b.Addr)
	file := filepath.Join(t.TempDir(), "client.properties")
	write := func(password string) {
		require.NoError(t, os.WriteFile(file, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
			"sasl.jaas.config=PlainLoginModule required username=a password="+password+";\n"), 0o600))
	}
	write("b")
	require.Contains(t, s.run("", "topic", "create", "t", "--command-config", file), "Created topic t")
	t.Setenv(commandConfigEnvVar, file)
	require.Contains(t, s.run("", "topic", "list"), "\nt ")
	write("wrong")
	require.Regexp(t, `(?s)authentication to \S+ failed.*sasl.jaas.config.*status 1`, s.run("", "topic", "list"))
	t.Setenv(commandConfigEnvVar, "")
	require.Regexp(t, `(?s)listener requires SASL. Set security.protocol=SASL_PLAINTEXT.*--command-config.*status 3`,
		s.run("", "topic", "list"))

	// The command's search for the cause must not look like another client's mistake.
	write("b")
	t.Setenv(commandConfigEnvVar, file)
	trace := s.run("", "trace")
	require.Contains(t, trace, "The broker has closed")
	require.NotContains(t, trace, "uses TLS")
}

func TestUserAndACLCommandsControlAccess(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
		"sasl.enabled.mechanisms=SCRAM-SHA-256",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	s := newTestCLI(t, b.BoundAddress("PLAINTEXT").String())
	require.Regexp(t, `(?s)Set the password of user alice.*username="alice"`,
		s.run("secret\n", "user", "create", "alice"))
	require.Equal(t, "USER   MECHANISMS\nalice  SCRAM-SHA-256, SCRAM-SHA-512\n", s.run("", "user", "list"))
	s.run("", "topic", "create", "orders")
	file := filepath.Join(t.TempDir(), "alice.properties")
	require.NoError(t, os.WriteFile(file, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"+
		"sasl.jaas.config=ScramLoginModule required username=alice password=secret;\n"), 0o600))
	asAlice := []string{
		"produce", "orders", "hi", "-b", b.BoundAddress("SASL_PLAINTEXT").String(), "--command-config", file,
	}
	require.Regexp(t, `(?s)TOPIC_AUTHORIZATION_FAILED.*minikafka acl allow.*status 1`, s.run("", asAlice...))
	require.Regexp(t, `(?s)topic orders: TOPIC_AUTHORIZATION_FAILED.*minikafka acl allow`,
		s.run("", append([]string{"consume", "orders"}, asAlice[3:]...)...))
	const header = "PRINCIPAL   PERMISSION  OPERATION  RESOURCE-TYPE  RESOURCE-NAME  PATTERN-TYPE  HOST\n"
	const aliceACL = "User:alice  allow       write      topic          ord            prefixed      *\n"
	require.Equal(t, header+aliceACL,
		s.run("", "acl", "allow", "alice", "write", "--topic", "ord", "--prefix"))
	require.Eventually(t, func() bool { return s.run("", asAlice...) == "" }, 20*time.Second, 20*time.Millisecond)
	s.run("", "acl", "deny", "*", "delete", "--group", "g")
	require.Equal(t,
		header+"User:*      deny        delete     group          g              literal       *\n"+aliceACL,
		s.run("", "acl", "list", "alice"))
	require.Contains(t, s.run("", "acl", "delete", "alice", "--topic", "ord", "--prefix"),
		"User:alice  allow       write")
	require.Contains(t, s.run("", "acl", "delete", "alice", "--topic", "ord", "--prefix"), "no matching ACL found")
	require.Equal(t, "Deleted user alice.\nuser \"bob\" does not exist; see minikafka user list\nstatus 4\n",
		s.run("", "user", "delete", "alice", "bob"))
}

// backgroundConsumer is a "consume --follow" command running in a goroutine.
type backgroundConsumer struct {
	testCLI
	cancel func()
	done   chan error
	out    bytes.Buffer
}

func (t testCLI) startConsumer(args ...string) *backgroundConsumer {
	ctx, cancel := context.WithCancel(t.Context())
	f := &backgroundConsumer{testCLI: t, cancel: cancel, done: make(chan error, 1)}
	go func() {
		f.done <- t.execute(ctx, "", &f.out, new(bytes.Buffer), append(args, "--follow", "-f", `%s\n`)...)
	}()
	return f
}

func (f *backgroundConsumer) awaitOutput() string {
	f.Helper()
	select {
	case err := <-f.done:
		if !errors.Is(err, context.Canceled) {
			require.NoError(f, err)
		}
	case <-time.After(20 * time.Second):
		f.Fatal("the consume command did not exit")
	}
	return f.out.String()
}

func TestConsumeFollowWaitsForTopicAndNewRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	f := s.startConsumer("consume", "orders", "-n", "3")
	require.Contains(t, s.run("", "topic", "create", "orders", "-p", "2"), "Created")
	for _, value := range []string{"a", "b", "c"} {
		require.Empty(t, s.run("", "produce", "orders", value, "-p", "1"))
	}
	require.Equal(t, "a\nb\nc\n", f.awaitOutput())
}

func TestConsumeGroupResumesFromCommittedOffsets(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	require.Regexp(t, `^created topic .*\n$`, s.run("a\nb\n", "produce", "orders"))
	require.Equal(t, "a\n", s.run("", "consume", "orders", "-g", "billing", "-n", "1", "-f", `%s\n`))
	f := s.startConsumer("consume", "orders", "-g", "billing", "-n", "1")
	require.Equal(t, "b\n", f.awaitOutput())
	require.Empty(t, s.run("", "consume", "orders", "-g", "billing"), "the group member must commit its offsets")
	f = s.startConsumer("consume", "orders", "-g", "billing")
	require.Eventually(t, func() bool {
		return strings.Contains(s.run("", "consume", "orders", "-g", "billing"), "group billing already has 1 member")
	}, 20*time.Second, 20*time.Millisecond)
	f.cancel()
	f.awaitOutput()
}

func TestConsumeAndProduceJSONRoundTrip(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	require.Regexp(t, `^created topic .*\n$`, s.run("", "produce", "from", "\xff\x00", "-k", "k", "-H", "h=\xfe"))
	require.Empty(t, s.run("", "produce", "from", "{\"a\":\"<é>\"}"))
	lines := s.run("", "consume", "from")
	require.Contains(t, lines, `"value":"/wA="`)
	require.Regexp(t, `^created topic to .*\n$`, s.run(lines, "produce", "to", "--json"))
	require.Equal(t, strings.ReplaceAll(lines, `"from"`, `"to"`), s.run("", "consume", "to"))
}

func TestTopicAlterChangesReplicationFactor(t *testing.T) {
	t.Parallel()
	s := newTestCLI(t, starter().StartWithSingleController(t, 3, "offsets.topic.num.partitions=1").Addrs()[0])
	require.Contains(t, s.run("", "topic", "create", "orders", "-p", "3", "-r", "1"), "Created")
	require.Contains(t, s.run("", "topic", "alter", "orders", "-r", "4"),
		"failed to alter topic orders to 4 replicas: replication factor must be between 1 and the broker count (3)")
	require.Contains(t, s.run("", "topic", "alter", "orders", "-r", "2", "--dry-run"), "Would change 3 partitions")
	require.Contains(t, s.run("", "topic", "list", "orders", "-o", "json"), `"replicationFactor": 1,`)
	for _, replicas := range []string{"3", "2"} {
		require.Contains(t, s.runLine("topic alter orders --allow-data-loss -r "+replicas), "Changed topic orders.\n")
		require.Eventually(t, func() bool {
			text := s.run("", "topic", "list", "orders", "-o", "json")
			return strings.Contains(text, `"replicationFactor": `+replicas+`,`) &&
				strings.Contains(text, `"underReplicated": 0,`)
		}, 20*time.Second, 20*time.Millisecond)
	}
	require.Contains(t, s.run("", "topic", "alter", "orders", "-c", "min.insync.replicas=2"), "Changed")
	require.Eventually(t, func() bool {
		return strings.Contains(
			s.run("", "topic", "alter", "orders", "-r", "1", "--dry-run"), "acks=all then succeeds with 1 replica.",
		)
	}, time.Minute, 20*time.Millisecond)
}

func TestTopicAlterResumesInterruptedReplicationFactorChange(t *testing.T) {
	t.Parallel()
	testtier.Require(t, testtier.Release)
	// Without tasks, as on Apache Kafka, no broker takes over from the command.
	s := newTestCLI(t, testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 2, "replica.fetch.max.bytes=2000",
		"offsets.topic.num.partitions=1", "offsets.topic.replication.factor=2").Addrs()[0])
	require.Contains(t, s.run("", "topic", "create", "orders", "-p", "1", "-r", "1"), "Created")
	for range 4 { // The throttle applies between batches.
		value := make([]byte, 200_000)
		_, _ = rand.Read(value)
		require.Empty(t, s.run("", "produce", "orders", hex.EncodeToString(value)))
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	done := make(chan error, 1)
	go func() {
		done <- s.execute(
			ctx, "", new(bytes.Buffer), new(bytes.Buffer), "topic", "alter", "orders", "-r", "2", "--throttle", "1000",
		)
	}()
	status := func() string { return s.run("", "cluster", "balance", "status") }
	require.Eventually(t, func() bool { return strings.Contains(status(), "orders-0") }, time.Minute,
		100*time.Millisecond)
	interrupt()
	require.ErrorIs(t, <-done, errFactorChangeInterrupted)
	require.Regexp(t, `(?s)throttles are still set.*The replication factor of topic orders is to become 2`, status())

	require.Contains(t, s.run("", "topic", "alter", "orders", "-r", "2"), "Changed topic orders.\n")
	require.Equal(t, "The balancer is not running.\n", status())
	require.Contains(t, s.run("", "topic", "list", "orders", "-o", "json"), `"replicationFactor": 2,`)
}

func TestConsumeIsolationLevel(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	require.Regexp(t, `^created topic .*\n$`, s.run("", "produce", "orders", "plain", "--brokers", s.broker))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.broker), kgo.TransactionalID("txn"))
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t,
		producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("open")}).FirstErr())
	const blocked = "warning: an open transaction blocks orders-0 at offset 1; to read past it, " +
		"use --isolation-level read_uncommitted\n"
	for flag, want := range map[string]string{
		"--from-beginning":                   "plain\n" + blocked,
		"--isolation-level=read_uncommitted": "plain\nopen\n",
		"--isolation-level=read_committed":   "plain\n" + blocked,
		"--committed":                        "plain\n" + blocked,
		"-Xisolation.level=read_uncommitted": "plain\nopen\n",
	} {
		require.Equal(t, want, s.run("", "consume", "orders", "--bootstrap-server", s.broker, "-f", `%s\n`, flag), flag)
	}
}

func TestOnlyClosestNamesAreSuggested(t *testing.T) {
	t.Parallel()
	require.Equal(t, []string{"E3", "e1", "l3"}, suggestNames("e3", []string{"a", "b1", "e1", "E3", "l3", "orders"}))
}

func TestCertificateErrorSuggestsTruststore(t *testing.T) {
	err := new(session).bootstrapError(fmt.Errorf("unable to dial: %w", x509.UnknownAuthorityError{}))
	require.ErrorContains(t, err, "ssl.truststore.location")
	require.NotContains(t, err.Error(), "Start a broker")
}

func TestUnresponsiveBootstrapServerIsSkipped(t *testing.T) {
	t.Parallel()
	paused, err := net.Listen("tcp", "127.0.0.1:0") // Connections succeed but are never served.
	require.NoError(t, err)
	defer func() { _ = paused.Close() }()
	s := newTestCLI(t, paused.Addr().String()+","+startBroker(t).Addr)
	require.Contains(t, s.run("", "cluster", "health"), "Cluster is healthy")
}

func TestTimeoutNamesMissingController(t *testing.T) {
	t.Parallel()
	testtier.Require(t, testtier.Release)
	nodes := starter().StartWithDedicatedController(t, 1)
	s := newTestCLI(t, nodes.Node(1).Addr)
	nodes.KillNode(brokertest.ControllerID)
	// On an overloaded host, the diagnosis itself can time out.
	text := ""
	for i := 0; i < 4 && !strings.Contains(text, "no controller quorum"); i++ {
		text = s.run("", "topic", "create", "orders")
	}
	require.Contains(t, text, "no controller quorum: controller 100 is unavailable")
}

func TestMinISRAboveReplicationFactorWarns(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	require.Contains(t, s.run("", "topic", "create", "a", "-c", "min.insync.replicas=2"),
		"exceeds the replication factor of topic a (1)")
	require.Contains(t, s.run("", "topic", "alter", "a", "-c", "min.insync.replicas=3"),
		"warning: min.insync.replicas=3 exceeds")
	require.Contains(t, s.run("", "config", "set", "min.insync.replicas=5"),
		"exceeds the number of running brokers (1)")
	require.NotContains(t, s.run("", "config", "set", "min.insync.replicas=1"), "warning")
}

func TestControllerAddressAsBootstrapServerIsReported(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 1)
	s := newTestCLI(t, nodes.Node(1).ControllerEndpoints()[0].Address())
	require.Contains(t, s.run("", "cluster", "health"), "is a controller listener")
}
