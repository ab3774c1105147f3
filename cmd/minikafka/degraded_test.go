package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/brokertest"
	"minikafka/brokertest/mirrortest"
	"minikafka/cli"
	"minikafka/console"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testtier"
	"minikafka/lock"
)

// dependency is a set of cluster components that a read needs, or that an outage removes.
type dependency int

const (
	allBrokers   dependency = 1 << iota
	partition               // The leader of orders-1.
	coordinators            // Of groups and transactions.
	shareCoordinator
	quorum
)

// outage is a fault of a three-node cluster. Node 1 survives and serves the reads.
type outage struct {
	name    string
	removes dependency
	// The replicas of orders-1, of the topics of the coordinators, and of __share_group_state.
	partitionReplicas, coordinatorReplicas, shareReplicas []int32
	kill, stop                                            []int
}

func outages() []outage {
	ledBy1, ledBy3, only3 := []int32{1, 2, 3}, []int32{3, 1, 2}, []int32{3}
	return []outage{
		{"broker down", allBrokers, ledBy3, ledBy3, ledBy3, []int{3}, nil},
		{"partition offline", allBrokers | partition, only3, ledBy1, ledBy1, []int{3}, nil},
		{"coordinator offline", allBrokers | coordinators | shareCoordinator, ledBy3, only3, only3, []int{3}, nil},
		{"share coordinator offline", allBrokers | shareCoordinator, ledBy1, ledBy1, only3, []int{3}, nil},
		// No controller is left to fence the killed brokers, so they remain leaders.
		{
			"no quorum after crashes", allBrokers | quorum | partition | coordinators | shareCoordinator,
			ledBy3, ledBy1, ledBy1, []int{2, 3}, nil,
		},
		// The survivor leads every partition, but has too few in-sync replicas.
		{"no quorum after shutdowns", allBrokers | quorum, ledBy3, ledBy3, ledBy3, nil, []int{2, 3}},
	}
}

// probe describes one read: a command, a console request, or both if they have the same JSON fields.
type probe struct {
	command, path string
	// text and json each match a fact in the table or JSON output. During an outage, the first
	// submatch must equal that of the healthy cluster or be one of the markers for an unknown value.
	text, json string
	// needs lists the components without which the result cannot be complete.
	needs dependency
	// markedWithout lists the components without which the result must be marked, but still have the fact.
	markedWithout dependency
	// never matches a claim that is false in every outage.
	never string
}

const (
	billingLag = `"name":"billing"[^}]*?"lag":(-?\d+)`
	workersLag = `"name":"workers"[^}]*?"lag":(-?\d+)`
	latestLag  = `"lag":\[(?:[^\]]*,)?(\w+)\]`
	lastRecord = `(p1-99)`

	ordersCount = `"name":"orders"[^}]*"approxRecordCount":(-?\d+)`
	ordersBytes = `"name":"orders"[^}]*"bytes":(-?\d+)`
)

