//go:build kafka

package mixed

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
	has   *belongings
	first []*brokerproc.Broker // nodes 1 to 3
	seeds []string             // their addresses: no client is told any other

	mu    sync.Mutex
	last  map[string]time.Time // by client: when it last committed
	pause time.Duration        // the longest between two commits of one client, in this step
}

// TestClusterMovesToUsAndBack follows docs/operations/migration.md from what most have: three nodes of Apache Kafka, each broker and controller,
// in a static quorum. Half way no process of Apache Kafka is left, and in the end none of ours.
func TestClusterMovesToUsAndBack(t *testing.T) {
	moveUnderLoad(t, apache, func(r *roundTrip) {
		r.step("the quorum becomes dynamic", func() {
			r.check(`STOP .* static quorum.*STOP .* are brokers, too.*\n2 of these must change`)
			r.minikafka("kafka-features", "--bootstrap-server", r.bootstrap, "upgrade", "--feature", "kraft.version=1")
		})
		brokers, controllers := r.moveAll(ours, 4, 200, r.first, r.dropBrokerRole)
		r.moveAll(apache, 7, 300, controllers, func() {
			for i, b := range brokers {
				require.NoError(t, b.Stop())
				r.unregister(4 + i)
			}
		})
		r.requireStopped(brokers)
	})
}

// TestClusterMovesFromUs begins with three nodes of ours that Apache Kafka has never seen: they formed their quorum without a format step.
func TestClusterMovesFromUs(t *testing.T) {
	moveUnderLoad(t, ours, func(r *roundTrip) {
		r.check(`Apache Kafka 4\.4 or later.*STOP .* are brokers, too.*\n1 of these must change`)
		r.moveAll(apache, 4, 200, r.first, r.dropBrokerRole)
		r.join(apache, 7) // the checks have new clients, which know only the first addresses
	})
}

// moveUnderLoad starts three nodes of a kind, and has clients work while move does its steps.
func moveUnderLoad(t *testing.T, first kind, move func(*roundTrip)) {
	if !*wholeMigration {
		t.Skip("make migration")
	}
	r := startRoundTrip(t, first)
	_, err := r.admin.CreateTopic(t.Context(), int32(len(codecs)), 3, nil, "t")
	require.NoError(t, err)
	load := startPacedLoad(r.cluster, "t", []string{"readers", "others"}, time.Second)
	result, err := txncheck.Run(t.Context(), txncheck.Config{
		Broker: started{addrs: r.seeds}, Replicas: 3, MorePartitions: 82, Producers: producers, Copiers: copiers, Plains: plains,
		Steady: true, Committed: r.committed, Duration: time.Hour, TxnTimeout: time.Minute, Slack: 20 * time.Second, Log: t.Logf,
		TLS: r.tls, Login: application,
		Disturb: func(context.Context) error {
			r.has = r.furnish()
			r.step("the clients begin", func() {})
			r.has.check()
			move(r)
			return nil
		},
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

func startRoundTrip(t *testing.T, of kind) *roundTrip {
	t.Helper()
	r := &roundTrip{migration: newMigration(t), last: map[string]time.Time{}}
	r.common = append(r.common, "offsets.topic.num.partitions=6", "transaction.state.log.num.partitions=6", "min.insync.replicas=2", "log.cleaner.backoff.ms=1000")
	r.first = brokerproc.StartQuorumOf(t, 3, r.common, func(dir string, properties ...string) (b *brokerproc.Broker, err error) {
		if of == ours {
			b, err = brokerproc.New(dir, properties...)
		} else {
			b, err = brokerproc.NewKafka(dir, "AAAAAAAAQACEAAAAAAAAAA", properties...)
		}
		if err == nil {
			b.TLS, b.Patience = r.tls, 3*patience
		}
		return b, err
	})
	for _, b := range r.first {
		r.seeds = append(r.seeds, b.Addr)
	}
	for i := range r.nodes { // only for their addresses
		r.nodes[i] = &node{Broker: &brokerproc.Broker{Addr: r.seeds[i]}}
	}
	r.bootstrap = r.seeds[0]
	r.admit(r.first...)
	return r
}

// moveAll has three brokers and three controllers of a kind take over, with ids from these on. The old brokers have the three ids before; they
// end by retire.
func (r *roundTrip) moveAll(to kind, broker, controller int, old []*brokerproc.Broker, retire func()) (brokers, controllers []*brokerproc.Broker) {
	r.step("brokers of "+string(to)+" join", func() { brokers = r.join(to, broker) })
	r.step("the replicas move to them", func() {
		r.move(fmt.Sprintf("%d:%d,%d:%d,%d:%d", broker-3, broker, broker-2, broker+1, broker-1, broker+2))
	})
	r.step("the old brokers go", func() {
		retire()
		r.until("Nothing stops a migration.", "migrate", "check", "--bootstrap-server", r.bootstrap)
	})
	r.step("controllers of "+string(to)+" take over", func() { controllers = r.replaceControllers(old, to, controller, 3, r.createTopic) })
	r.requireStopped(old)
	r.step("all nodes are of "+string(to), func() { time.Sleep(10 * time.Second) })
	r.has.check()
	return brokers, controllers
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

// check learns from `migrate check` what is in the way and where the controllers are.
func (r *roundTrip) check(says string) {
	out, err := r.try("migrate", "check", "--bootstrap-server", r.bootstrap)
	require.Error(r.t, err, out)
	require.Regexp(r.t, "(?s)"+says, out)
	r.clusterID = regexp.MustCompile(`cluster (\S+) with`).FindStringSubmatch(out)[1]
	addresses := regexp.MustCompile(`look for controllers at (\S+):`).FindStringSubmatch(out)[1]
	r.addresses = strings.Split(addresses, ",")
	r.common = append(r.common, "controller.quorum.bootstrap.servers="+addresses)
}

// join starts three brokers, and has the tools ask them from now on. The third three come back to the addresses of the first.
func (r *roundTrip) join(of kind, firstID int) (brokers []*brokerproc.Broker) {
	for i, seed := range r.seeds {
		b := r.broker(of, firstID+i)
		if firstID > 6 {
			b.Addr = seed
			require.NoError(r.t, b.Configure("listeners=PLAINTEXT://"+seed, "advertised.listeners=PLAINTEXT://"+seed))
		}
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
	plan := []string{"migrate", "plan", "--bootstrap-server", r.bootstrap, "--broker-map", pairs, "--topic", pattern}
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
}

func (r *roundTrip) unregister(id int) {
	r.minikafka("kafka-cluster", "unregister", "--bootstrap-server", r.bootstrap, "--id", strconv.Itoa(id))
}

func (r *roundTrip) createTopic(name string) {
	r.until("", "kafka-topics", "--bootstrap-server", r.bootstrap, "--create", "--if-not-exists", "--topic", name, "--replication-factor", "3")
}

func (r *roundTrip) requireStopped(nodes []*brokerproc.Broker) {
	for _, b := range nodes {
		require.False(r.t, b.Running(), b.Dir)
	}
}
