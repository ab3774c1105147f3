package interop

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// switchTest tracks the expected state of a data directory across server switches.
type switchTest struct {
	*node
	acked                ackedRecords
	lastView             *clusterView      // final view of the previous server
	lastFiles            map[string][]byte // append-only files left by the previous server
	maxProducerID        int64             // highest producer ID allocated so far
	groupOffset          int64
	extraMetadata        []string // written by Kafka; minikafka must preserve it
	brokerConfigs        []string // dynamic broker configs
	acls                 []string
	recreatedTopicExists bool // whether recreateTopic has run
	openTxn              *openTransaction
	// Whether each transaction that spanned a switch was committed.
	txnOutcomes map[string]bool
}

// snapshotConfigs makes metadata snapshots frequent in one quorum mode and rare in the other.
var snapshotConfigs = map[quorumMode]string{
	staticQuorum:  "metadata.log.max.snapshot.interval.ms=3600000",
	dynamicQuorum: "metadata.log.max.record.bytes.between.snapshots=2000",
}

// minikafka and Apache Kafka alternate three times with the same server.properties. Each adds
// records, topics and configs and is then stopped or killed. The next server must serve the same
// data.
func TestDataSurvivesSwitchingBetweenMiniKafkaAndKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	for _, f := range []quorumMode{staticQuorum, dynamicQuorum} {
		t.Run(string(f), func(t *testing.T) {
			if f == staticQuorum {
				testtier.Require(t, testtier.Release)
			}
			t.Parallel()
			h := &switchTest{maxProducerID: -1, groupOffset: -1, node: newNode(t, f, 2, snapshotConfigs[f],
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
				"super.users=User:ANONYMOUS")}
			if f == staticQuorum { // Also cover a separate metadata.log.dir.
				h.useSeparateMetadataDir()
				h.formatStorage()
			} // Otherwise minikafka formats the empty directory.
			for round := range 3 {
				for i, s := range []brokerproc.Implementation{miniKafka, apacheKafka} {
					// Each server is both stopped and killed, in a different order per quorum mode.
					killed := (round+i+map[quorumMode]int{staticQuorum: 0, dynamicQuorum: 1}[f])%2 == 1
					h.runServerRound(s, round, killed)
				}
			}
			h.runServerRound(miniKafka, 3, false)
			if f == dynamicQuorum {
				h.requireMetadataSnapshot()
			}
			h.requireDumpsClean(h.acked.count(), true)
			h.dumpLogSegments(h.globLogDirs("__consumer_offsets-*/*.log"), "--offsets-decoder")
			h.dumpLogSegments(h.globLogDirs("__transaction_state-*/*.log"), "--transaction-log-decoder")
		})
	}
}

