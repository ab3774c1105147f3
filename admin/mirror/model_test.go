package mirror

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/task"
	"minikafka/internal/mirrorspec"
	"minikafka/internal/testcluster"
	"minikafka/internal/testtier"
)

// The model runs a sequence of steps on two clusters. An application copies the topic "orders" to
// "output", commits, and deletes its input. The brokers run no sync task: its rounds are a step, so a
// sequence does not depend on timers. A step that does not apply does nothing, so every subsequence is
// valid, and a failure shrinks by removing steps.

var modelSeeds = flag.Uint64("model-seeds", 1, "number of generated sequences in TestModelGeneratedSequences")

// modelSteps lists the steps. A step that is repeated is generated more often.
const modelSteps = "produce produce produce process process abort deny sync sync sync pause resume drill resync " +
	"backup lose lose return restore wipe failback failback promote promote reverse reverse unfreeze"

type modelSite struct {
	*site
	cluster   *testcluster.Cluster
	backupDir string
	isDown    bool
}

// obligation holds the inputs that had an output or were consumable at a time.
type obligation struct {
	time   time.Time
	inputs []string
}

type model struct {
	t                *testing.T
	primary, standby *modelSite
	lastValue        int
	obligations      []obligation // Of the current primary.
	isDrilled        bool         // The standby has a writable topic.
	isWiped          bool         // The standby has returned as a new cluster.
	violation        error
}

func (m *model) require(ok bool, format string, args ...any) {
	if !ok && m.violation == nil {
		m.violation = fmt.Errorf(format, args...)
	}
}

func (m *model) requireContained(values, in []string, claim string) {
	for _, v := range values {
		m.require(slices.Contains(in, v), "%s, but %s is missing from %v", claim, v, in)
	}
}

