//go:build unix

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
)

// withSchemaRegistry is a property that serves the schema registry on a free port of each broker.
const withSchemaRegistry = "minikafka.schema.registry.listeners=127.0.0.1:0"

const withActivity = "minikafka.activity.enable=true"

// exampleContext describes the situation that the help examples matching pattern assume, beyond a
// broker with topic orders and the files in exampleFiles.
type exampleContext struct {
	pattern    string
	nodes      int
	properties []string
	// script runs before the example. $OTHER is the address of a second cluster if the example or
	// the script names one.
	script  string
	prepare func(t *testing.T, addr string)
	// until is output after which the example is interrupted, because it does not exit by itself.
	until string
	// asks is set if the example asks for confirmation on a terminal.
	asks bool
}

//nolint:lll // multi-line string literal
const holdLock = `minikafka lock run nightly -- sh -c 'echo $MINIKAFKA_LOCK_TOKEN >token; exec sleep 600' >/dev/null 2>&1 &
until [ -s token ]; do sleep 0.02; done; export MINIKAFKA_LOCK_TOKEN=$(cat token)`

// startSites runs two clusters as processes, because brokertest does not run the mirror sync task.
//
//nolint:lll // multi-line string literal
const startSites = `serve() { minikafka --data-dir $1 --listen $2 --http none >$1.log 2>&1 & minikafka cluster health --wait 1m -b $2; }
serve east $EAST; serve west $WEST; minikafka produce orders tea -b $EAST; export MINIKAFKA_BROKERS=$WEST
`

const (
	createMirror = startSites + "minikafka mirror create dr --from $EAST; until minikafka mirror show dr --max-rpo 1m; do sleep 0.1; done\n"
	failOver     = createMirror + "minikafka mirror failover dr\n"
	testStandby  = createMirror + "minikafka mirror failover dr --topic orders --allow-data-loss\n"
)

// startDev returns a script that runs the development mode with topic orders, and its control port at $EAST.
func startDev(nodes int) string {
	return fmt.Sprintf(`minikafka dev --fixture --nodes %d --topic orders --control-port ${EAST#*:} >ready 2>dev.log &
until [ -s ready ]; do kill -0 $!; sleep 0.02; done
export MINIKAFKA_BROKERS=$(sed -E 's/.*"bootstrapServers":"([^"]*)".*/\1/' ready)
`, nodes)
}

const consumeAsBilling = `minikafka produce orders tea; minikafka consume orders --group billing -n 1
minikafka consume orders --group billing --follow >consumer.log 2>&1 &
until minikafka group show billing | grep Stable; do sleep 0.05; done`

const createBackups = "for i in 1 2 3; do minikafka backup create --url backups; done\n"

