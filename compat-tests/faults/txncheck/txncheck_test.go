package txncheck

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/faults/txncheck/faultproxy"
	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

var (
	seed      = flag.Uint64("seed", 0, "random seed for clients, faults and kills; 0 uses the clock")
	killEvery = flag.Duration("kill-every", 2*time.Second, "mean interval between broker kills")
	onKafka   = flag.Bool("kafka", false, "test Apache Kafka instead of minikafka")
	keepDir   = flag.String("keep", "",
		"directory in which to keep broker data and logs; by default they are deleted on success")
)

// artifactDir returns the directory for a run's broker data and logs.
func artifactDir(t *testing.T) string {
	dir := *keepDir
	if dir == "" {
		var err error
		dir, err = os.MkdirTemp("", "txncheck")
		require.NoError(t, err)
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("the broker's data and the logs are in %s", dir)
			} else {
				_ = os.RemoveAll(dir)
			}
		})
	}
	require.NoError(t, os.MkdirAll(dir, 0o700))
	return dir
}

// newTestConfig returns a Config with a fault proxy and a broker that is not yet started.
func newTestConfig(t *testing.T) Config {
	dir := artifactDir(t)
	proxy, err := faultproxy.Listen()
	require.NoError(t, err)
	t.Cleanup(proxy.Close)
	file, err := os.Create(filepath.Join(dir, "faults.log"))
	require.NoError(t, err)
	out := bufio.NewWriter(file)
	var mu sync.Mutex
	t.Cleanup(func() { _, _ = out.Flush(), file.Close() })
	c := Config{
		Proxy: proxy, Seed: *seed, Duration: 8 * time.Second, Producers: 6, Processors: 3, IdempotentProducers: 2,
		TxnTimeout: 5 * time.Second, TxnTimeoutGrace: 4 * time.Second,
		Log: func(format string, args ...any) {
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprintf(out, format+"\n", args...)
		},
	}
	if c.Seed == 0 {
		c.Seed = uint64(time.Now().UnixNano())
	}
	if *onKafka {
		properties := append(brokerProperties(), "advertised.listeners=PLAINTEXT://"+proxy.Addr)
		spec := brokerproc.SingleController(brokerproc.ApacheKafka, 1, properties...)
		spec.Dir = dir
		c.Broker = brokerproc.NewCluster(t, spec)
		// Kafka checks transaction timeouts every ten seconds and starts slowly.
		c.TxnTimeoutGrace += 12 * time.Second
	} else {
		c.Broker, err = NewMiniKafka(dir, proxy.Addr)
		require.NoError(t, err)
	}
	t.Cleanup(func() { _ = c.Broker.Kill() })
	return c
}

// The test runs the full workload with request faults and broker kills and requires a history
// without anomalies.
func TestTransactionGuaranteesUnderFaults(t *testing.T) {
	checkGuarantees(t, testtier.Duration{CI: 45 * time.Second, Endurance: 30 * time.Minute})
}

func TestTransactionV1GuaranteesUnderFaults(t *testing.T) {
	brokerproc.UseTransactionsV1(t)
	checkGuarantees(t, testtier.Duration{CI: 30 * time.Second, Endurance: 5 * time.Minute})
}

func checkGuarantees(t *testing.T, duration testtier.Duration) {
	c := newTestConfig(t)
	c.Duration = duration.Get(t)
	c.RequestFaults, c.KillEvery = true, *killEvery
	minCommitted := int(c.Duration.Seconds())
	// Each broker restart also restarts the session timeouts. If the broker never runs for an entire
	// timeout, crashed processors keep their partitions and nothing is copied until the kills end.
	c.HasEnoughProgress = func(p Progress) bool { return p.ProducerCommits > minCommitted && p.ProcessorCommits > 0 }
	t.Logf("%v, seed %d", c.Duration, c.Seed)
	result, err := Run(t.Context(), c)
	require.NoError(t, err)
	report := history.Check(result.History)
	t.Log(result.Summary(report))
	for _, a := range report.Anomalies[:min(len(report.Anomalies), 30)] {
		t.Errorf("%s: %s", a.Kind, a.Text)
	}
	require.Greater(t, report.Committed, minCommitted, "test is vacuous: too few transactions were committed")
	require.Positive(t, report.Copied, "the processors copied no records")
}

// maxDetectionAttempts limits the runs per simulated bug. The rarest anomaly was missed in one run
// of seven on a loaded host, so ten consecutive misses indicate a checker bug.
const maxDetectionAttempts = 10

// The test simulates broker bugs by altering requests and requires the checker to report the
// matching anomaly.
func TestCheckerDetectsSimulatedBrokerBugs(t *testing.T) {
	var endTxnCount atomic.Int32
	for name, broken := range map[string]struct {
		rewrite      func(kmsg.Request) bool
		producerOpts []kgo.Opt
		faults       bool
		want         []history.AnomalyKind // at least one must be reported
	}{
		"isolation level is ignored": {
			rewrite: func(r kmsg.Request) bool {
				req, ok := r.(*kmsg.FetchRequest)
				if ok {
					req.IsolationLevel = 0
				}
				return ok
			},
			want: []history.AnomalyKind{history.AbortedRead, history.IntermediateRead},
		},
		"some commits become aborts": {
			rewrite: func(r kmsg.Request) bool {
				req, ok := r.(*kmsg.EndTxnRequest)
				if ok && endTxnCount.Add(1)%5 == 0 {
					req.Commit = false
				}
				return ok
			},
			want: []history.AnomalyKind{history.LostWrite},
		},
		"an abort becomes a commit": {
			rewrite: func(r kmsg.Request) bool {
				req, ok := r.(*kmsg.EndTxnRequest)
				if ok {
					req.Commit = true
				}
				return ok
			},
			want: []history.AnomalyKind{history.AbortedRead},
		},
		"transactional offset commits are off by one": {
			rewrite: func(r kmsg.Request) bool {
				req, ok := r.(*kmsg.TxnOffsetCommitRequest)
				if ok {
					for t := range req.Topics {
						for p := range req.Topics[t].Partitions {
							req.Topics[t].Partitions[p].Offset--
						}
					}
				}
				return ok
			},
			want: []history.AnomalyKind{history.DuplicateOutput, history.PrematureOutput},
		},
		"sequence numbers are not checked": {
			producerOpts: []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1)},
			faults:       true,
			want:         []history.AnomalyKind{history.Duplicate},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// A short run may not trigger the anomaly, especially on a loaded host, so each run is longer.
			for attempt := range maxDetectionAttempts {
				c := newTestConfig(t)
				c.TxnTimeout = time.Second
				c.Duration = time.Duration(attempt+1) * 1500 * time.Millisecond
				c.Rewrite = broken.rewrite
				c.IdempotentOptions = broken.producerOpts
				c.RequestFaults = broken.faults
				result, err := Run(t.Context(), c)
				require.NoError(t, err)
				found := history.Check(result.History).CountByKind()
				t.Logf("%v", found)
				if slices.ContainsFunc(broken.want, func(k history.AnomalyKind) bool { return found[k] > 0 }) {
					return
				}
			}
			t.Errorf("none of %v was found", broken.want)
		})
	}
}