func startModelSite(t *testing.T) *modelSite {
	c := testcluster.WithoutTasks().StartCluster(t, 1, "offsets.topic.num.partitions=1",
		"transaction.state.log.num.partitions=1", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s := &modelSite{cluster: c}
	s.connect(t)
	return s
}

func (s *modelSite) connect(t *testing.T) {
	s.site = newSite(t, s.cluster.Node(1))
	s.ctx = t.Context()
	s.isDown = false
}

func (s *modelSite) stop() {
	s.cluster.StopNode(1)
	s.isDown = true
}

func (s *modelSite) start() {
	s.cluster.StartNode(1)
	s.connect(s.t)
}

// read returns the committed values of a topic from offset, and the topic's end offset.
func (s *site) read(name string, offset int64) (values []string, end int64) {
	s.eventually(func(c *assert.CollectT) {
		values = nil
		local, err := s.local.readMetadata(s.ctx, []string{name}, false)
		require.NoError(c, err)
		require.Len(c, local.topics, 1)
		starts, err := s.local.listOffsets(s.ctx, local.sortedTopics(), earliestOffset)
		require.NoError(c, err)
		ends, err := s.local.listOffsets(s.ctx, local.sortedTopics(), latestOffset)
		require.NoError(c, err)
		end = ends[topicPartition{name, 0}]
		r := &logReader{retrier: s.Admin, cluster: s.local, topic: local.topics[name], leader: -1}
		opts := kgo.ProcessFetchPartitionOpts{
			Offset:         max(offset, starts[topicPartition{name, 0}]),
			IsolationLevel: kgo.ReadCommitted(),
		}
		for opts.Offset < end {
			resp, err := r.fetch(s.ctx, opts.Offset, admin.FetchMaxBytes, true)
			require.NoError(c, err)
			fetched, next := kgo.ProcessFetchPartition(opts, resp, kgo.DefaultDecompressor(), nil)
			require.Greater(c, next, opts.Offset, "a transaction is open")
			for _, record := range fetched.Records {
				values = append(values, string(record.Value))
			}
			opts.Offset = next
		}
	})
	return values, end
}

func (s *site) values(name string) []string {
	values, _ := s.read(name, 0)
	return values
}

func (s *site) groupOffset(group string, isShare bool) (offset int64) {
	s.eventually(func(c *assert.CollectT) {
		offsets, _, err := s.local.fetchOffsets(s.ctx, groupList{group: {isShare: isShare}})
		require.NoError(c, err)
		offset = offsets[group][topicPartition{"orders", 0}].offset
	})
	return offset
}

// accountedInputs returns the inputs that have an output or that the application will consume.
func (s *site) accountedInputs() []string {
	pending, _ := s.read("orders", s.groupOffset("billing", false))
	return append(pending, s.values("output")...)
}

func (s *site) acls() (acls []admin.ACL) {
	s.eventually(func(c *assert.CollectT) {
		var err error
		acls, err = admin.NewCluster(s.client).ACLs(s.ctx)
		require.NoError(c, err)
	})
	return acls
}

// newSyncer returns the sync task of the site's mirror without starting it, or nil if it would not run.
func (s *site) newSyncer() *syncer {
	def, err := s.Definition(s.ctx, testMirror)
	if errors.Is(err, admin.ErrNotFound) || def.Paused {
		return nil
	}
	require.NoError(s.t, err)
	source, err := newSource(def.BootstrapServers, nil)
	require.NoError(s.t, err)
	s.t.Cleanup(source.close)
	state, err := s.readSyncState(s.ctx, testMirror)
	require.NoError(s.t, err)
	return &syncer{
		link:   s.newLink(testMirror, &def, source),
		env:    task.NewEnv(s.client, nil),
		copier: offsetCopier{local: s.local},
		state:  state,
	}
}

// runCheckpoint takes a checkpoint between two rounds of the sync task.
func (s *site) runCheckpoint(sync *syncer) {
	s.eventually(func(c *assert.CollectT) {
		require.NoError(c, sync.runRound(s.ctx))
		position, err := sync.takeCheckpoint(s.ctx, sync.topics)
		require.NoError(c, err)
		sync.tracker.add(position)
		require.NoError(c, sync.runRound(s.ctx))
		require.NoError(c, sync.copyError)
		require.NotContains(c, fmt.Sprint(sync.state.status.Errors), "failed to release")
	})
}

// awaitFetched waits until each leader that copies has seen the source's current offsets.
func (s *site) awaitFetched(source *site) {
	s.eventually(func(c *assert.CollectT) {
		_, _, topics, err := s.load(s.ctx, testMirror, nil)
		require.NoError(c, err)
		reports, err := s.local.readReports(s.ctx)
		require.NoError(c, err)
		starts, err := source.adm.ListStartOffsets(s.ctx, "orders", "output")
		require.NoError(c, err)
		for _, t := range withState(topics, mirrorspec.Mirroring) {
			_, end := source.read(t.name, 0)
			r := reports.current(t, 0)
			require.NotNil(c, r)
			require.True(c, r.Failure != "" || r.AwaitsRelease ||
				r.checkCopied(end) == "" && r.SourceLogStartOffset == starts[t.name][0].Offset, "%s: %+v", t.name, r)
		}
	})
}

func (m *model) nextValue(prefix string) string {
	m.lastValue++
	return fmt.Sprint(prefix, m.lastValue)
}

// write appends the values with a new idempotent producer, and reports whether they were acknowledged.
func (m *model) write(topic string, values ...string) bool {
	client := m.primary.newClient()
	defer client.Close()
	for _, v := range values {
		if client.ProduceSync(m.primary.ctx, &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr() != nil {
			return false
		}
	}
	m.requireContained(values, m.primary.values(topic), "the write was acknowledged")
	return true
}

func (m *model) process() {
	inputs, end := m.primary.read("orders", m.primary.groupOffset("billing", false))
	if len(inputs) > 0 && m.write("output", inputs...) {
		m.primary.commit(end)
		_, _ = m.primary.adm.DeleteRecords(m.primary.ctx, kadm.Offsets{"orders": {0: {Topic: "orders", At: end}}})
	}
}

func (m *model) abort() {
	client := m.primary.newClient(kgo.TransactionalID("aborting"))
	defer client.Close()
	require.NoError(m.t, client.BeginTransaction())
	_ = client.ProduceSync(m.primary.ctx, kgo.StringRecord(m.nextValue("aborted"))) // The topic may be frozen.
	_ = client.EndTransaction(m.primary.ctx, kgo.TryAbort)
}

func (m *model) deny() {
	acl := admin.ACL{
		Principal: m.nextValue("User:"), Host: "*", Operation: "read", PermissionType: "deny",
		ResourceType: "topic", ResourceName: "orders", PatternType: "literal",
	}
	_, err := admin.NewCluster(m.primary.client).CreateACL(m.primary.ctx, acl)
	require.NoError(m.t, err)
}

func (m *model) sync() {
	s := m.standby.newSyncer()
	if s == nil {
		return
	}
	m.obligations = append(m.obligations, obligation{time.Now(), m.primary.accountedInputs()})
	m.standby.awaitFetched(m.primary.site)
	s.runTopicRound(m.standby.ctx)
	m.standby.runCheckpoint(s)
	m.standby.awaitFetched(m.primary.site)
}

// follows reports whether the standby has a topic that follows the primary.
func (m *model) follows() bool {
	_, _, topics, err := m.standby.load(m.standby.ctx, testMirror, nil)
	return err == nil && slices.ContainsFunc(topics, (*topic).isActive)
}

func (m *model) switchRoles() {
	m.primary, m.standby = m.standby, m.primary
	m.obligations = nil
	m.isDrilled = false
}

// lose stops the primary and fails over.
func (m *model) lose() {
	if !m.follows() {
		return
	}
	m.primary.stop()
	result, err := m.standby.Failover(m.standby.ctx, testMirror, nil, false)
	require.NoError(m.t, err)
	isPartial := m.isDrilled || strings.Contains(strings.Join(result.Warnings, " "), "initial copy")
	for _, o := range m.obligations {
		if result.RPOSeconds != nil && !isPartial && o.time.Before(result.CheckpointTime) {
			m.requireContained(o.inputs, m.standby.accountedInputs(), "the input is older than the recovery point")
		}
	}
	m.switchRoles()
}

func (m *model) promote(reverse bool) {
	if !m.follows() {
		return
	}
	inputs := m.primary.accountedInputs()
	records := m.primary.values("orders")
	denies := m.primary.acls()
	ctx, cancel := context.WithTimeout(m.standby.ctx, 2*time.Minute)
	defer cancel()
	result, err := m.standby.Promote(ctx, testMirror, PromoteOptions{Reverse: reverse})
	if result == nil {
		m.require(errors.Is(err, admin.ErrRejected), "promote neither completed nor refused: %v", err)
		return
	}
	m.requireContained(records, m.standby.values("orders"), "promote reported no loss")
	m.requireContained(inputs, m.standby.accountedInputs(), "promote reported no loss")
	for _, acl := range denies {
		m.require(slices.Contains(m.standby.acls(), acl), "promote dropped the ACL %v", acl)
	}
	m.switchRoles()
}

// rejoin runs a failback or a resync on the standby.
func (m *model) rejoin(run func(RejoinOptions) (*RejoinResult, error)) {
	before := m.standby.values("output")
	result, err := run(RejoinOptions{SaveDir: m.t.TempDir()})
	if m.require(err == nil, "the standby cannot follow the primary: %v", err); err != nil {
		return
	}
	kept := m.primary.values("output")
	for _, t := range result.Topics {
		for _, file := range t.Partitions[0].Files {
			kept = append(kept, savedValues(m.t, file)...)
		}
	}
	m.requireContained(before, kept, "the records are on the primary or saved")
	m.isDrilled = false
}

func (m *model) failback() {
	if m.follows() {
		return
	}
	wrong, err := m.primary.Failback(m.primary.ctx, testMirror, []string{m.standby.Addr}, RejoinOptions{DryRun: true})
	m.require(err != nil || len(wrong.Topics) == 0, "a failback would truncate the primary")
	m.rejoin(func(opts RejoinOptions) (*RejoinResult, error) {
		return m.standby.Failback(m.standby.ctx, testMirror, []string{m.primary.Addr}, opts)
	})
}

// returnStandby starts the standby with its own data, its backup, or no data.
func (m *model) returnStandby(step string) {
	s := m.standby
	if step == "wipe" || step == "restore" && s.backupDir != "" {
		require.NoError(m.t, os.RemoveAll(s.Dir))
		if m.isWiped = step == "wipe"; !m.isWiped {
			require.NoError(m.t, os.CopyFS(s.Dir, os.DirFS(s.backupDir)))
		}
	}
	s.start()
	if !m.isWiped {
		return
	}
	// The old mirror of the primary still names this address.
	before := m.primary.acls()
	require.NoError(m.t, m.primary.setSyncPaused(m.primary.ctx, testMirror, false))
	m.primary.newSyncer().runTopicRound(m.primary.ctx)
	m.require(len(m.primary.acls()) == len(before), "an empty source removed ACLs")
}

func (m *model) step(name string) {
	m.t.Log("step", name)
	switch name {
	case "produce":
		m.write("orders", m.nextValue("input"))
	case "process":
		m.process()
	case "abort":
		m.abort()
	case "deny":
		m.deny()
	case "backup":
		m.primary.stop()
		m.primary.backupDir = m.t.TempDir()
		require.NoError(m.t, os.CopyFS(m.primary.backupDir, os.DirFS(m.primary.Dir)))
		m.primary.start()
	case "return", "restore", "wipe":
		if m.standby.isDown {
			m.returnStandby(name)
		}
	default:
		if !m.standby.isDown && !m.isWiped {
			m.operate(name)
		}
	}
	for _, v := range m.primary.values("orders") {
		m.require(!strings.HasPrefix(v, "aborted"), "the aborted record %s is visible", v)
	}
}

// operate runs a step that needs the standby. A command may refuse, unless the step checks its result.
func (m *model) operate(name string) {
	s := m.standby
	switch name {
	case "sync":
		m.sync()
	case "pause":
		_, _ = s.Pause(s.ctx, testMirror, []string{"output"})
	case "resume":
		_, _ = s.Resume(s.ctx, testMirror, []string{"output"})
	case "unfreeze":
		_, _ = s.Unfreeze(s.ctx, []string{"orders", "output"}, false)
	case "drill":
		if m.follows() {
			s.failOver("orders")
			m.isDrilled = true
		}
	case "resync":
		if m.follows() {
			m.rejoin(func(opts RejoinOptions) (*RejoinResult, error) { return s.Resync(s.ctx, testMirror, opts) })
		}
	case "lose":
		m.lose()
	case "failback":
		m.failback()
	case "promote", "reverse":
		m.promote(name == "reverse")
	default:
		m.t.Fatalf("unknown step %q", name)
	}
}

// runModel returns the first violation of a sequence, or nil.
func runModel(t *testing.T, steps []string) (violation error) {
	t.Run("run", func(t *testing.T) {
		m := &model{t: t, primary: startModelSite(t), standby: startModelSite(t)}
		m.primary.CreateTopic("orders", 1)
		m.primary.CreateTopic("output", 1)
		m.standby.create(m.primary.site, mirrorspec.Mirror{ACLs: true})
		for i := 0; i < len(steps) && m.violation == nil; i++ {
			m.step(steps[i])
		}
		violation = m.violation
	})
	return violation
}

// shrink returns a subsequence that still fails, and no longer does without any one of its steps.
func shrink(steps []string, fails func([]string) bool) []string {
	for i := len(steps) - 1; i >= 0; i-- {
		if shorter := slices.Delete(slices.Clone(steps), i, i+1); fails(shorter) {
			return shrink(shorter, fails)
		}
	}
	return steps
}

func TestModelSavedSequences(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, steps := range map[string]string{
		"restored producer IDs":   "produce backup produce produce sync lose restore failback promote produce produce",
		"purge before checkpoint": "produce sync pause process sync lose",
		"purge beyond the copy":   "produce sync pause drill produce process resync sync promote",
		"purge before promote":    "produce sync process promote",
		"empty source":            "deny sync lose wipe",
		"promote after drill":     "produce sync drill produce promote resync promote",
		"direction":               "reverse abort sync promote unfreeze failback",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			require.NoError(t, runModel(t, strings.Fields(steps)))
		})
	}
}

func TestModelGeneratedSequences(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, 0))
			steps := make([]string, 24)
			for i := range steps {
				steps[i] = pick(rng, strings.Fields(modelSteps)...)
			}
			if err := runModel(t, steps); err != nil {
				t.Errorf("%v\nsteps: %v", err, steps)
				t.Errorf("shrunk: %v", shrink(steps, func(s []string) bool { return runModel(t, s) != nil }))
			}
		})
	}
}