func probes() []probe {
	const groupData = partition | coordinators
	return []probe{
		{command: "acl list", path: "acls", text: `(User:alice)`, json: `(User:alice)`},
		{path: "acls/default", json: `"access":"(\w+)"`},
		{command: "cluster losses", text: `(No losses)`, json: `^(\[\])$`, needs: allBrokers},
		{path: "losses", json: `("total":0)`, needs: allBrokers},
		{command: "broker stray list", text: `(No stray logs)`, json: `^(\[\])$`, needs: allBrokers},
		{
			command: "cluster balance --dry-run --max-disk 100",
			path:    "balance/plan",
			json:    `("brokers")`,
			needs:   allBrokers,
		},
		{
			command: "cluster balance status", path: "balance", text: `(not running)`, json: `"paused":(\w+)`,
			needs: coordinators,
		},
		{
			command: "cluster check-restart 1 --allow-unavoidable",
			text:    `is (safe)`,
			json:    `"safe":(true)`,
			needs:   allBrokers,
		},
		{command: "cluster health", text: `is (healthy)`, json: `"status":"(healthy)"`, needs: allBrokers},
		{
			command: "cluster info", path: "cluster", text: `has (\d+) brokers`, json: `"partitions":(\d+)`,
			never: `"status":"healthy"|(?m)^3 +\S+ +\d+ +\d+ +\d`,
		},
		{command: "cluster quorum", path: "quorum", text: `(leader)`, json: `("leader")`, needs: quorum},
		{command: "config show", path: "brokers/1/configs", text: `(log.dirs)`, json: `(log.dirs)`},
		{
			command: "config show --broker 3",
			path:    "brokers/3",
			text:    `(log.dirs)`,
			json:    `(log.dirs)`,
			needs:   allBrokers,
		},
		{command: "consume orders", text: lastRecord, needs: partition},
		{command: "diff -f $STATE", text: `(No differences)`, json: `^(\[\])$`},
		{command: "doctor", text: `(cluster is healthy)`, json: `(cluster is healthy)`, needs: allBrokers},
		{command: "export", text: `log.cleaner.backoff.ms: (\d+)`, needs: allBrokers},
		{command: "export --kinds topics,acls,quotas,users", text: `(?s)orders:.*?partitions: (\d+)`},
		{
			command: "group list", path: "groups", text: `billing +\w+ +(\S+)`, json: billingLag, needs: groupData,
			markedWithout: shareCoordinator,
		},
		{
			command: "group list work",
			path:    "groups?sort=lag",
			text:    `workers +\w+ +(\S+)`,
			json:    workersLag,
			needs:   groupData | shareCoordinator,
		},
		{command: "group show billing", path: "groups/billing", text: `lag (\S+),`, json: billingLag, needs: groupData},
		{
			command: "group show workers", path: "groups/workers", text: `lag (\S+),`, json: workersLag,
			needs: groupData | shareCoordinator, never: `orders +\d +none`,
		},
		{command: "lock check nightly $TOKEN", needs: coordinators},
		{command: "lock show nightly", text: `token (\d+)`, json: `"token":(\d+)`, needs: coordinators},
		{command: "lock list", path: "locks", text: `(nightly)`, json: `(nightly)`, needs: coordinators},
		{command: "log-level list", text: `(?m)^1 +root +(\w+)`, json: `"broker":1,"logger":"(root)"`},
		{command: "log-level list --broker 3", text: `(root)`, json: `(root)`, needs: allBrokers},
		{command: "mirror show dr", path: "mirrors/dr", text: `\b(dr)\b`, json: `"name":"(dr)"`},
		{command: "mirror list", path: "mirrors", text: `\b(dr)\b`, json: `"name":"(dr)"`},
		{command: "schema config orders-value", text: `is (\w+)`, json: `"compatibility":"(\w+)"`},
		{command: "schema config", path: "schema-config", text: `is (\w+)`, json: `(BACKWARD)`},
		{command: "schema diff orders-value", text: `\+"(long)"`, json: `"to":(\d+)`},
		{command: "schema list", path: "schemas", text: `(orders-value)`, json: `(orders-value)`},
		{command: "schema mode", text: `is (\w+)`, json: `"mode":"(\w+)"`},
		{
			command: "schema show orders-value", path: "schemas/orders-value", text: `Version (\d+)`,
			json: `"id":(\d+)`,
		},
		{command: "quota list", path: "quotas", text: `(alice)`, json: `(alice)`},
		{
			command: "topic list", text: `orders +2 +3 +(\S+)`, json: ordersCount, needs: partition,
			markedWithout: coordinators | shareCoordinator, never: `(?m)^orders .* (ok .*|none)$`,
		},
		{
			command: "topic list orders", text: `orders +2 +3 +\S+ +(\S+)`, json: ordersBytes, needs: partition,
			markedWithout: coordinators | shareCoordinator,
		},
		{
			command: "topic show orders", path: "topics/orders", text: `(?m)^1 .* (\S+) +(?:\?|\S+ \w*B)$`,
			json: `"partition":1,[^}]*"highWatermark":(-?\d+)`, needs: partition,
		},
		{
			command: "transaction find-hanging --min-age 0s", path: "transactions/hanging?minAgeMs=0",
			needs: groupData | shareCoordinator, never: `payments`,
		},
		{command: "trace --group billing", needs: allBrokers},
		{command: "transaction list", path: "transactions", text: `(Ongoing)`, json: `(Ongoing)`, needs: coordinators},
		{command: "transaction show payments-1", text: `(Ongoing)`, json: `(Ongoing)`, needs: coordinators},
		{command: "user list", path: "users", text: `(alice)`, json: `(alice)`},
		{path: "backups", json: `"scheduled":(\w+)`},
		{path: "connections", json: `"total":(\d+)`},
		{path: "events", json: `(topic created)`},
		{path: "flow", json: `"name":"(orders)"`, needs: allBrokers},
		{path: "groups/billing/timeline", needs: allBrokers},
		{path: "groups/billing/forecast", json: `"topic":"orders","lag":(-?\d+)`, needs: groupData},
		{
			path: "groups/billing/diagnostics", json: `"no members; (\d+) records wait`, never: `"state":"caught up"`,
			needs: groupData, markedWithout: allBrokers,
		},
		{path: "groups/workers/delivery", json: `"(share.auto.offset.reset)"`},
		{path: "history", json: latestLag, needs: allBrokers},
		{path: "history?group=billing", json: latestLag, needs: allBrokers},
		{path: "history?topic=orders", json: latestLag, needs: allBrokers},
		{path: "schemas/orders-value/example", json: `"example":"(\d+)"`},
		{path: "topic-groups", json: `"name":"(billing)"`, needs: coordinators | shareCoordinator},
		{path: "topics", json: ordersCount, needs: partition},
		{path: "topics?sort=bytes", json: ordersBytes, needs: partition},
		{path: "topic-configs", json: `(retention.ms)`},
		{path: "topics/orders/configs", json: `(retention.ms)`},
		{path: "topics/orders/consumers", json: billingLag, needs: groupData, markedWithout: shareCoordinator},
		{path: "topics/orders/cells?at=1:0&select=@partition", json: `"text":"(1)"`, needs: partition},
		{path: "topics/orders/diagnostics", needs: partition, markedWithout: allBrokers},
		{path: "topics/orders/export", json: lastRecord, needs: partition},
		{path: "topics/orders/messages?limit=200", json: lastRecord, needs: partition},
		{path: "topics/orders/messages?limit=200&from=2000-01-01T00:00:00Z", json: lastRecord, needs: partition},
		{path: "topics/orders/query?countBy=@partition", json: `"found":(\d+),"done":true`, needs: partition},
		{path: "topics/orders/sample", needs: partition},
		{path: "topics/orders/search?q=p1-99", json: `"found":(1)`, needs: partition},
		{path: "topics/orders/tail?from=oldest&limit=200", json: lastRecord, needs: partition},
		{path: "topics/orders/trace?partition=0&offset=0", json: `"name":"(billing)"`, needs: allBrokers},
		{
			path: "topics/payments/diagnostics", json: `(payments-1)`, never: `It is hanging`,
			needs: coordinators, markedWithout: allBrokers,
		},
	}
}

