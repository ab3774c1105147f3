package mistakes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
)

const (
	waitTimeout  = 3 * time.Minute // The host may be overloaded.
	pollInterval = time.Second
)

// broker is a broker that records its clients' activity.
type broker struct {
	*brokerproc.SecuredBroker
	client *kgo.Client

	mu       sync.Mutex
	analysis *explain.Analysis
	readAt   time.Time
}

func startBroker(t *testing.T, properties ...string) *broker {
	return connect(t, brokerproc.StartSecured(t, append([]string{
		"minikafka.activity.enable=true", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"group.min.session.timeout.ms=1000",
	}, properties...)...))
}

func connect(t *testing.T, process *brokerproc.SecuredBroker) *broker {
	b := &broker{SecuredBroker: process}
	var err error
	b.client, err = kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ClientID("brokertest"),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(100))
	require.NoError(t, err)
	t.Cleanup(b.client.Close)
	return b
}

// analyze returns the activity as of notBefore or later. The waiting applications share a snapshot.
func (b *broker) analyze(t *testing.T, notBefore time.Time) *explain.Analysis {
	b.mu.Lock()
	defer b.mu.Unlock()
	for deadline := time.Now().Add(waitTimeout); b.readAt.Before(notBefore); {
		start := time.Now()
		snapshot, err := kclient.ReadActivity(t.Context(), b.client)
		if err != nil { // Its timeout is short for an overloaded host.
			require.True(t, start.Before(deadline), "failed to read the activity: %v", err)
			time.Sleep(pollInterval)
			continue
		}
		b.analysis = explain.Analyze(snapshot)
		b.readAt = start
	}
	return b.analysis
}

// application is one scenario with one library. All its clients have the same client ID, as they do
// by default in most libraries.
type application struct {
	*testing.T
	*broker
	library   string
	driver    driver
	id        string // The client ID.
	topic     string
	group     string
	bootstrap string
	open      []*client
	programs  []*program
	started   int // The number of clients so far.

	ownsBroker bool // All clients of the broker belong to the application, whatever their IDs.

	// The start of a correctApplication may set these.
	skipsRecords    bool   // It starts at the end of its input.
	mayFetchAhead   bool   // It never commits, and its fetches do not show its progress.
	hasOtherWriters bool   // The test writes more than its periodic records.
	resume          func() // If set, it ends a pause.
}

func newApplication(t *testing.T, b *broker, library string, d driver, number string) *application {
	return &application{
		T: t, broker: b, library: library, driver: d, bootstrap: b.Addr,
		id: "app-" + number, topic: "orders-" + number, group: "billing-" + number,
	}
}

// useOwnBroker moves the application from the shared broker to a new one.
func (a *application) useOwnBroker(properties ...string) {
	a.use(startBroker(a.T, properties...))
}

// useDevelopmentBroker moves the application to a new broker, which is `minikafka` without a command.
func (a *application) useDevelopmentBroker(flags ...string) {
	process, err := brokerproc.New(a.TempDir())
	require.NoError(a, err)
	process.Timeout = waitTimeout
	process.BeforeStart = func(cmd *exec.Cmd) {
		cmd.Dir = process.Dir
		cmd.Args = append([]string{cmd.Path, "--listen", process.Addr, "--http=none", "--control-port=0"}, flags...)
	}
	require.NoError(a, process.Run())
	a.Cleanup(func() { _ = process.Kill() })
	a.use(connect(a.T, &brokerproc.SecuredBroker{Broker: process}))
	a.ownsBroker = true
}

func (a *application) use(b *broker) {
	a.broker = b
	a.bootstrap = b.Addr
}

// createTopic creates the topic, with configs in the form "key=value".
func (a *application) createTopic(name string, partitions int32, configs ...string) {
	values := map[string]*string{}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		values[key] = &value
	}
	_, err := kadm.NewClient(a.client).CreateTopic(a.Context(), partitions, 1, values, name)
	require.NoError(a, err)
}

// fillTopic creates the topic with one partition that has the values.
func (a *application) fillTopic(values ...string) {
	a.createTopic(a.topic, 1)
	for _, value := range values {
		record := &kgo.Record{Topic: a.topic, Value: []byte(value)}
		require.NoError(a, a.client.ProduceSync(a.Context(), record).FirstErr())
	}
}

// client is a producer, consumer or admin client of the application.
type client struct {
	app  *application
	args args
}

func (a *application) newClient(settings args) *client {
	a.started++
	return &client{a, args{
		"client": fmt.Sprint(a.Name(), "/", a.started), "clientId": a.id, "bootstrap": a.bootstrap,
		"topic": a.topic, "size": "10",
	}.with(settings)}
}

func (a *application) producer(settings args) *client {
	c := a.newClient(settings)
	c.must("producer", nil)
	a.open = append(a.open, c)
	return c
}