var exampleContexts = []exampleContext{
	{
		pattern: `^minikafka acl`,
		properties: []string{
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:ANONYMOUS",
		},
		script: "minikafka acl allow alice read --topic orders",
	},
	{pattern: `^minikafka apply .*--watch`, until: "shop.orders"},
	{
		pattern: `^minikafka backup adopt`,
		script: "minikafka --listen $EAST --http none --override minikafka.backup.url=$PWD/backups >log 2>&1 &\n" +
			"export MINIKAFKA_BROKERS=$EAST; until minikafka backup adopt --dry-run; do sleep 0.1; done",
	},
	{pattern: `^minikafka backup restore latest`, script: createBackups + "minikafka topic delete orders"},
	{pattern: `^minikafka backup (delete|list|restore|show|verify)`, script: createBackups},
	{pattern: `^minikafka diff`, script: "minikafka apply -f cluster.yaml"},
	{pattern: `^minikafka broker (decommission|stray delete 4)`, nodes: 5},
	{pattern: `^minikafka broker recommission`, nodes: 5, script: "minikafka broker decommission 3 --max-disk 100"},
	{pattern: `^minikafka broker uncordon`, nodes: 3, script: "minikafka broker cordon 3"},
	{pattern: `^minikafka (broker|cluster (autoscale|check-restart))`, nodes: 3},
	{pattern: `^minikafka config unset`, script: "minikafka config set log.retention.ms=7d"},
	{pattern: `^minikafka consume .*(--follow|--group)`, until: "tea"},
	{pattern: `^minikafka consume .*--offset 100`, script: "seq 300 | minikafka produce orders"},
	{pattern: `^minikafka consume (orders payments|prices)`, script: "minikafka topic create payments prices"},
	{
		pattern: `^minikafka copy .*--from`,
		script: `minikafka profile create staging -b $OTHER; minikafka profile create local -b $MINIKAFKA_BROKERS
minikafka topic purge orders
minikafka produce orders -k 1 '{"country":"DE","customer":{"email":"ada@mail.org"}}' -b $OTHER`,
	},
	{
		pattern: `^minikafka copy .*--keep`,
		script: `minikafka topic purge orders
minikafka produce orders '{"customer":{"name":"Ada"},"product":{"name":"tea"}}'`,
	},
	{pattern: `^minikafka group remove-member billing worker-1`, prepare: joinAsStaticMember},
	// The steps take half a minute, and the suite events runs them.
	{pattern: `^minikafka group test`, script: startDev(1) + consumeAsBilling, until: "FAILURE"},
	{
		pattern: `^minikafka group delete --regex`,
		script:  "minikafka consume orders --group console-consumer-1 -n 1",
		asks:    true,
	},
	{pattern: `^minikafka topic delete --regex`, script: "minikafka topic create test-1", asks: true},
	{
		pattern: `^minikafka redrive`,
		script: `minikafka produce orders-dlt '{"currency":"","error":"timeout"}' -H kafka_dlt-original-topic=orders
minikafka produce failed-orders tea`,
		asks: true,
	},
	{pattern: `^minikafka group`, script: "minikafka consume orders --group billing -n 1"},
	{pattern: `^minikafka inject (evict|fail-commit|rebalance|replay)`, script: startDev(1) + consumeAsBilling},
	{pattern: `^minikafka inject move-leader`, script: startDev(2)},
	{pattern: `^minikafka inject`, script: startDev(1)},
	{pattern: `^minikafka lock (break|check|show nightly)`, script: holdLock},
	{
		pattern: `^minikafka lock show .*--follow`,
		script:  "minikafka lock run scheduler -- true",
		until:   "scheduler",
	},
	{pattern: `^minikafka trace .*--follow`, properties: []string{withActivity}, until: "produced"},
	{pattern: `^minikafka trace`, properties: []string{withActivity}},
	{pattern: `^minikafka mirror create`, script: startSites},
	{pattern: `^minikafka mirror delete`, script: failOver},
	{pattern: `^minikafka mirror resync`, script: testStandby},
	{pattern: `^minikafka mirror failback`, script: failOver + "MINIKAFKA_BROKERS=$EAST"},
	{pattern: `^minikafka mirror resume`, script: createMirror + "minikafka mirror pause dr"},
	{
		pattern: `^minikafka mirror unfreeze`,
		script:  createMirror + "minikafka mirror promote dr; MINIKAFKA_BROKERS=$EAST",
	},
	{pattern: `^minikafka mirror`, script: createMirror},
	{
		pattern: `^minikafka profile (delete|show|use)`,
		script:  "minikafka profile create local -b $MINIKAFKA_BROKERS; minikafka profile create prod -b other:1",
	},
	{pattern: `--keep-partitions`, script: "minikafka topic create copy"},
	{pattern: `^minikafka quota unset`, script: "minikafka quota set producer_byte_rate=1MB --user alice"},
	{pattern: `^minikafka schema (import|check)`, properties: []string{withSchemaRegistry}},
	{
		pattern:    `^minikafka schema|--schema |--decode`,
		properties: []string{withSchemaRegistry},
		script: `minikafka schema register customer.proto customer.proto
minikafka schema register orders-value order.avsc
sed s/int/long/ order.avsc | minikafka schema register orders-value -`,
	},
	{pattern: `^minikafka topic create`, script: "minikafka topic delete orders"},
	{pattern: `^minikafka transaction (abort|show) `, prepare: beginTransaction},
	{
		pattern: `^minikafka transaction abort-hanging`,
		prepare: beginTransaction,
		script:  "minikafka topic delete __transaction_state --force",
	},
	{pattern: `^minikafka storage info`, script: "minikafka storage format -t example -c server.properties"},
	{
		pattern: `^minikafka health --wait`,
		script:  "export KAFKA_LISTENERS=PLAINTEXT://$MINIKAFKA_BROKERS; unset MINIKAFKA_BROKERS",
	},
	{pattern: `^minikafka user delete`, script: "minikafka user create alice <password.txt"},
}

