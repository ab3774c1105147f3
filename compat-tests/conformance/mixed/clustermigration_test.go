package mixed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/faults/txncheck"
	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// Number of txncheck clients of each type.
const producers, processors, idempotentProducers = 3, 2, 1

// clusterMigration replaces all brokers and controllers of a cluster.
type clusterMigration struct {
	*migration
	preserved    *preservedState
	initialNodes []*brokerproc.Broker // nodes 1 to 3

	mu         sync.Mutex
	lastCommit map[string]time.Time // keyed by client ID
	maxPause   time.Duration        // longest gap between a client's commits in the current step
}

// The test follows docs/operations/migration.md, starting from three combined Apache Kafka nodes in
// a static quorum. It replaces all of them with minikafka nodes and then migrates back.
func TestClusterMigrationRoundTrip(t *testing.T) {
	testtier.Require(t, testtier.Endurance)
	prereq.Need(t, prereq.Kafka)
	migrateUnderLoad(t, apacheKafka, func(r *clusterMigration) {
		r.upgradeToDynamicQuorum()
		brokers, controllers := r.migrateAllNodes(miniKafka, 4, 200, r.initialNodes, r.dropBrokerRole)
		r.migrateAllNodes(apacheKafka, 7, 300, controllers, func() {
			for i, b := range brokers {
				require.NoError(t, b.Stop())
				r.unregisterBroker(4 + i)
			}
		})
		r.requireStopped(brokers)
	})
}

// The test is the first half of the round trip, for the release check.
func TestClusterMigrationFromApacheKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	migrateUnderLoad(t, apacheKafka, func(r *clusterMigration) {
		r.upgradeToDynamicQuorum()
		r.migrateAllNodes(miniKafka, 4, 200, r.initialNodes, r.dropBrokerRole)
		// Verification creates new clients, which know only the initial addresses.
		r.addBrokers(miniKafka, 7)
	})
}

func (r *clusterMigration) upgradeToDynamicQuorum() {
	r.runMigrationStep("upgrade to a dynamic quorum", func() {
		r.requireMigrationBlocked(`STOP .* static quorum.*STOP .* are brokers, too.*\n2 of these must change`)
		r.mustRunCLI("kafka-features", "--bootstrap-server", r.bootstrap, "upgrade", "--feature", "kraft.version=1")
	})
}

// The test starts from three minikafka nodes that bootstrapped their quorum without a format step.
func TestClusterMigrationToApacheKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	migrateUnderLoad(t, miniKafka, func(r *clusterMigration) {
		r.requireMigrationBlocked(`Apache Kafka 4\.4 or later.*STOP .* are brokers, too.*\n1 of these must change`)
		r.migrateAllNodes(apacheKafka, 4, 200, r.initialNodes, r.dropBrokerRole)
		// Verification creates new clients, which know only the initial addresses.
		r.addBrokers(apacheKafka, 7)
	})
}

// migrateUnderLoad starts three nodes of the given implementation and runs client workloads during
// migrate.
func migrateUnderLoad(t *testing.T, first brokerproc.Implementation, migrate func(*clusterMigration)) {
	r := startClusterMigration(t, first)
	_, err := r.admin.CreateTopic(t.Context(), int32(len(codecs)), 3, nil, "t")
	require.NoError(t, err)
	load := startPacedWorkload(r.cluster, "t", []string{"readers", "others"}, time.Second)
	var clientStarts atomic.Int64
	toleratedRestarts := 0
	result, err := txncheck.Run(t.Context(), txncheck.Config{
		Broker:              externalCluster{r.Cluster},
		Replicas:            3,
		ExtraPartitions:     82,
		Producers:           producers,
		Processors:          processors,
		IdempotentProducers: idempotentProducers,
		Steady:              true,
		OnCommit:            r.recordCommit,
		Duration:            time.Hour,
		TxnTimeout:          time.Minute,
		TxnTimeoutGrace:     20 * time.Second,
		Log:                 t.Logf,
		TLS:                 r.tls,
		SASL:                applicationSASL,
		OnClientStart:       func() { clientStarts.Add(1) },
		InjectFaults: func(context.Context) error {
			r.preserved = r.createPreservedState()
			r.runMigrationStep("start clients", func() {})
			if first == apacheKafka {
				// On a loaded host, JVMs that have just started let the first transactions time out. The
				// migration has not begun yet.
				toleratedRestarts = int(clientStarts.Load()) - producers - processors - idempotentProducers
			}
			r.preserved.verify()
			migrate(r)
			return nil
		},
	})
	require.NoError(t, err)
	report := history.Check(result.History)
	t.Log(result.Summary(report))
	load.stopAndVerify("t")
	require.Empty(t, report.Anomalies[:min(len(report.Anomalies), 30)])
	require.Equal(t, toleratedRestarts, result.Restarts, "clients restarted after a fatal error")
	require.Equal(t, 100, len(result.History.Logs)+len(codecs), "partitions with records")
}

