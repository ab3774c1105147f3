package redrive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/faults/txncheck/faultproxy"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

const (
	orderSchema = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},` +
		`{"name":"currency","type":"string"}]}`
	firstID    = 1<<53 + 1 // A double would round it.
	partitions = 2
	// failures is the number of dead letters from each topic.
	failures = 6
	timeout  = 3 * time.Minute
)

// shop is a broker with the programs of Applications.java.
type shop struct {
	*testing.T
	cluster  *brokerproc.Cluster // Its commands pass a proxy.
	admin    *kadm.Client
	registry string
	inputs   []string
	output   string   // The file to which the applications print.
	want     []string // The lines that they must print.
	// fault, unless nil, sees each request of the commands before the broker does.
	fault atomic.Pointer[func(kmsg.Request)]
}

func startShop(t *testing.T, impl brokerproc.Implementation) *shop {
	s := &shop{T: t, registry: brokerproc.MustFreeAddr(t), output: filepath.Join(t.TempDir(), "output")}
	brokerproc.Start(t, "minikafka.schema.registry.listeners="+s.registry)
	proxy, err := faultproxy.Listen()
	require.NoError(t, err)
	t.Cleanup(proxy.Close)
	backend := brokerproc.MustFreeAddr(t)
	proxy.Serve(faultproxy.Options{Backend: backend, Plan: faultproxy.NewPlan(1, time.Second),
		Rewrite: func(r kmsg.Request) bool {
			if fault := s.fault.Load(); fault != nil {
				(*fault)(r)
			}
			return false
		},
	})
	spec := brokerproc.SingleController(impl, 1, "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
		"transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	spec.InitialNodes[0].Listeners = []brokerproc.Listener{
		{Name: "PROXIED", Protocol: "PLAINTEXT", Addr: backend, Advertised: proxy.Addr},
	}
	s.cluster = brokerproc.StartCluster(t, spec)
	s.admin, s.cluster.Seeds = kadm.NewClient(s.cluster.Client()), []string{proxy.Addr}

	for _, name := range []string{"spring", "retrying", "connect", "streams", "share"} {
		s.inputs = append(s.inputs, name+"-json", name+"-avro")
		s.run(orderSchema, "schema register "+name+"-avro-value -")
	}
	s.run("", fmt.Sprint("topic create -p ", partitions, " ", strings.Join(s.inputs, " "), " spring-json-dlt ",
		"spring-avro-dlt retrying-json-retry retrying-avro-retry retrying-json-dlt retrying-avro-dlt"))
	s.run("", "topic create connect-dlq streams-dlq")
	s.run("", "topic create dlq.share -c errors.deadletterqueue.group.enable=true")
	out, status := s.cluster.RunCLI("kafka-configs", "--bootstrap-server", proxy.Addr, "--entity-type", "groups",
		"--entity-name", "share", "--alter", "--add-config", "errors.deadletterqueue.topic.name=dlq.share,"+
			"share.auto.offset.reset=earliest,share.isolation.level=read_committed")
	require.Zero(t, status, out)
	return s
}

func (s *shop) startApplications() {
	output, err := os.Create(s.output)
	require.NoError(s, err)
	built := filepath.Join(brokerproc.CompatTestsDir(), ".cache", "redrive")
	cmd := exec.Command("java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp",
		built+"/classes:"+built+"/jars/*", "Applications", s.cluster.Nodes[0].Addr, orderSchema, s.TempDir())
	cmd.Stdout, cmd.Stderr = output, output
	require.NoError(s, brokerproc.StartChild(cmd))
	s.Cleanup(func() {
		_, _, _ = cmd.Process.Kill(), cmd.Wait(), output.Close()
		if text, _ := os.ReadFile(s.output); s.Failed() {
			s.Logf("the applications printed:\n%s", text)
		}
	})
}

func (s *shop) command(line string) *exec.Cmd {
	return s.cluster.CLI(append(strings.Fields(line), "-X", "schema.registry.url=http://"+s.registry)...)
}

func (s *shop) run(input, line string) string {
	s.Helper()
	cmd := s.command(line)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	require.NoError(s, err, "%s: %s", line, out)
	return string(out)
}

// order writes orders to all partitions of each input. The applications must process each exactly once in the end.
func (s *shop) order(currency string, count int) {
	for _, topic := range s.inputs {
		var lines strings.Builder
		for i := range count {
			id := firstID + 2*len(s.want)
			fmt.Fprintf(&lines, `{"partition":%d,"key":"k%d","value":{"id":%d,"currency":%q},`+
				`"headers":[{"name":"trace","value":"7"}]}`+"\n", i%partitions, i, id, currency)
			s.want = append(s.want, fmt.Sprintf("processed %s %d k%d %d trace", topic, i%partitions, i, id))
		}
		line := "produce " + topic + " --json --keep-partitions"
		if strings.HasSuffix(topic, "-avro") {
			line += " --schema " + topic + "-value"
		}
		s.run(lines.String(), line)
	}
}

// awaitProcessed returns the lines of the applications once they have processed every order.
func (s *shop) awaitProcessed() (lines []string) {
	brokerproc.Await(s, timeout, "all orders", func(context.Context) error {
		text, err := os.ReadFile(s.output)
		lines = slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
			return !strings.HasPrefix(line, "processed ")
		})
		if i := slices.IndexFunc(s.want, func(line string) bool { return !slices.Contains(lines, line) }); i >= 0 {
			return errors.Join(err, fmt.Errorf("%q is missing", s.want[i]))
		}
		return nil
	})
	return lines
}

// awaitDeadLetters waits until the applications have also committed their offsets, so that they repeat no failure.
func (s *shop) awaitDeadLetters(letters map[string]int64) {
	brokerproc.Await(s, timeout, "the dead letters", func(ctx context.Context) error {
		ends, err := s.admin.ListEndOffsets(ctx)
		for topic, want := range letters {
			for _, end := range ends[topic] {
				want -= end.Offset
			}
			if want != 0 {
				return errors.Join(err, fmt.Errorf("%s lacks %d letters", topic, want))
			}
		}
		lags, err := s.admin.Lag(ctx, "spring", "retrying", "retrying-retry", "connect-sink", "streams")
		for group, lag := range lags {
			if lag.Lag.Total() > 0 {
				return fmt.Errorf("group %s lags", group)
			}
		}
		return err
	})
}

// isReceipt reports whether a request records letters as sent. The broker has then stored them.
func isReceipt(r kmsg.Request) bool {
	produce, ok := r.(*kmsg.ProduceRequest)
	return ok && bytes.Contains(produce.Topics[0].Partitions[0].Records, []byte(`"offsets"`))
}

func isCommit(r kmsg.Request) bool { return r.Key() == kmsg.EndTxn.Int16() }

// interrupt starts a command, and calls kill while the proxy holds the first request that matches.
func (s *shop) interrupt(line string, matches func(kmsg.Request) bool, kill func(*exec.Cmd)) *exec.Cmd {
	reached, killed := make(chan struct{}), make(chan struct{})
	defer close(killed)
	s.fault.Store(new(func(r kmsg.Request) {
		if matches(r) && s.fault.Swap(nil) != nil {
			close(reached)
			<-killed
		}
	}))
	cmd := s.command(line)
	cmd.Stdout, cmd.Stderr = s.Output(), s.Output()
	require.NoError(s, brokerproc.StartChild(cmd))
	select {
	case <-reached:
	case <-time.After(timeout):
		s.Fatalf("%s has not reached the fault", line)
	}
	kill(cmd)
	return cmd
}

func TestApplicationsProcessEachRedrivenLetterOnce(t *testing.T) {
	t.Parallel()
	prereq.Need(t, prereq.Redrive, prereq.Kafka)
	for _, impl := range []brokerproc.Implementation{brokerproc.MiniKafka, brokerproc.ApacheKafka} {
		t.Run(string(impl), func(t *testing.T) {
			s := startShop(t, impl)
			s.order("XXX", failures)
			s.startApplications()
			letters := map[string]int64{
				"spring-json-dlt": failures, "spring-avro-dlt": failures, "retrying-json-dlt": failures,
				"retrying-avro-dlt": failures, "connect-dlq": 2 * failures, "streams-dlq": 2 * failures,
				"dlq.share": 2 * failures,
			}
			s.awaitDeadLetters(letters)
			redrive := func(topic string) string { return "redrive " + topic + " --set currency=EUR --yes" }
			require.Regexp(t, `connect-avro gets 6 letters.*connect-sink`, s.run("", "redrive connect-dlq --dry-run"))
			require.Regexp(t, `share-json gets 6 letters.*: share;`, s.run("", "redrive dlq.share --dry-run"))

			broker := s.cluster.Nodes[0]
			cmd := s.interrupt(redrive("spring-json-dlt"), isReceipt, func(*exec.Cmd) {
				require.NoError(t, broker.Kill())
			})
			require.NoError(t, broker.Run())
			t.Log("the run that has lost its broker:", cmd.Wait()) // It gives up if the restart is slow.
			for topic, moment := range map[string]func(kmsg.Request) bool{
				"spring-avro-dlt": isCommit, "retrying-json-dlt": isReceipt, "connect-dlq": isReceipt,
				"streams-dlq": isCommit, "dlq.share": isReceipt,
			} {
				s.interrupt(redrive(topic), moment, func(cmd *exec.Cmd) {
					require.NoError(t, cmd.Process.Kill())
					require.Error(t, cmd.Wait())
				})
				require.NotContains(t, s.run("", redrive(topic)), "warning")
			}
			for topic := range letters {
				s.run("", redrive(topic))
				s.run("", redrive(topic))
			}

			s.awaitProcessed()
			s.order("EUR", partitions) // A duplicate would precede these.
			require.ElementsMatch(t, s.want, s.awaitProcessed())
		})
	}
}

// A single Apache Kafka broker with the default replication factors has no transaction coordinator.
func TestRedriveWarnsOnClusterWithoutCoordinator(t *testing.T) {
	t.Parallel()
	prereq.Need(t, prereq.Kafka)
	c := brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 1,
		"transaction.state.log.replication.factor=3"))
	for _, step := range [][2]string{
		{"topic create orders dlt", ""},
		{"produce dlt tea", ""},
		{"redrive dlt --topic orders --yes", `(?s)letters can be sent twice.*Sent 1 letter`},
		{"redrive dlt --topic orders --yes", "No letters to send"},
		{"consume orders -o value", "^tea\n$"},
	} {
		out, status := c.RunCLI(strings.Fields(step[0])...)
		require.Zero(t, status, out)
		require.Regexp(t, step[1], out)
	}
}
