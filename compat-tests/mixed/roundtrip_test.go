//go:build kafka

package mixed

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/compat-tests/brokerproc"
	"minikafka/compat-tests/txncheck"
	"minikafka/compat-tests/txncheck/history"
)

var wholeMigration = flag.Bool("migration", false, "move a whole cluster to us and back, which takes minutes")

// The clients of txncheck.
const producers, copiers, plains = 3, 2, 1

// roundTrip is a migration of all nodes.
type roundTrip struct {
	*migration
	has       *belongings
	clusterID string
	first     []*brokerproc.Broker // nodes 1 to 3
	seeds     []string             // their addresses: no client is told any other

	mu    sync.Mutex
	last  map[string]time.Time // by client: when it last committed
	pause time.Duration        // the longest between two commits of one client, in this step
}

// TestClusterMovesToUsAndBack follows docs/migration.md from what most have: three nodes of Apache Kafka, each broker and controller,
// in a static quorum. Half way no process of Apache Kafka is left, and in the end none of ours.
func TestClusterMovesToUsAndBack(t *testing.T) {
	if !*wholeMigration {
		t.Skip("make migration")
	}
	r := startRoundTrip(t)
	_, err := r.admin.CreateTopic(t.Context(), int32(len(codecs)), 3, nil, "t")
	require.NoError(t, err)
	load := startPacedLoad(r.cluster, "t", []string{"readers", "others"}, time.Second)
	result, err := txncheck.Run(t.Context(), txncheck.Config{
		Broker: started{addrs: r.seeds}, Replicas: 3, MorePartitions: 82, Producers: producers, Copiers: copiers, Plains: plains,
		Steady: true, Committed: r.committed, Duration: time.Hour, TxnTimeout: time.Minute, Slack: 20 * time.Second, Log: t.Logf,
		Disturb: func(context.Context) error { r.thereAndBack(); return nil },
	})
	require.NoError(t, err)
	report := history.Check(result.History)
	t.Log(result.Text(report))
	load.end("t")
	require.Empty(t, report.Anomalies[:min(len(report.Anomalies), 30)])
	require.Zero(t, result.Restarts, "clients that could not go on")
	require.Equal(t, 100, len(result.History.Logs)+len(codecs), "partitions with records")
}

// started is a cluster that txncheck neither starts nor stops.
type started struct {
	txncheck.Broker
	addrs []string
}

func (s started) Addr() string { return strings.Join(s.addrs, ",") }
func (s started) Run() error   { return nil }

func startRoundTrip(t *testing.T) *roundTrip {
	t.Helper()
	r := &roundTrip{migration: &migration{cluster: &cluster{t: t}}, last: map[string]time.Time{}}
	r.common = []string{
		"controller.listener.names=CONTROLLER", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"offsets.topic.num.partitions=6", "transaction.state.log.num.partitions=6", "min.insync.replicas=2", "log.cleaner.backoff.ms=1000",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	}
	r.first = brokerproc.StartKafkaQuorum(t, 3, r.common...)
	for _, b := range r.first {
		b.Patience = patience
		r.seeds = append(r.seeds, b.Addr)
	}
	for i := range r.nodes { // only for their addresses
		r.nodes[i] = &node{Broker: &brokerproc.Broker{Addr: r.seeds[i]}}
	}
	r.bootstrap, r.admin = r.seeds[0], kadm.NewClient(r.client())
	return r
}

func (r *roundTrip) thereAndBack() {
	var brokers, controllers []*brokerproc.Broker
	r.has = r.furnish()
	r.step("the clients begin", func() {})
	r.has.check()
	r.step("the quorum becomes dynamic", r.check)
	r.step("our brokers join", func() { brokers = r.join(ours, 4) })
	r.step("the replicas move to them", func() { r.move("1:4,2:5,3:6") })
	r.step("the old nodes become controllers alone", r.dropBrokerRole)
	r.step("our controllers take over", func() { controllers = r.controllersToUs(r.first, r.createTopic) })
	r.requireStopped(r.first)
	r.step("all nodes are ours", func() { time.Sleep(10 * time.Second) })
	r.has.check()

	r.step("Apache Kafka's brokers join", func() { r.join(apache, 7) })
	r.step("the replicas move back", func() { r.move("4:7,5:8,6:9") })
	r.step("our brokers go", func() {
		for i, b := range brokers {
			require.NoError(r.t, b.Stop())
			r.unregister(4 + i)
		}
	})
	r.step("Apache Kafka's controller takes over", func() { r.controllersBack(controllers, r.createTopic) })
	r.requireStopped(slices.Concat(brokers, controllers[1:]))
	r.step("two more join it", r.joinControllers)
	r.step("all nodes are Apache Kafka's", func() { time.Sleep(10 * time.Second) })
	r.has.check()
}

// step does something, and waits until each client of txncheck has committed after it.
func (r *roundTrip) step(name string, do func()) {
	r.t.Helper()
	began := time.Now()
	do()
	done := time.Now()
	require.Eventually(r.t, func() bool { return r.committedSince(done) == producers+copiers+plains },
		patience, 50*time.Millisecond, "%s: all clients go on", name)
	r.has.write()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.t.Logf("%s: %.1f s; longest time between two commits of a client: %.1f s", name, done.Sub(began).Seconds(), r.pause.Seconds())
	r.pause = 0
}