// externalCluster is a txncheck.Broker that txncheck does not start.
type externalCluster struct{ txncheck.Broker }

func (externalCluster) Run() error { return nil }

func startClusterMigration(t *testing.T, impl brokerproc.Implementation) *clusterMigration {
	t.Helper()
	spec := brokerproc.CombinedNodes(impl, 3, "offsets.topic.num.partitions=6",
		"transaction.state.log.num.partitions=6",
		"min.insync.replicas=2", "log.cleaner.backoff.ms=1000")
	r := &clusterMigration{migration: newMigration(t, spec), lastCommit: map[string]time.Time{}}
	r.initialNodes = slices.Clone(r.Nodes)
	r.bootstrap = r.Seeds[0]
	r.createApplicationUser(r.initialNodes...)
	return r
}

// migrateAllNodes migrates to three new brokers and three new controllers, whose IDs start at
// broker and controller. The old brokers have the three preceding IDs, and retire must remove them.
func (r *clusterMigration) migrateAllNodes(
	to brokerproc.Implementation, broker, controller int, old []*brokerproc.Broker, retire func(),
) (brokers, controllers []*brokerproc.Broker) {
	r.runMigrationStep("add "+string(to)+" brokers", func() { brokers = r.addBrokers(to, broker) })
	r.runMigrationStep("reassign replicas", func() {
		r.reassignReplicas(fmt.Sprintf("%d:%d,%d:%d,%d:%d", broker-3, broker, broker-2, broker+1, broker-1, broker+2))
	})
	r.runMigrationStep("remove old brokers", func() {
		retire()
		r.awaitCLIOutput("Nothing stops a migration.", "migrate", "check", "--bootstrap-server", r.bootstrap)
	})
	r.runMigrationStep("switch to "+string(to)+" controllers", func() {
		controllers = r.replaceControllers(old, to, controller, 3, r.createTopicWithCLI)
	})
	r.requireStopped(old)
	r.runMigrationStep("run entirely on "+string(to), func() { time.Sleep(10 * time.Second) })
	r.preserved.verify()
	return brokers, controllers
}

// runMigrationStep calls do and waits until every txncheck client has committed again.
func (r *clusterMigration) runMigrationStep(name string, do func()) {
	r.t.Helper()
	start := time.Now()
	do()
	done := time.Now()
	require.Eventually(r.t,
		func() bool { return r.countCommittedSince(done) == producers+processors+idempotentProducers },
		waitTimeout, 50*time.Millisecond, "%s: not all clients resumed", name)
	r.preserved.writeCompactedTopic()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.t.Logf("%s: %.1f s; longest time between two commits of a client: %.1f s",
		name, done.Sub(start).Seconds(), r.maxPause.Seconds())
	r.maxPause = 0
}

func (r *clusterMigration) recordCommit(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, ok := r.lastCommit[id]; ok {
		r.maxPause = max(r.maxPause, time.Since(last))
	}
	r.lastCommit[id] = time.Now()
}

func (r *clusterMigration) countCommittedSince(then time.Time) (clients int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, last := range r.lastCommit {
		if last.After(then) {
			clients++
		}
	}
	return clients
}

