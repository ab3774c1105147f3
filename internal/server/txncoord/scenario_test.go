package txncoord

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// scenarioRunner drives a Machine as a shard would and prints the results.
type scenarioRunner struct {
	m              *Machine
	now            time.Time
	log            []coordinator.Record
	token          coordinator.Token
	clients        map[coordinator.Token]string // Client name of each pending request.
	pendingMarkers []writeMarkersAction
	written        writeMarkersAction // The most recently completed markers.
	level          int16
	nextID         int64 // The next producer ID to assign.
	noIDs          bool
	batch          int
	expires        time.Duration
	text           strings.Builder
}

func newScenarioRunner() *scenarioRunner {
	s := &scenarioRunner{
		now:     time.UnixMilli(1_000_000).UTC(),
		clients: map[coordinator.Token]string{},
		level:   2,
		batch:   1 << 20,
		nextID:  100,
		expires: time.Hour,
	}
	s.load()
	return s
}

// load rebuilds the state machine from the log. Pending requests and markers are dropped; the state
// machine must resend the markers.
func (s *scenarioRunner) load() {
	s.m = NewMachine(Settings{
		Expiration: s.expires, ExpiryInterval: 10 * time.Minute,
		TransactionVersion: func() int16 { return s.level }, MaxBatchBytes: func() int { return s.batch },
		NextProducerID: func() (int64, bool) {
			if s.noIDs {
				return 0, false
			}
			s.nextID++
			return s.nextID - 1, true
		},
	})
	clear(s.clients)
	s.pendingMarkers = nil
	for i, r := range s.log {
		if err := s.m.Replay(int64(i), -1, r); err != nil {
			panic(err)
		}
	}
	s.applyResult(s.m.OnLoaded(s.now))
}

// applyResult records a step's result and prints it.
func (s *scenarioRunner) applyResult(o coordinator.Result) {
	for _, e := range o.Events {
		fmt.Fprintf(&s.text, "event: %s %v\n", e.Message, e.Args)
	}
	for _, r := range o.Records {
		s.log = append(s.log, r)
		fmt.Fprintf(&s.text, "record: %s\n", formatRecord(r))
	}
	for _, a := range o.Actions {
		action := a.(writeMarkersAction)
		s.pendingMarkers = append(s.pendingMarkers, action)
		fmt.Fprintf(&s.text, "markers: %s of %s\n", formatMarkers(action), action.id)
	}
	for _, r := range o.Replies {
		if client, ok := s.clients[r.Token]; ok {
			fmt.Fprintf(&s.text, "%s: %s\n", client, formatResponse(r.Response))
			delete(s.clients, r.Token)
		}
	}
}

func formatMarkers(m writeMarkersAction) string {
	kind := "abort"
	if m.commit {
		kind = "commit"
	}
	return fmt.Sprintf("%s of %d/%d v%d on %v", kind, m.producerID, m.epoch, m.version, formatPartitions(m.partitions))
}