// nonReadCommands matches the commands with a bootstrap server that need no probe. They change the
// cluster or a local file, except for those that compare two clusters, generate load or read only backups.
// group wait prints no result, and fails for the lag that the probes need.
// With a bootstrap server, health runs cluster health, which has a probe.
const nonReadCommands = `^(acl (allow|delete|deny)|apply|backup (adopt|create|delete|list|restore|show|verify)|` +
	`broker (cordon|decommission|recommission|stray delete|uncordon)|` +
	`cluster (autoscale|balance (cancel|pause|resume)|losses acknowledge)|config (set|unset)|console|copy|` +
	`group (delete|delete-offsets|remove-member|reset|wait)|` +
	`health|lock (break|run)|log-level (set|unset)|migrate .*|perf .*|produce|profile create|quota (set|unset)|` +
	`mirror (alter|create|delete|failback|failover|pause|promote|resume|resync|unfreeze|verify)|` +
	`redrive|schema (check|delete|import|register)|` +
	`topic (alter|create|delete|purge|trim)|transaction abort(-hanging)?|user (create|delete))$`

func TestEveryReadCommandAndRouteHasProbe(t *testing.T) {
	root := rootCommand()
	mux := http.NewServeMux()
	for _, pattern := range console.ReadRoutes() {
		mux.Handle(pattern, http.NotFoundHandler())
	}
	probed := map[string]bool{}
	for _, p := range probes() {
		cmd, _, err := root.Find(strings.Fields(p.command))
		require.NoError(t, err)
		_, pattern := mux.Handler(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/"+p.path, nil))
		probed[cmd.CommandPath()] = true
		probed[pattern] = true
	}
	for _, pattern := range console.ReadRoutes() {
		isConnect := strings.Contains(pattern, "/connectors") // A Connect worker responds to these, and no broker.
		assert.True(t, probed[pattern] || isConnect, "add %s to probes", pattern)
	}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), root.Name()+" ")
		if cmd.Flags().Lookup("bootstrap-server") != nil && !regexp.MustCompile(nonReadCommands).MatchString(name) {
			assert.True(t, probed[cmd.CommandPath()], "add %s to probes or nonReadCommands", name)
		}
		for _, child := range cmd.Commands() {
			visit(child)
		}
	}
	visit(root)
}

