package soak

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/spec/health"
)

// waitTimeout limits each wait for a condition. It allows for a heavily loaded host.
const waitTimeout = 10 * time.Minute

// site is a cluster with TLS, SCRAM, an authorizer and a memory limit.
type site struct {
	*brokerproc.Cluster
	t    *testing.T
	name string
	// binary runs the commands, and secretsDir holds the output of `minikafka secrets`.
	binary, secretsDir string
	adminPassword      string
	admin              *kadm.Client
	// consoleURLs and registryURLs are in the order of Nodes.
	consoleURLs, registryURLs []string
}

func currentBinary(t *testing.T) string {
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	return binary
}

// newSite configures combined nodes without starting them.
func newSite(t *testing.T, name string, nodes int, quorum brokerproc.Quorum) *site {
	s := &site{t: t, name: name, binary: currentBinary(t), secretsDir: filepath.Join(t.TempDir(), "secrets")}
	out, err := exec.Command(s.binary, "secrets", s.secretsDir, "--tls", "127.0.0.1", "--sasl").CombinedOutput()
	require.NoError(t, err, "%s", out)
	s.adminPassword = regexp.MustCompile(`name=admin,password=(\w+)`).FindStringSubmatch(s.readSecret("users"))[1]

	spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, nodes, s.properties(nodes)...)
	spec.Quorum = quorum
	spec.NodeTimeout = waitTimeout
	spec.TLS = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	require.True(t, spec.TLS.RootCAs.AppendCertsFromPEM([]byte(s.readSecret("ca.pem"))))
	spec.ClientOptions = []kgo.Opt{kgo.SASL(s.adminLogin())}
	for i := range spec.InitialNodes {
		node := &spec.InitialNodes[i]
		node.Args = []string{"--add-scram", "@" + s.secretPath("users")}
		node.Env = []string{
			"GOMEMLIMIT=256MiB",
			"KAFKA_OPTS=-Djava.security.auth.login.config=" + s.secretPath("jaas.conf"),
		}
		console := brokerproc.MustFreeAddr(t)
		node.Properties = []string{"minikafka.http.listeners=" + console}
		s.consoleURLs = append(s.consoleURLs, "http://"+console)
		s.registryURLs = append(s.registryURLs, "http://"+brokerproc.MustFreeAddr(t))
	}
	s.Cluster = brokerproc.NewCluster(t, spec)
	s.admin = kadm.NewClient(s.Client())
	return s
}

// properties shortens the periods of the brokers' maintenance, so that it reaches a steady state during
// the warm-up.
func (s *site) properties(nodes int) []string {
	return []string{
		"listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL",
		"inter.broker.listener.name=PLAINTEXT",
		"ssl.keystore.type=PEM",
		"ssl.keystore.location=" + s.secretPath("node.pem"),
		"ssl.truststore.type=PEM",
		"ssl.truststore.location=" + s.secretPath("ca.pem"),
		"sasl.enabled.mechanisms=SCRAM-SHA-512",
		"sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
		"sasl.mechanism.controller.protocol=SCRAM-SHA-512",
		"connections.max.reauth.ms=240000",
		"delegation.token.secret.key=soak",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin;User:node",
		"minikafka.http.metrics.token=" + metricsToken,

		"auto.create.topics.enable=false",
		fmt.Sprint("default.replication.factor=", nodes),
		fmt.Sprint("min.insync.replicas=", max(nodes-1, 1)),
		"offsets.topic.num.partitions=4",
		"transaction.state.log.num.partitions=3",
		"share.coordinator.state.topic.num.partitions=3",
		"group.share.delivery.count.limit=10",

		"log.roll.ms=30000",
		"log.retention.check.interval.ms=10000",
		"log.segment.delete.delay.ms=10000",
		"log.cleaner.backoff.ms=5000",
		"log.cleaner.min.cleanable.ratio=0.1",
		"log.cleaner.delete.retention.ms=300000",
		"producer.id.expiration.ms=600000",
		"leader.imbalance.check.interval.seconds=20",
		"metadata.log.max.snapshot.interval.ms=60000",
		"minikafka.log.scrub.interval.ms=30000",
	}
}