func formatPartitions(list []TopicPartition) []string {
	var names []string
	for _, p := range list {
		names = append(names, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	}
	return names
}

func formatRecord(r coordinator.Record) string {
	id, err := parseTransactionKey(r.Key)
	if err != nil {
		return err.Error()
	}
	if r.Value == nil {
		return id + " tombstone"
	}
	t, err := parseTransaction(id, r.Value)
	if err != nil {
		return err.Error()
	}
	text := fmt.Sprintf("%s %v %d/%d v%d %v", id, t.state, t.producerID, t.epoch, t.version,
		formatPartitions(t.partitions))
	if t.previousProducerID != noProducerID && t.previousProducerID != t.producerID {
		text += fmt.Sprintf(" previous %d", t.previousProducerID)
	}
	if t.nextProducerID != noProducerID {
		text += fmt.Sprintf(" next %d", t.nextProducerID)
	}
	return text
}

func formatErrorCode(e *kerr.Error) string {
	if e == nil {
		return "ok"
	}
	return e.Message
}

func formatResponse(a any) string {
	switch r := a.(type) {
	case ProducerIDAndEpoch:
		switch {
		case r.needsID:
			return "needs a producer id"
		case r.Code != nil:
			return formatErrorCode(r.Code)
		}
		return fmt.Sprintf("ok, producer %d/%d", r.ProducerID, r.Epoch)
	case AddPartitionsResult:
		if r.Code == nil && len(r.Missing) > 0 {
			missing := slices.SortedFunc(maps.Keys(r.Missing), comparePartitions)
			return fmt.Sprintf("not in the transaction: %v", formatPartitions(missing))
		}
		return formatErrorCode(r.Code)
	case []kmsg.DescribeTransactionsResponseTransactionState:
		d := r[0]
		if d.ErrorCode != 0 {
			return kerr.TypedErrorForCode(d.ErrorCode).Message
		}
		text := fmt.Sprintf("%s %s %d/%d timeout %d started %d",
			d.TransactionalID, d.State, d.ProducerID, d.ProducerEpoch, d.TimeoutMillis, d.StartTimestamp)
		for _, t := range d.Topics {
			text += fmt.Sprintf(" %s%v", t.Topic, t.Partitions)
		}
		return text
	case []kmsg.ListTransactionsResponseTransactionState:
		var entries []string
		for _, entry := range r {
			entries = append(entries,
				fmt.Sprintf("%s %d %s", entry.TransactionalID, entry.ProducerID, entry.TransactionState))
		}
		slices.Sort(entries)
		return strings.Join(entries, ", ")
	}
	return fmt.Sprintf("%T", a)
}

// commandArgs reads the name=value arguments of a scenario command, with defaults.
type commandArgs struct{ d *datadriven.TestData }

func (l commandArgs) str(name, def string) string {
	for _, c := range l.d.CmdArgs {
		if c.Key == name {
			return strings.Join(c.Vals, ",")
		}
	}
	return def
}

func (l commandArgs) num(name string, def int) int {
	n, err := strconv.Atoi(l.str(name, strconv.Itoa(def)))
	if err != nil {
		panic(err)
	}
	return n
}

func (l commandArgs) list(name, def string) []string {
	return strings.FieldsFunc(l.str(name, def), func(r rune) bool { return r == ',' || r == ' ' })
}

func (l commandArgs) duration(name, def string) time.Duration {
	d, err := time.ParseDuration(l.str(name, def))
	if err != nil {
		panic(err)
	}
	return d
}

func (l commandArgs) partitions() []TopicPartition {
	var list []TopicPartition
	for _, name := range l.list("partitions", "a-0") {
		at := strings.LastIndexByte(name, '-')
		p, err := strconv.Atoi(name[at+1:])
		if err != nil {
			panic(err)
		}
		list = append(list, TopicPartition{name[:at], int32(p)})
	}
	return list
}

func (s *scenarioRunner) run(d *datadriven.TestData) string {
	l := commandArgs{d}
	s.text.Reset()
	s.token++
	s.clients[s.token] = l.str("client", d.Cmd)
	id, producer, epoch := strings.Trim(l.str("id", "t"), "'"), int64(l.num("producer", 100)), int16(l.num("epoch", 0))
	switch d.Cmd {
	case "init": // Without producer=, the request comes from a new producer.
		r := InitProducerIDRequest{
			TransactionalID: id,
			TimeoutMs:       int32(l.duration("timeout", "1m").Milliseconds()),
			ProducerID:      -1,
			Epoch:           -1,
		}
		if l.str("producer", "") != "" {
			r.ProducerID, r.Epoch = producer, epoch
		}
		s.applyResult(s.m.InitProducerID(s.now, s.token, r))
	case "add", "verify":
		s.applyResult(s.m.AddPartitions(s.now, s.token, AddPartitionsRequest{
			TransactionalID: id, ProducerID: producer, Epoch: epoch, VerifyOnly: d.Cmd == "verify",
			Version: int16(l.num("version", 2)), Partitions: l.partitions(),
		}))
	case "commit", "abort":
		s.applyResult(s.m.EndTxn(s.now, s.token, EndTxnRequest{
			TransactionalID: id,
			ProducerID:      producer,
			Epoch:           epoch,
			Commit:          d.Cmd == "commit",
			TransactionV2:   l.num("version", 2) == 2,
		}))
	case "describe":
		s.applyResult(s.m.Describe(s.now, s.token, []string{id}))
	case "list":
		s.applyResult(s.m.List(s.now, s.token, s.filter(l)))
	default:
		delete(s.clients, s.token)
		s.runControlCommand(d.Cmd, l)
	}
	if _, waits := s.clients[s.token]; waits {
		s.text.WriteString("pending\n")
	}
	return s.text.String()
}

func (s *scenarioRunner) filter(l commandArgs) ListFilter {
	f := ListFilter{Duration: l.duration("older-than", "-1ms")}
	f.States, _ = ParseStates(l.list("states", ""))
	for _, p := range l.list("producers", "") {
		n, err := strconv.ParseInt(p, 10, 64)
		if err != nil {
			panic(err)
		}
		f.ProducerIDs = append(f.ProducerIDs, n)
	}
	return f
}

// runControlCommand runs a scenario command that is not a client request.
func (s *scenarioRunner) runControlCommand(kind string, l commandArgs) {
	switch kind {
	case "settings":
		s.level, s.batch, s.noIDs = int16(l.num("level", 2)), l.num("batch", 1<<20), l.str("ids", "") == "none"
	case "crash": // clock-behind sets the next coordinator's clock skew.
		s.now = s.now.Add(-l.duration("clock-behind", "0s"))
		s.load()
	case "markers-written": // Completes the oldest pending markers.
		a := s.pendingMarkers[0]
		s.pendingMarkers = s.pendingMarkers[1:]
		s.written = a
		s.applyResult(s.m.OnMarkersWritten(s.now, s.token, a))
	case "markers-written-again":
		// Repeats the last completion, as a retrying or stale sender would.
		s.applyResult(s.m.OnMarkersWritten(s.now, s.token, s.written))
	case "exhaust-epoch": // Writes a record with an exhausted epoch and reloads.
		t := *s.m.byID[l.str("id", "t")]
		t.epoch = int16(l.num("epoch", int(exhaustedEpoch)))
		s.log = append(s.log, t.toRecord(s.level))
		s.load()
	case "advance":
		start := s.now
		for end := s.now.Add(l.duration("time", "1s")); ; {
			wake := s.m.NextDeadline()
			if wake.After(end) {
				s.now = end
				return
			}
			if wake.After(s.now) {
				s.now = wake
			}
			before := s.text.Len()
			o := s.m.Tick(s.now)
			if len(o.Records)+len(o.Replies)+len(o.Events) > 0 {
				fmt.Fprintf(&s.text, "after %v:\n", s.now.Sub(start))
			}
			s.applyResult(o)
			if s.text.Len() == before && !s.m.NextDeadline().After(s.now) {
				panic("Tick did not advance the next deadline")
			}
		}
	default:
		panic("unknown command " + kind)
	}
}

// TestTransactionScenarios runs the data-driven scripts in testdata/scenarios.
func TestTransactionScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := newScenarioRunner()
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string { return s.run(d) })
		s.requireReplayMatches(t)
	})
}

// requireReplayMatches checks that replaying the log reproduces the in-memory state.
func (s *scenarioRunner) requireReplayMatches(t *testing.T) {
	t.Helper()
	before := s.m.byID
	s.load()
	require.Len(t, s.m.byID, len(before))
	for id, entry := range before {
		require.Equal(t, formatRecord(entry.toRecord(s.level)), formatRecord(s.m.byID[id].toRecord(s.level)))
	}
}