// readResult is the outcome of a command or console request.
type readResult struct {
	output string // Standard output or the response body, without white space if it is JSON.
	stderr string // Includes the error message.
	// failed is true for a nonzero exit status or an error response, and claimsAbsence if that status
	// means that the resource does not exist, a check found a difference or the request is invalid.
	failed, claimsAbsence bool
}

// read is a probe in one output format.
type read struct {
	probe
	name string
	fact *regexp.Regexp
	run  func(ctx context.Context) readResult
}

func compactJSON(data []byte) string {
	var compact bytes.Buffer
	if json.Compact(&compact, data) != nil {
		return string(data)
	}
	return compact.String()
}

func runCommand(ctx context.Context, args ...string) (r readResult) {
	var out, stderr bytes.Buffer
	root := rootCommand()
	root.SetOut(&out)
	root.SetErr(&lockedWriter{buffer: &stderr})
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	r = readResult{output: compactJSON(out.Bytes()), stderr: stderr.String(), failed: err != nil}
	if err != nil {
		r.stderr += fmt.Sprintf("%v\nstatus %d", err, cli.ExitCode(err))
		r.claimsAbsence = slices.Contains([]int{2, 4, 5}, cli.ExitCode(err))
	}
	return r
}

// lockedWriter serializes the notices that a command prints from several goroutines.
type lockedWriter struct {
	mu     sync.Mutex
	buffer *bytes.Buffer
}

func (w *lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buffer.Write(p)
}

// tailRecorder stops a live tail after its first poll that returns records.
type tailRecorder struct {
	*httptest.ResponseRecorder
	stop func()
}

func (r tailRecorder) Flush() {
	if strings.Contains(r.Body.String(), `"offset"`) {
		r.stop()
	}
}

func requestConsole(ctx context.Context, addr, path string) readResult {
	// A console limits its concurrent requests, so each request has its own.
	handler := console.New(console.Options{Broker: func() string { return addr }})
	defer handler.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	recorder := httptest.NewRecorder()
	var w http.ResponseWriter = recorder
	if strings.Contains(path, "/tail") {
		w = tailRecorder{recorder, cancel}
	}
	handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/api/v1/"+path, nil))
	body := compactJSON(recorder.Body.Bytes())
	return readResult{
		output:        body,
		failed:        recorder.Code != http.StatusOK || strings.Contains(body, "event: problem"),
		claimsAbsence: recorder.Code/100 == 4,
	}
}