func (s *site) secretPath(name string) string { return filepath.Join(s.secretsDir, name) }

func (s *site) readSecret(name string) string {
	text, err := os.ReadFile(s.secretPath(name))
	require.NoError(s.t, err)
	return string(text)
}

func login(user, password string) sasl.Mechanism {
	return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
}

func (s *site) adminLogin() sasl.Mechanism { return login("admin", s.adminPassword) }

func (s *site) configure(properties ...string) {
	for _, b := range s.Nodes {
		require.NoError(s.t, b.Configure(properties...))
	}
}

func (s *site) enableRegistry() {
	for i, b := range s.Nodes {
		addr := strings.TrimPrefix(s.registryURLs[i], "http://")
		require.NoError(s.t, b.Configure("minikafka.schema.registry.listeners="+addr))
	}
}

// formatDynamicQuorum formats the storage of all nodes as the initial voters (KIP-853).
func (s *site) formatDynamicQuorum() {
	var voters []string
	for _, b := range s.Nodes {
		voters = append(voters, fmt.Sprintf("%d@%s:AQAAAAAAAAAAAAAAAAAA%dA", b.ID, b.ControllerAddr, b.ID))
	}
	for _, b := range s.Nodes {
		cmd := exec.Command(s.binary, "storage", "format", "--config", b.PropertiesPath(),
			"--cluster-id", brokerproc.DefaultClusterID, "--initial-controllers", strings.Join(voters, ","))
		cmd.Args, cmd.Env = append(cmd.Args, b.Args...), b.Env
		out, err := cmd.CombinedOutput()
		require.NoError(s.t, err, "%s", out)
	}
}

func (s *site) start() {
	require.NoError(s.t, s.Run())
	s.awaitHealthy()
}

// clientOptions returns the options of a user's client, followed by opts.
func (s *site) clientOptions(user sasl.Mechanism, opts ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(s.Seeds...),
		kgo.DialTLSConfig(s.TLS),
		kgo.SASL(user),
		kgo.MetadataMinAge(500 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, opts...)
}

// newClient differs from Cluster.Client in that the caller closes the client, and any goroutine may call it.
func (s *site) newClient(user sasl.Mechanism, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(s.clientOptions(user, opts...)...)
	if err != nil {
		panic(err) // The options are invalid.
	}
	return client
}