// parsedOnly matches the examples that TestHelpExamplesRun omits, because they listen on the default ports or need
// a stopped node's files or an Apache Kafka cluster. TestEveryExampleParses covers them.
var parsedOnly = regexp.MustCompile(
	`^minikafka($| -| (dev|env|server|console|container|dump-log|migrate|storage recover-quorum)\b)`)

// exampleValues replaces the values in examples that depend on the reader's environment, and those
// that would make the test slow.
var exampleValues = strings.NewReplacer(
	"http://old-registry:8081", "$REGISTRY", "https://old-registry", "$REGISTRY",
	"kafka-1:9092 --from-registry http://registry:8081", "$OTHER --from-registry $REGISTRY",
	"other:9092", "$OTHER", "/etc/minikafka/", "./", "--token 41", "--token $MINIKAFKA_LOCK_TOKEN", "--start-offset 42",
	"--start-offset 1",
	"east:9092", "$EAST", "east:9093", "$EAST", "west:9092", "$WEST", "--max-disk 95", "--max-disk 100",
	"/mnt/backups", "backups", "'s3://backups/prod?endpoint=http://s3.internal:8333'", "backups",
	" 41 42 --url", " 1 2 --url", " 42 --url", " 3 --url", "--until 2h", "--until 1ms",
	"--to 42", "--to 1", "--duration 1m", "--duration 100ms", "-n 1000000", "-n 1000",
)

const exampleState = "version: 1\nscope:\n  prefixes: [shop.]\ntopics:\n  shop.orders:\n    partitions: 2\n...\n"

var exampleFiles = map[string]string{
	"cluster.yaml": exampleState, "state/shop.yaml": exampleState, "password.txt": "secret\n",
	"east.properties": "security.protocol=PLAINTEXT\n", "new-password.properties": "security.protocol=PLAINTEXT\n",
	"server.properties": "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n" +
		"controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:9093\nlog.dirs=data\n",
	"order.avsc":     `{"type":"record","name":"O","fields":[{"name":"id","type":"int"},{"name":"item","type":"string"}]}`,
	"order.proto":    `syntax = "proto3"; import "customer.proto"; message Order { Customer customer = 1; }`,
	"customer.proto": `syntax = "proto3"; message Customer {}`, "old.properties": "basic.auth.credentials.source=URL\n",
	"orders.csv": "id,item\n1,tea\n",
	"job":        "#!/bin/sh\n", "scheduler": "#!/bin/sh\n", "bin/ssh": "#!/bin/sh\n", "bin/make": "#!/bin/sh\n",
}

func beginTransaction(t *testing.T, addr string) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(addr),
		kgo.TransactionalID("payments-1"),
		kgo.DefaultProduceTopic("orders"),
		kgo.TransactionTimeout(10*time.Minute),
	)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	require.NoError(t, client.BeginTransaction())
	require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
}

func joinAsStaticMember(t *testing.T, addr string) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(addr), kgo.ConsumerGroup("billing"), kgo.InstanceID("worker-1"), kgo.ConsumeTopics("orders"))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	require.NoError(t, client.PollFetches(t.Context()).Err())
}

func helpExamples(cmd *cobra.Command) (examples []string) {
	for line := range strings.Lines(cmd.Example) {
		if line = strings.TrimSpace(line); line != "" {
			examples = append(examples, line)
		}
	}
	for _, child := range cmd.Commands() {
		examples = append(examples, helpExamples(child)...)
	}
	return examples
}

func TestHelpExamplesRun(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	binary, err := filepath.Abs(testBinary(t))
	require.NoError(t, err)
	examples := helpExamples(rootCommand())
	slices.Sort(examples)
	examples = slices.DeleteFunc(slices.Compact(examples), parsedOnly.MatchString)
	require.Greater(t, len(examples), 80)
	contexts := map[string]exampleContext{}
	for _, c := range exampleContexts {
		matched := false
		for _, example := range examples {
			if _, taken := contexts[example]; !taken && regexp.MustCompile(c.pattern).MatchString(example) {
				contexts[example], matched = c, true
			}
		}
		require.True(t, matched, "no example matches %s", c.pattern)
	}
	for _, example := range examples {
		t.Run(example, func(t *testing.T) {
			t.Parallel()
			runExample(t, binary, example, contexts[example])
		})
	}
}