// expandProbes returns the reads of all probes. variables holds the values of arguments such as $STATE.
func expandProbes(addr string, variables map[string]string) (reads []read) {
	root := rootCommand()
	for _, p := range probes() {
		addCommand := func(line, fact string) {
			args := append(strings.Fields(line), "-b", addr)
			for i, arg := range args {
				args[i] = cmp.Or(variables[arg], arg)
			}
			reads = append(reads, read{p, line, regexp.MustCompile(cmp.Or(fact, "()")),
				func(ctx context.Context) readResult { return runCommand(ctx, args...) }})
		}
		if cmd, _, _ := root.Find(strings.Fields(p.command)); cmd != root {
			addCommand(p.command, p.text)
			if output := cmd.Flags().Lookup("output"); output != nil && output.DefValue == "table" {
				addCommand(p.command+" -o json", p.json)
			}
		}
		if p.path != "" {
			reads = append(reads, read{p, "GET " + p.path, regexp.MustCompile(cmp.Or(p.json, "()")),
				func(ctx context.Context) readResult { return requestConsole(ctx, addr, p.path) }})
		}
	}
	return reads
}

var (
	// The last four alternatives are the balancer's own markers.
	markedInOutput = regexp.MustCompile(`"incomplete":\["|"warnings":\["|event: incomplete\ndata: \["|` +
		`^\{("topics":.*)?"activityGaps":\["|` + // Only the responses that consist of the activity begin so.
		`"outage":"|"state":"fenced"|while broker 3 is fenced|This status may be out of date`)
	markedOnStderr = regexp.MustCompile(`(?m)^warning: `)
)

func (r *readResult) isMarked() bool {
	// A program that parses a JSON object must not have to read standard error.
	isObject := strings.HasPrefix(r.output, "{") && json.Valid([]byte(r.output))
	return markedInOutput.MatchString(r.output) || !isObject && markedOnStderr.MatchString(r.stderr)
}

func isUnknownValue(value string) bool { return value == "?" || value == "-1" || value == "null" }

// check returns the reason why a result during an outage is misleading, or "".
func (rd *read) check(r *readResult, healthyValue string, removed dependency) string {
	match := rd.fact.FindStringSubmatch(r.output)
	isWrong := match != nil && match[1] != healthyValue
	switch {
	case rd.never != "" && regexp.MustCompile(rd.never).MatchString(r.output):
		return "it matches " + rd.never
	case isWrong && !isUnknownValue(match[1]):
		return fmt.Sprintf("it has %s instead of %s", match[1], healthyValue)
	case r.claimsAbsence:
		return "its status means that the resource does not exist"
	case r.failed:
		return ""
	case match == nil && rd.command != "" && !strings.HasPrefix(rd.name, "GET "):
		return "the command omits data but exits with status 0"
	case (match == nil || isWrong || rd.needs&removed != 0) && !r.isMarked():
		return "it is not marked as incomplete"
	}
	return ""
}

// runReads repeats each read until isFinal returns true for it or two minutes have passed. Up to
// concurrency reads, and calls of isFinal, run at a time.
func runReads(t *testing.T, reads []read, concurrency int, isFinal func(i int, r *readResult) bool) {
	var wg sync.WaitGroup
	permits := make(chan struct{}, concurrency)
	var timedOut atomic.Bool
	for i := 0; i < len(reads) && !timedOut.Load(); i++ {
		permits <- struct{}{}
		wg.Go(func() {
			defer func() { <-permits }()
			deadline := time.Now().Add(2 * time.Minute)
			for r := reads[i].run(t.Context()); !isFinal(i, &r); r = reads[i].run(t.Context()) {
				if time.Now().After(deadline) {
					t.Errorf("%s returns no complete result:\n%.1500s\n%s", reads[i].name, r.output, r.stderr)
					timedOut.Store(true)
					return
				}
				time.Sleep(500 * time.Millisecond)
			}
		})
	}
	wg.Wait()
}