// runServerRound starts a server, verifies the inherited state, runs a workload, and stops or kills
// the server.
func (h *switchTest) runServerRound(s brokerproc.Implementation, round int, killed bool) {
	h.t.Helper()
	start := time.Now()
	h.start(s)
	ready := time.Since(start)
	v := h.captureClusterView()
	if h.lastView != nil {
		requireStatePreserved(h.t, h.lastView, v, "rolled")
	}
	h.acked.requirePresentIn(h.node, v)
	h.requireFreshProducerIDs()
	if h.groupOffset >= 0 {
		require.Equal(h.t, h.groupOffset, h.committedOffset("g", "rolled"), "committed group offset")
	}
	h.requireMetadataPreserved(s)
	require.Equal(h.t, h.acls, h.describeACLs(), "access control entries")
	h.changeACLs(fmt.Sprintf("%s-%d", s, round))
	h.acls = h.describeACLs()
	h.finishOpenTransaction()
	h.runWorkload(s, round)
	if s == apacheKafka {
		h.alterExtraMetadata(round)
		h.extraMetadata = h.describeExtraMetadata()
	}
	h.setConfig(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms", fmt.Sprint(700_000_000+10*round+len(s)))
	h.brokerConfigs = h.dynamicConfigs(kmsg.ConfigResourceTypeBroker, "1")
	h.openTxn = h.beginOpenTransaction("txn", fmt.Sprintf("open-%d-%c", round, s[0]), round%2 == 0)
	h.lastView = h.captureClusterView()
	require.Less(h.t, h.lastView.topics["txn"].partitions[0].lastStable,
		h.lastView.topics["txn"].partitions[0].highWatermark, "expected an open transaction")
	h.requireTransactionOutcomes()
	h.acked.requirePresentIn(h.node, h.lastView)
	h.maxProducerID = max(h.maxProducerID, h.allocateProducerID(), highestProducerID(h.lastView))
	if killed {
		h.killUnderLoad(&h.acked, "rolled")
	} else {
		h.stop()
	}
	disk := h.readFiles(isAppendOnlyFile)
	if h.lastFiles != nil {
		requireOnlyAppended(h.t, h.lastFiles, disk)
	}
	h.lastFiles = disk
	h.t.Logf("%s, %s, round %d: ready after %s, %d topics, %d records; killed %t",
		h.quorumMode, s, round, ready.Round(time.Millisecond), len(h.lastView.topics), countRecords(h.lastView), killed)
}

func (h *switchTest) requireFreshProducerIDs() {
	h.t.Helper()
	id := h.allocateProducerID()
	require.Greater(h.t, id, h.maxProducerID, "producer ID was allocated twice")
	h.maxProducerID = id
}

func (h *switchTest) requireMetadataPreserved(s brokerproc.Implementation) {
	h.t.Helper()
	if h.brokerConfigs != nil {
		require.Equal(h.t, h.brokerConfigs, h.dynamicConfigs(kmsg.ConfigResourceTypeBroker, "1"),
			"dynamic broker configs")
	}
	if s == apacheKafka && h.extraMetadata != nil {
		require.Equal(h.t, h.extraMetadata, h.describeExtraMetadata(),
			"quotas, credentials and configs written by Kafka")
	}
}

// recreateTopic deletes and recreates a topic, which gets a new ID and restarts at offset 0.
func (h *switchTest) recreateTopic() {
	h.t.Helper()
	if h.recreatedTopicExists {
		h.deleteTopic("dropped-again")
	}
	h.createTopic("dropped-again", 1)
	h.produce(&ackedRecords{}, "dropped-again", 1, 1000)
	h.recreatedTopicExists = true
}

func (h *switchTest) runWorkload(s brokerproc.Implementation, round int) {
	h.t.Helper()
	if round == 0 && s == miniKafka {
		h.createTopic("rolled", 2, "segment.bytes", "1048576", "index.interval.bytes", "512")
		h.createTopic("appendtime", 1, "message.timestamp.type", "LogAppendTime", "compression.type", "zstd")
		h.createTopic("txn", 2)
	}
	h.recreateTopic()
	roundTopic := fmt.Sprintf("made.by_%c-%d", s[0], round)
	h.createTopic(roundTopic, 3, "max.message.bytes", "100000")
	h.produce(&h.acked, roundTopic, 3, 20_000)
	h.produce(&h.acked, "rolled", 2, 2_800_000)
	h.produce(&h.acked, "appendtime", 1, 20_000)
	h.alterTopicConfig("rolled", "retention.ms", fmt.Sprint(900_000_000+10*round+len(s)))
	h.groupOffset = int64(100*round + len(s))
	h.commitOffsets("g", "rolled", h.groupOffset)
	h.joinGroup("members", roundTopic)
	dropped := fmt.Sprintf("dropped-%d", round)
	if s == miniKafka {
		h.createTopic(dropped, 2)
		h.produce(&ackedRecords{}, dropped, 2, 1000)
	} else {
		h.deleteTopic(dropped)
	}
	commit, abort := kgo.TryCommit, kgo.TryAbort
	h.runTransaction("txn", "tx", &commit).Close()
	h.runTransaction("txn", "tx", &abort).Close()
	h.runTransaction("txn", fmt.Sprint("tx", round), &commit).Close()
	h.awaitMarkers("txn")
}

// finishOpenTransaction ends the transaction begun on the previous server, using the same producer.
// Its offset commit must take effect only if the transaction commits.
func (h *switchTest) finishOpenTransaction() {
	h.t.Helper()
	if h.openTxn == nil {
		return
	}
	h.openTxn.finish(h.node)
	if h.txnOutcomes == nil {
		h.txnOutcomes = map[string]bool{}
	}
	h.txnOutcomes[h.openTxn.id] = bool(h.openTxn.commit)
	if h.openTxn.commit {
		h.waitFor("the offset in transaction "+h.openTxn.id, func() bool {
			return h.openTxn.offset == h.committedOffset(h.openTxn.group, h.openTxn.topic)
		})
	} else {
		require.NotContains(h.t, []int64{-1, h.openTxn.offset}, h.committedOffset(h.openTxn.group, h.openTxn.topic),
			"the offset in transaction %s", h.openTxn.id)
	}
}

// requireTransactionOutcomes checks that a transaction that spanned a switch is visible at
// read_committed if and only if it committed.
func (h *switchTest) requireTransactionOutcomes() {
	h.t.Helper()
	for _, p := range h.lastView.topics["txn"].partitions {
		found := map[string]bool{}
		for _, r := range p.committed {
			found[r.value] = true
		}
		for id, committed := range h.txnOutcomes {
			require.Equal(h.t, committed, found["="+id], "visibility of transaction %s at read_committed", id)
		}
	}
}

func highestProducerID(v *clusterView) int64 {
	highest := int64(-1)
	for _, t := range v.topics {
		for _, p := range t.partitions {
			for _, r := range p.records {
				highest = max(highest, r.producerID)
			}
		}
	}
	return highest
}

func countRecords(v *clusterView) (records int) {
	for _, t := range v.topics {
		for _, p := range t.partitions {
			records += len(p.records)
		}
	}
	return records
}