// startExampleCluster returns the environment variables for the clusters that script uses.
func startExampleCluster(t *testing.T, script string, c exampleContext) (env []string) {
	if strings.Contains(script, "$EAST") {
		return []string{"EAST=" + testport.Addr(t), "WEST=" + testport.Addr(t)}
	}
	starter := testcluster.Starter{NewTasks: brokertasks.New, SchemaRegistry: brokerregistry.New, SkipFsync: true}
	cluster := starter.StartCluster(t, cmp.Or(c.nodes, 1), c.properties...)
	cluster.CreateTopic("orders", 1)
	cluster.Seed("orders", "tea")
	if c.prepare != nil {
		c.prepare(t, cluster.Addrs()[0])
	}
	if strings.Contains(script, "$REGISTRY") {
		env = append(env, "REGISTRY="+starter.Start(t, withSchemaRegistry).SchemaRegistryURL())
	}
	if strings.Contains(script, "$OTHER") {
		other := starter.Start(t)
		other.CreateTopic("payments", 1)
		env = append(env, "OTHER="+other.Addr)
	}
	return append(env, "MINIKAFKA_BROKERS="+strings.Join(cluster.Addrs(), ","))
}

func createExampleDir(t *testing.T, binary string) string {
	dir := t.TempDir()
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprint(w, exampleState)
	}))
	t.Cleanup(store.Close)
	write := func(name, content string) {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		// A concurrent fork must not inherit the descriptor, or running the file fails with ETXTBSY.
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
		require.NoError(t, os.WriteFile(path, []byte(content), 0o700))
	}
	for name, content := range exampleFiles {
		write(name, content)
	}
	write("admin.properties",
		"config.providers=consul\nconfig.providers.consul.class=http\nconfig.providers.consul.param.url="+store.URL+
			"\n")
	require.NoError(t, os.Symlink(binary, filepath.Join(dir, "bin", "minikafka")))
	return dir
}

// startProcessGroup starts cmd. At the end of the test, it kills cmd's background jobs and waits until they have
// exited, because until then they can create files in a directory that is being removed.
func startProcessGroup(t *testing.T, cmd *exec.Cmd) {
	// The jobs are not our children, so we cannot wait for them. But each inherits the pipe, and its exit closes it.
	exited, inherited, err := os.Pipe()
	require.NoError(t, err)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.ExtraFiles = []*os.File{inherited}
	require.NoError(t, cmd.Start())
	require.NoError(t, inherited.Close())
	t.Cleanup(func() {
		defer func() { _ = exited.Close() }()
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		require.NoError(t, exited.SetReadDeadline(time.Now().Add(time.Minute)))
		_, err := io.ReadAll(exited)
		require.NoError(t, err, "a background job is still running")
	})
}

func runExample(t *testing.T, binary, example string, c exampleContext) {
	command := exampleValues.Replace(example)
	if strings.HasPrefix(command, "minikafka perf ") && !strings.Contains(command, " -n ") {
		command += " -n 1000"
	}
	if strings.HasPrefix(command, "minikafka broker decommission") { // The host's disk may be nearly full.
		command += " --max-disk 100"
	}
	if strings.HasPrefix(command, "minikafka inject ") || strings.HasPrefix(command, "minikafka group test ") {
		command += " --control-url http://$EAST"
	}
	if c.asks {
		command += " --yes"
	}
	if c.until != "" {
		command = "exec " + command
	}
	script := "{ :\n" + c.script + "\n} >/dev/null\n" + command
	dir := createExampleDir(t, binary)
	output, err := os.Create(filepath.Join(dir, "output"))
	require.NoError(t, err)
	defer func() { _ = output.Close() }()
	readOutput := func() string {
		data, _ := os.ReadFile(output.Name())
		return string(data)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, output, output
	cmd.Env = append(startExampleCluster(t, script, c), "HOME="+dir,
		"PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	startProcessGroup(t, cmd)
	if c.until != "" {
		for !strings.Contains(readOutput(), c.until) {
			require.NoError(t, ctx.Err(), readOutput())
			time.Sleep(10 * time.Millisecond)
		}
		require.NoError(t, cmd.Process.Signal(os.Interrupt))
	}
	if err := cmd.Wait(); c.until == "" || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGINT {
		require.NoError(t, err, readOutput())
	}
}