func TestReadsDuringOutageAreCorrectMarkedOrFail(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	stateFile := filepath.Join(t.TempDir(), "state.yaml")
	require.NoError(t, os.WriteFile(stateFile, []byte("version: 1\ntopics:\n  orders:\n    partitions: 2\n"), 0o600))
	for _, o := range outages() {
		t.Run(o.name, func(t *testing.T) {
			t.Parallel()
			o.verifyReads(t, stateFile)
		})
	}
}

func (o *outage) verifyReads(t *testing.T, stateFile string) {
	options := brokertest.Options{SchemaRegistry: brokerregistry.New, Tasks: brokertasks.New}
	cluster := options.StartCluster(t, 3, "minikafka.history.interval.ms=500", "auto.leader.rebalance.enable=false",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1", "super.users=User:ANONYMOUS",
		fmt.Sprint("offsets.topic.replication.factor=", len(o.coordinatorReplicas)),
		fmt.Sprint("transaction.state.log.replication.factor=", len(o.coordinatorReplicas)),
		fmt.Sprint("share.coordinator.state.topic.replication.factor=", len(o.shareReplicas)),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	addr := cluster.Node(1).Addr
	client := o.populate(t, addr)
	held, err := lock.Acquire(t.Context(),
		lock.Options{Name: "nightly", TTL: 2 * time.Minute, ClientOptions: []kgo.Opt{kgo.SeedBrokers(addr)}})
	require.NoError(t, err)
	defer func() { _ = held.Release() }() // The coordinator may be offline.
	mirrortest.Start(t, "dr", []string{brokertest.Start(t).Addr}, cluster.Addrs())
	reads := expandProbes(addr, map[string]string{"$STATE": stateFile, "$TOKEN": fmt.Sprint(held.Token())})
	healthy := make([]string, len(reads))
	runReads(t, reads, 2, func(i int, r *readResult) bool {
		match := reads[i].fact.FindStringSubmatch(r.output)
		if match == nil || isUnknownValue(match[1]) {
			return false
		}
		healthy[i] = match[1]
		if reads[i].json == latestLag { // The newest sample may predate the commit.
			return healthy[i] == "99"
		}
		// These commands also judge the host and the balance, and say so in their exit status.
		isVerdict := reads[i].command == "doctor" || strings.HasPrefix(reads[i].command, "cluster balance --")
		return !r.isMarked() && (!r.failed || isVerdict)
	})
	if t.Failed() {
		return
	}

	for _, id := range o.kill {
		cluster.KillNode(id)
	}
	for _, id := range o.stop {
		cluster.StopNode(id)
	}
	o.awaitEffect(t, client)
	const concurrency = 12 // Many reads now wait for a timeout.
	runReads(t, reads, concurrency, func(i int, r *readResult) bool {
		if reason := reads[i].check(r, healthy[i], o.removes); reason != "" {
			t.Errorf("%s is misleading: %s\n%.1500s\n%s", reads[i].name, reason, r.output, r.stderr)
			return true
		}
		// With a quorum, a read that needs none of the missing components must succeed.
		match := reads[i].fact.FindStringSubmatch(r.output)
		return (reads[i].needs|quorum)&o.removes != 0 || !r.failed && match != nil && match[1] == healthy[i] &&
			r.isMarked() == (reads[i].markedWithout&o.removes != 0)
	})
}

// populate creates the resources that the probes read. Group billing has a lag of 6 + 93.
func (o *outage) populate(t *testing.T, addr string) *kgo.Client {
	ctx := t.Context()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.UnknownTopicRetries(-1))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	create := kmsg.NewPtrCreateTopicsRequest()
	for name, assignment := range map[string][][]int32{
		"orders":                {{1, 2, 3}, {3, 1, 2}},
		"payments":              {{1, 2, 3}},
		topics.ConsumerOffsets:  {o.coordinatorReplicas},
		topics.TransactionState: {o.coordinatorReplicas},
		topics.ShareGroupState:  {o.shareReplicas},
		topics.Schemas:          {{3, 1, 2}}, // With fewer replicas, the cluster would not be healthy.
	} {
		topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
		if name == topics.Schemas {
			topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}}
		}
		for p, replicas := range assignment {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment,
				kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: replicas})
		}
		create.Topics = append(create.Topics, topic)
	}
	created, err := create.RequestWith(ctx, client)
	require.NoError(t, err)
	for _, topic := range created.Topics {
		require.NoError(t, kerr.ErrorForCode(topic.ErrorCode), topic.Topic)
	}
	var records []*kgo.Record
	for p, count := range []int{10, 100} {
		for i := range count {
			value := fmt.Appendf(nil, "p%d-%d", p, i)
			records = append(records, &kgo.Record{Topic: "orders", Partition: int32(p), Value: value})
		}
	}
	require.NoError(t, client.ProduceSync(ctx, records...).FirstErr())

	c := admin.NewCluster(client)
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 4, -1)
	offsets.AddOffset("orders", 1, 7, -1)
	var reassignment kadm.AlterPartitionAssignmentsReq
	reassignment.Assign("orders", 1, o.partitionReplicas)
	reassigned, err := c.AlterPartitionAssignments(ctx, reassignment)
	require.NoError(t, cmp.Or(err, reassigned.Error()))
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		assert.NoError(collect, c.CommitAllOffsets(ctx, "billing", offsets))
		altered, err := c.AlterShareGroupOffsets(ctx, "workers", offsets)
		assert.NoError(collect, err)
		altered.EachError(func(_ string, _ int32, err error) { assert.NoError(collect, err) })
		for _, line := range []string{
			"acl allow alice read --topic orders",
			"quota set producer_byte_rate=1MB --user alice",
			"config set log.cleaner.backoff.ms=12345 --broker 3",
		} {
			r := runCommand(ctx, append(strings.Fields(line), "-b", addr)...)
			assert.False(collect, r.failed, r.stderr)
		}
		for _, text := range []string{`"int"`, `"long"`} {
			_, err = schema.BuiltIn(client).Register(ctx, "orders-value", &schema.Definition{Text: text}, false)
			require.NoError(collect, err) // "int" would be incompatible after "long".
		}
		_, err = c.SetPassword(ctx, "alice", "secret")
		assert.NoError(collect, err)
	}, time.Minute, 100*time.Millisecond)

	producer, err := kgo.NewClient(
		kgo.SeedBrokers(addr), kgo.TransactionalID("payments-1"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "payments"}).FirstErr())
	return client
}