func (a *application) consumer(settings args) *client {
	defaults := args{"group": a.group, "start": "earliest", "commit": "auto", "isolation": "read_committed"}
	c := a.newClient(defaults.with(settings))
	c.must("consumer", nil)
	a.open = append(a.open, c)
	return c
}

// sendInBackground starts a producer that is expected to fail or hang.
func (a *application) sendInBackground(settings args) {
	c := a.newClient(settings)
	a.open = append(a.open, c)
	go func() {
		if _, err := c.try("producer", nil); err == nil {
			_, _ = c.try("send", nil)
		}
	}()
}

func (c *client) try(operation string, settings args) (int, error) {
	ctx, cancel := context.WithTimeout(c.app.Context(), waitTimeout)
	defer cancel()
	return c.app.driver.execute(ctx, operation, c.args.with(settings))
}

func (c *client) must(operation string, settings args) int {
	c.app.Helper()
	n, err := c.try(operation, settings)
	require.NoError(c.app, err, operation)
	return n
}

func (c *client) mustFail(operation string, settings args) {
	c.app.Helper()
	_, err := c.try(operation, settings)
	require.Error(c.app, err, operation)
	require.NotErrorIs(c.app, err, context.DeadlineExceeded, operation)
}

// await waits until the result of a query, "received" or "assigned", is at least n.
func (c *client) await(query string, n int) *client {
	c.app.Helper()
	c.app.await(fmt.Sprint(query, " ", n), func() bool { return c.must(query, nil) >= n })
	return c
}

func (c *client) close() {
	c.app.Helper()
	c.app.open = slices.DeleteFunc(c.app.open, func(other *client) bool { return other == c })
	c.must("close", nil)
}

func (a *application) await(what string, condition func() bool) {
	a.Helper()
	for deadline := time.Now().Add(waitTimeout); !condition(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			a.Fatalf("timed out waiting for %s\n%s", what, a.report())
		}
	}
}

func (a *application) selector() explain.Selector {
	if a.ownsBroker {
		return explain.Selector{}
	}
	return explain.Selector{Client: a.id}
}

func (a *application) report() string {
	if a.client == nil {
		return "The activity cannot be read."
	}
	return a.analyze(a.T, time.Now()).Report(a.selector())
}

// recent returns a snapshot that is at most pollInterval old.
func (a *application) recent() *explain.Analysis {
	return a.analyze(a.T, time.Now().Add(-pollInterval))
}

func (a *application) awaitFinding(rule string) (found explain.Finding) {
	a.Helper()
	a.await("the finding "+rule, func() bool {
		findings := a.recent().Findings(a.selector())
		i := slices.IndexFunc(findings, func(f explain.Finding) bool { return f.Rule == rule })
		if i >= 0 {
			found = findings[i]
		}
		return i >= 0
	})
	return found
}

// awaitEvent waits for an entry of the timeline that contains text.
func (a *application) awaitEvent(text string) {
	a.Helper()
	a.await("the event "+text, func() bool {
		entries := a.recent().Timeline(a.selector())
		return slices.ContainsFunc(entries, func(e explain.Entry) bool { return strings.Contains(e.Text, text) })
	})
}

// awaitLogLine waits for a line of the broker's log that matches pattern.
func (a *application) awaitLogLine(pattern string) {
	a.Helper()
	line := regexp.MustCompile(".*" + pattern + ".*")
	a.await("the log line "+pattern, func() bool { return line.MatchString(a.broker.Log()) })
	a.Log(line.FindString(a.broker.Log()))
}

func (a *application) requireNoFinding() {
	a.Helper()
	analysis := a.analyze(a.T, time.Now())
	require.Empty(a, analysis.Findings(a.selector()), analysis.Report(a.selector()))
}

// awaitLine waits until the summary matches a pattern, and returns it.
func (a *application) awaitLine(pattern string) string {
	a.Helper()
	return a.awaitText(pattern, explain.Summary.String)
}

func (a *application) awaitText(pattern string, format func(explain.Summary) string) (summary string) {
	a.Helper()
	line := regexp.MustCompile(pattern)
	a.await("the line "+pattern, func() bool {
		summary = format(a.recent().Summarize(a.selector()))
		return line.MatchString(summary)
	})
	return summary
}

// command returns the output of a minikafka command.
func (a *application) command(arguments string) (string, error) {
	binary, err := brokerproc.Binary()
	require.NoError(a, err)
	cmd := exec.Command(binary, strings.Fields(arguments)...)
	cmd.Env = append(os.Environ(), "MINIKAFKA_BROKERS="+a.Addr)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run returns the output of a minikafka command, which must succeed.
func (a *application) run(arguments string) string {
	out, err := a.command(arguments)
	require.NoError(a, err, "minikafka %s\n%s", arguments, out)
	a.Logf("minikafka %s\n%s", arguments, out)
	return out
}