func (r *roundTrip) committed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, ok := r.last[id]; ok {
		r.pause = max(r.pause, time.Since(last))
	}
	r.last[id] = time.Now()
}

func (r *roundTrip) committedSince(then time.Time) (clients int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, last := range r.last {
		if last.After(then) {
			clients++
		}
	}
	return clients
}

// check learns from `migrate check` what is in the way and where the controllers are, and raises kraft.version as it says.
func (r *roundTrip) check() {
	out, err := r.try("migrate", "check", "--bootstrap-server", r.bootstrap)
	require.Error(r.t, err, out)
	require.Regexp(r.t, `(?s)STOP .* static quorum.*STOP .* are brokers, too.*\n2 of these must change`, out)
	r.clusterID = regexp.MustCompile(`cluster (\S+) with`).FindStringSubmatch(out)[1]
	addresses := regexp.MustCompile(`look for controllers at (\S+):`).FindStringSubmatch(out)[1]
	r.addresses = strings.Split(addresses, ",")
	r.common = append(r.common, "controller.quorum.bootstrap.servers="+addresses)
	r.minikafka("kafka-features", "--bootstrap-server", r.bootstrap, "upgrade", "--feature", "kraft.version=1")
}

// join starts three brokers, and has the tools ask them from now on. Apache Kafka's come back to the addresses that it had.
func (r *roundTrip) join(of kind, firstID int) (brokers []*brokerproc.Broker) {
	for i, seed := range r.seeds {
		b := r.newBroker(&node{id: int32(firstID + i), kind: of}, r.clusterID,
			append(slices.Clone(r.common), "process.roles=broker", "node.id="+strconv.Itoa(firstID+i)))
		if of == apache {
			b.Addr = seed
			require.NoError(r.t, b.Configure("listeners=PLAINTEXT://"+seed, "advertised.listeners=PLAINTEXT://"+seed))
		}
		b.Patience = patience
		brokers = append(brokers, b)
	}
	require.NoError(r.t, brokerproc.AtOnce(brokers, (*brokerproc.Broker).Run))
	r.bootstrap = brokers[0].Addr
	return brokers
}

// move has brokers take over all replicas of others. The coordinators of transactions go first and alone: an Apache Kafka that is busy
// with giving up many partitions answers as coordinator for seconds after it has ceased to be one, and fences producers that went on.
func (r *roundTrip) move(pairs string) {
	r.moveTopics(pairs, "__transaction_state")
	r.moveTopics(pairs, ".*")
}

func (r *roundTrip) moveTopics(pairs, pattern string) {
	plan := []string{"migrate", "plan", "--bootstrap-server", r.bootstrap, "--move", pairs, "--topic", pattern}
	file := filepath.Join(r.t.TempDir(), "plan.json")
	require.NoError(r.t, os.WriteFile(file, []byte(r.until(`"partitions"`, plan...)), 0o600))
	reassign := []string{"kafka-reassign-partitions", "--bootstrap-server", r.bootstrap, "--reassignment-json-file", file}
	r.minikafka(append(reassign, "--execute", "--throttle", "50000000")...)
	r.until("Clearing broker-level throttles", append(reassign, "--verify")...)
	r.until(`"partitions":[]`, plan...)
}

// until repeats a command until it succeeds and says this.
func (r *roundTrip) until(text string, args ...string) string {
	r.t.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		out, err := r.try(args...)
		if err == nil && strings.Contains(out, text) {
			return out
		}
		require.Less(r.t, time.Since(began), patience, "%v does not say %q: %v\n%s", args, text, err, out)
	}
}

// dropBrokerRole starts the first nodes again, one after the other, as controllers of a dynamic quorum and nothing else.
func (r *roundTrip) dropBrokerRole() {
	for i, b := range r.first {
		require.NoError(r.t, b.Stop())
		require.NoError(r.t, b.Configure(append(r.controller(i+1, i), "controller.quorum.voters=")...))
		b.Addr = r.addresses[i]
		require.NoError(r.t, b.Run())
		r.unregister(i + 1)
	}
	r.until("Nothing stops a migration.", "migrate", "check", "--bootstrap-server", r.bootstrap)
}

func (r *roundTrip) unregister(id int) {
	r.minikafka("kafka-cluster", "unregister", "--bootstrap-server", r.bootstrap, "--id", strconv.Itoa(id))
}

func (r *roundTrip) createTopic(name string) {
	r.until("", "kafka-topics", "--bootstrap-server", r.bootstrap, "--create", "--if-not-exists", "--topic", name, "--replication-factor", "3")
}

// joinControllers makes a quorum of three of Apache Kafka's one controller.
func (r *roundTrip) joinControllers() {
	for place := 1; place < 3; place++ {
		b, err := brokerproc.NewJoiningKafka(filepath.Join(r.t.TempDir(), fmt.Sprint("controller", 300+place)), r.clusterID, r.controller(300+place, place)...)
		require.NoError(r.t, err)
		require.NoError(r.t, r.watched(b, place).Run())
	}
	r.awaitVoters(200, 301, 302)
}

func (r *roundTrip) requireStopped(nodes []*brokerproc.Broker) {
	for _, b := range nodes {
		require.False(r.t, b.Running(), b.Dir)
	}
}