// requireMigrationBlocked requires `migrate check` to fail with output that matches wantPattern. The
// output must include the cluster ID and controller addresses with which new nodes are configured.
func (r *clusterMigration) requireMigrationBlocked(wantPattern string) {
	out, err := r.runCLI("migrate", "check", "--bootstrap-server", r.bootstrap)
	require.Error(r.t, err, out)
	require.Regexp(r.t, "(?s)"+wantPattern, out)
	id, err := r.ClusterID()
	require.NoError(r.t, err)
	require.Contains(r.t, out, "cluster "+id+" with")
	require.Contains(r.t, out, "look for controllers at "+strings.Join(r.controllerAddrs, ",")+":")
	r.Quorum = brokerproc.DynamicQuorum
}

// addBrokers starts three brokers and points the CLI tools at them. Brokers 7 to 9 reuse the
// addresses of nodes 1 to 3.
func (r *clusterMigration) addBrokers(impl brokerproc.Implementation, firstID int) (brokers []*brokerproc.Broker) {
	for i, seed := range r.Seeds {
		spec := brokerproc.NodeSpec{ID: int32(firstID + i), Roles: brokerproc.BrokerOnly, Implementation: impl}
		if firstID > 6 {
			spec.Addr = seed
		}
		brokers = append(brokers, r.Create(spec))
	}
	require.NoError(r.t, brokerproc.ForEachConcurrently(brokers, (*brokerproc.Broker).Run))
	r.bootstrap = brokers[0].Addr
	return brokers
}

// reassignReplicas moves all replicas according to brokerMap. __transaction_state moves first and
// separately: an Apache Kafka broker that is shedding many partitions keeps acting as coordinator
// for seconds after losing leadership, and fences live producers.
func (r *clusterMigration) reassignReplicas(brokerMap string) {
	r.reassignTopics(brokerMap, "__transaction_state")
	r.reassignTopics(brokerMap, ".*")
}

func (r *clusterMigration) reassignTopics(brokerMap, pattern string) {
	plan := []string{
		"migrate", "plan", "--bootstrap-server", r.bootstrap, "--broker-map", brokerMap, "--topic", pattern,
	}
	file := filepath.Join(r.t.TempDir(), "plan.json")
	require.NoError(r.t, os.WriteFile(file, []byte(r.awaitCLIOutput(`"partitions"`, plan...)), 0o600))
	reassign := []string{
		"kafka-reassign-partitions", "--bootstrap-server", r.bootstrap, "--reassignment-json-file", file,
	}
	r.mustRunCLI(append(reassign, "--execute", "--throttle", "50000000")...)
	r.awaitCLIOutput("Clearing broker-level throttles", append(reassign, "--verify")...)
	r.awaitCLIOutput(`"partitions":[]`, plan...)
}

// awaitCLIOutput reruns a command until it succeeds and its output contains text.
func (r *clusterMigration) awaitCLIOutput(text string, args ...string) string {
	r.t.Helper()
	for start := time.Now(); ; time.Sleep(time.Second) {
		out, err := r.runCLI(args...)
		if err == nil && strings.Contains(out, text) {
			return out
		}
		require.Less(r.t, time.Since(start), waitTimeout, "output of %v does not contain %q: %v\n%s", args, text, err,
			out)
	}
}

// dropBrokerRole does a rolling restart of the initial nodes as dedicated controllers of a dynamic
// quorum.
func (r *clusterMigration) dropBrokerRole() {
	for i, b := range r.initialNodes {
		require.NoError(r.t, b.Stop())
		r.DropBrokerRole(b)
		require.NoError(r.t, b.Run())
		r.unregisterBroker(i + 1)
	}
}

func (r *clusterMigration) unregisterBroker(id int) {
	r.mustRunCLI("kafka-cluster", "unregister", "--bootstrap-server", r.bootstrap, "--id", strconv.Itoa(id))
}

func (r *clusterMigration) createTopicWithCLI(name string) {
	r.awaitCLIOutput("", "kafka-topics", "--bootstrap-server", r.bootstrap, "--create", "--if-not-exists", "--topic",
		name, "--replication-factor", "3")
}

func (r *clusterMigration) requireStopped(nodes []*brokerproc.Broker) {
	for _, b := range nodes {
		require.False(r.t, b.Running(), b.Dir)
	}
}