// command runs a command as the super user, and returns its standard output.
func (s *site) command(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, s.binary, args...)
	cmd.Env = append(os.Environ(),
		"MINIKAFKA_BROKERS="+s.Addr(), "MINIKAFKA_COMMAND_CONFIG="+s.secretPath("client.properties"))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("minikafka %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

func (s *site) mustCommand(args ...string) string {
	s.t.Helper()
	out, err := s.command(s.t.Context(), args...)
	require.NoError(s.t, err)
	return out
}

// await is like Cluster.Await, but polls less often to save CPU time.
func (s *site) await(description string, check func(context.Context) error) {
	s.t.Helper()
	brokerproc.Await(s.t, waitTimeout, s.name+": "+description, func(ctx context.Context) error {
		err := check(ctx)
		if err != nil {
			sleep(ctx, time.Second)
		}
		return err
	})
}

func (s *site) awaitCommand(args ...string) {
	s.t.Helper()
	s.await(strings.Join(args, " "), func(ctx context.Context) error {
		_, err := s.command(ctx, args...)
		return err
	})
}

func (s *site) awaitHealthy() {
	s.t.Helper()
	s.awaitCommand("cluster", "health", "--wait", "20s")
}

// awaitRecovery is like awaitHealthy, but accepts failing background tasks. On an overloaded host, one of
// them has nearly always missed a deadline recently. The progress checks cover the tasks instead.
func (s *site) awaitRecovery() {
	s.t.Helper()
	s.await("recovery", func(ctx context.Context) error {
		out, err := s.command(ctx, "cluster", "health", "--wait", "3s", "-o", "json")
		var report health.Report
		if err == nil || json.Unmarshal([]byte(out), &report) != nil || len(report.Problems) == 0 {
			return err
		}
		if slices.ContainsFunc(report.Problems, func(p health.Problem) bool { return p.Code != health.TaskFailing }) {
			return err
		}
		return nil
	})
}

// readLogs reads topics from their start offsets to at least their current end offsets.
func (s *site) readLogs(ctx context.Context, topics ...string) (map[history.Partition]partitionLog, error) {
	client := s.newClient(s.adminLogin(), kgo.ConsumeTopics(topics...),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(500*time.Millisecond))
	defer client.Close()
	starts, startErr := kadm.NewClient(client).ListStartOffsets(ctx, topics...)
	ends, endErr := kadm.NewClient(client).ListEndOffsets(ctx, topics...)
	if err := errors.Join(startErr, endErr, starts.Error(), ends.Error()); err != nil {
		return nil, err
	}
	logs := map[history.Partition]partitionLog{}
	unread := map[history.Partition]bool{}
	ends.Each(func(end kadm.ListedOffset) {
		p := history.Partition{Topic: end.Topic, Index: end.Partition}
		start := starts[p.Topic][p.Index].Offset
		logs[p] = partitionLog{topic: p.Topic, partition: p.Index, start: start, end: end.Offset}
		if start < end.Offset {
			unread[p] = true
		}
	})
	for len(unread) > 0 {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("failed to read %v to the end: %w", unread, ctx.Err())
		}
		for r := range client.PollFetches(ctx).RecordsAll() {
			p := partitionOf(r)
			l := logs[p]
			if !r.Attrs.IsControl() {
				l.records = append(l.records, r)
			}
			if logs[p] = l; r.Offset+1 >= l.end {
				delete(unread, p)
			}
		}
	}
	return logs, nil
}

func (s *site) mustReadLogs(topics ...string) (logs map[history.Partition]partitionLog) {
	s.t.Helper()
	s.await("the records", func(context.Context) (err error) {
		ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout/2)
		defer cancel()
		logs, err = s.readLogs(ctx, topics...)
		return err
	})
	return logs
}

// checkOutput fails the test if a node has panicked or logged an unexpected error.
func (s *site) checkOutput() {
	for _, b := range s.Nodes {
		if lines := unexpectedLogLines(b.Log()); len(lines) > 0 {
			s.t.Errorf("%s node %d logged %d unexpected lines:\n%s",
				s.name, b.ID, len(lines), strings.Join(lines[:min(len(lines), 10)], "\n"))
		}
	}
}

func partitionOf(r *kgo.Record) history.Partition {
	return history.Partition{Topic: r.Topic, Index: r.Partition}
}

// sleep reports whether d has elapsed before ctx is done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// poll calls check every second until it returns nil or ctx is done, and returns its last result.
func poll(ctx context.Context, check func() error) error {
	for {
		if err := check(); err == nil || !sleep(ctx, time.Second) {
			return err
		}
	}
}

func randomElement[T any](list []T) T { return list[rand.IntN(len(list))] }

// replaceFile writes a file atomically, because brokers read it concurrently.
func replaceFile(path, text string) error {
	return errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path))
}

// requireEqualLogs fails the test unless replica has the records of source.
func requireEqualLogs(t *testing.T, name string, source, replica map[history.Partition]partitionLog) {
	t.Helper()
	records := 0
	for p, l := range source {
		require.Contains(t, replica, p, name)
		isCompacted := slices.Contains([]string{compactedTopic, schemasTopic}, p.Topic)
		require.NoError(t, checkCopy(l, replica[p], isCompacted), "%s, partition %v", name, p)
		records += len(l.records)
	}
	require.Positive(t, records)
	t.Logf("the %s equals the source: %d records in %d partitions", name, records, len(source))
}