// awaitEffect waits until node 1 has noticed the outage and has sampled its history since.
func (o *outage) awaitEffect(t *testing.T, client *kgo.Client) {
	ctx := t.Context()
	c := admin.NewCluster(client)
	require.Eventually(t, func() bool {
		r, err := c.Health(ctx)
		if err != nil || o.removes&quorum == 0 {
			return err == nil && r.Controller >= 0 && slices.Contains(r.DownBrokers, 3)
		}
		return slices.ContainsFunc(r.Problems, func(p health.Problem) bool { return p.Code == health.NoQuorum })
	}, 2*time.Minute, 100*time.Millisecond)
	if len(o.kill) > 1 { // Node 1 serves offsets until its lease expires.
		req := kmsg.NewPtrListOffsetsRequest()
		req.Topics = []kmsg.ListOffsetsRequestTopic{{
			Topic:      "orders",
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}},
		}}
		require.Eventually(t, func() bool {
			resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
			return err == nil && resp.Topics[0].Partitions[0].ErrorCode != 0
		}, 2*time.Minute, 100*time.Millisecond)
	}
	since := float64(time.Now().Unix() + 1)
	require.Eventually(t, func() bool {
		h, err := c.History(ctx, admin.HistoryQuery{})
		return err == nil && len(h.Times) > 0 && h.Times[len(h.Times)-1] > since
	}, 2*time.Minute, 100*time.Millisecond)
}
