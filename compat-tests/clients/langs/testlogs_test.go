package langs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/spec/topics"
	"minikafka/protocol"
)

// This file builds the logs of TestClientsReadRecoveredLogs. Each starts with three segments of two
// batches of two records. One segment is then changed while the broker is stopped.

const (
	segmentCount = 3
	// A batch starts a new segment if its timestamp is more than segment.ms after the segment's first.
	segmentMs, segmentInterval = "600000", 15 * time.Minute
)

// logShape describes how a log differs from an intact one.
type logShape struct {
	name    string
	segment int // The index of the changed segment.
	// change edits the segment's .log file at path, which has the given batches.
	change func(t *testing.T, path string, batches []protocol.Batch)
	// change removes the segment's records, unless it removes only those of its last batch, or all of the log's.
	losesLastBatch, losesAll bool
	// With isTransactional, each segment has a committed and an aborted transaction.
	isTransactional bool
	isCompacted     bool
	// With isRestored, consumers read a copy from a backup. Apache Kafka has none.
	isRestored bool
}

func logShapes() []logShape {
	return []logShape{
		{name: "lost-start", segment: 0, change: deleteSegment},
		{name: "lost-middle", segment: 1, change: deleteSegment},
		{name: "lost-end", segment: 2, change: deleteSegment},
		{name: "lost-last-batch", segment: 2, change: deleteLastBatch, losesLastBatch: true},
		{name: "lost-directory", segment: 1, change: deleteDirectory, losesAll: true},
		{name: "txn-lost-middle", segment: 1, change: deleteSegment, isTransactional: true},
		{name: "txn-lost-end", segment: 2, change: deleteSegment, isTransactional: true},
		{name: "compacted-middle", segment: 1, change: compactSegment, isCompacted: true},
		{name: "compacted-end", segment: 2, change: compactSegment, isCompacted: true},
		{name: "restored", segment: 1, change: deleteSegment, isRestored: true},
	}
}

func deleteSegment(t *testing.T, path string, _ []protocol.Batch) {
	require.NoError(t, os.Remove(path))
}

func deleteLastBatch(t *testing.T, path string, batches []protocol.Batch) {
	require.NoError(t, os.WriteFile(path, slices.Concat(batches[:len(batches)-1]...), 0o600))
}

func deleteDirectory(t *testing.T, path string, _ []protocol.Batch) {
	require.NoError(t, os.RemoveAll(filepath.Dir(path)))
}

// compactSegment leaves a segment as both brokers' cleaners do if they retain none of its records.
func compactSegment(t *testing.T, path string, batches []protocol.Batch) {
	last := batches[len(batches)-1]
	rewriteSegment(t, path, protocol.AppendEmptied(nil, last), last.NextOffset())
}

// rewriteSegment replaces the contents of a segment, and ensures that another one starts at next. It
// deletes the files that describe the old contents.
func rewriteSegment(t *testing.T, path string, data []byte, next int64) {
	require.NoError(t, os.WriteFile(path, data, 0o600))
	dir := filepath.Dir(path)
	f, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("%020d.log", next)), os.O_CREATE|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	for _, pattern := range []string{"*index", "*.manifest*"} {
		derived, err := filepath.Glob(filepath.Join(dir, pattern))
		require.NoError(t, err)
		for _, path := range derived {
			require.NoError(t, os.Remove(path))
		}
	}
}

type testRecord struct {
	offset    int64
	isAborted bool
}

// testLog is the only partition of a topic.
type testLog struct {
	topic string
	shape logShape
	// hasLaterWrites is true if records are written after the recovery, before the consumers start.
	hasLaterWrites bool
	// resumes is true if the consumers' groups have committed an offset within the lost range.
	resumes   bool
	committed int64        // That offset, or -1.
	firstRead int64        // The offset from which consumers must get the records.
	records   []testRecord // The records that the log has.
	end       int64
}

func (l *testLog) endsWithEmptyBatch() bool {
	return l.shape.name == "compacted-end" && !l.hasLaterWrites
}

func (l *testLog) expectedOffsets(level string) (offsets []int64) {
	for _, r := range l.records {
		isHidden := r.isAborted && level == readCommitted
		if r.offset >= l.firstRead && !isHidden {
			offsets = append(offsets, r.offset)
		}
	}
	return offsets
}

// append writes count records, usually as one batch.
func (l *testLog) append(t *testing.T, producer *kgo.Client, count int, timestamp time.Time) {
	var records []*kgo.Record
	for range count {
		key := fmt.Append(nil, len(l.records), len(records))
		records = append(records, &kgo.Record{Topic: l.topic, Key: key, Value: key, Timestamp: timestamp})
	}
	require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr(), l.topic)
	for _, r := range records {
		l.records = append(l.records, testRecord{offset: r.Offset})
		l.end = r.Offset + 1
	}
}

// fill writes the segments of the intact log.
func (l *testLog) fill(t *testing.T, producer, txnProducer *kgo.Client) {
	for segment := range segmentCount {
		timestamp := time.Now().Add(time.Duration(segment) * segmentInterval)
		for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			if !l.shape.isTransactional {
				l.append(t, producer, 2, timestamp)
				continue
			}
			require.NoError(t, txnProducer.BeginTransaction())
			l.append(t, txnProducer, 2, timestamp)
			require.NoError(t, txnProducer.EndTransaction(t.Context(), outcome))
			for i := len(l.records) - 2; i < len(l.records); i++ {
				l.records[i].isAborted = outcome == kgo.TryAbort
			}
		}
	}
}

// damage applies the shape to the log in dataDir, and forgets the records that it removes.
func (l *testLog) damage(t *testing.T, dataDir string) {
	paths, err := filepath.Glob(filepath.Join(dataDir, l.topic+"-0", "*.log"))
	require.NoError(t, err)
	path := paths[len(paths)-segmentCount+l.shape.segment] // The lock topic has other segments.
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	var batches []protocol.Batch
	for len(data) > 0 {
		var b protocol.Batch
		b, data, err = protocol.NextBatch(data)
		require.NoError(t, err)
		batches = append(batches, b)
	}
	l.shape.change(t, path, batches)

	if l.shape.losesLastBatch {
		batches = batches[len(batches)-1:]
	}
	lostStart, lostEnd := batches[0].BaseOffset(), batches[len(batches)-1].NextOffset()
	l.records = slices.DeleteFunc(l.records, func(r testRecord) bool {
		return l.shape.losesAll || (lostStart <= r.offset && r.offset < lostEnd)
	})
	if l.resumes {
		l.committed = lostStart + 1
	}
}

// createTestLogs creates the logs in a running cluster of one node, which it restarts.
func createTestLogs(t *testing.T, cluster *brokerproc.Cluster) []*testLog {
	isKafka := cluster.Nodes[0].Implementation == brokerproc.ApacheKafka
	var logs []*testLog
	for _, shape := range logShapes() {
		if shape.isRestored && isKafka {
			continue
		}
		logs = append(logs,
			&testLog{topic: shape.name, shape: shape},
			&testLog{topic: shape.name + ".written", shape: shape, hasLaterWrites: true},
			&testLog{topic: shape.name + ".resumed", shape: shape, resumes: true},
			&testLog{topic: shape.name + ".written.resumed", shape: shape, hasLaterWrites: true, resumes: true})
	}
	locks := &testLog{
		topic: topics.Locks,
		shape: logShape{segment: 2, change: deleteLastBatch, losesLastBatch: true, isCompacted: true},
	}
	logs = append(logs, locks)

	fillTestLogs(t, cluster, logs)
	require.NoError(t, cluster.Stop())
	for _, l := range logs {
		l.committed = -1
		l.damage(t, filepath.Join(cluster.Nodes[0].Dir, "data"))
	}
	require.NoError(t, cluster.Run())
	awaitOffsets(t, cluster, logs)
	if !isKafka {
		locks.records = append(locks.records, testRecord{offset: locks.end - 1}) // It keeps tokens from repeating.
		restoreTestLogs(t, cluster, logs)
	}
	producer := newFranzClient(t, cluster.Addr())
	for _, l := range logs {
		if l.hasLaterWrites {
			l.append(t, producer, 2, time.Now())
		}
		if l.committed <= l.end { // Otherwise the consumers reset their offset to the earliest.
			l.firstRead = l.committed
		}
	}
	return logs
}

func fillTestLogs(t *testing.T, cluster *brokerproc.Cluster, logs []*testLog) {
	admin := kadm.NewClient(newFranzClient(t, cluster.Addr()))
	for _, l := range logs {
		configs := map[string]*string{"segment.ms": new(segmentMs), "retention.ms": new("-1")}
		if l.shape.isCompacted {
			configs["cleanup.policy"] = new("compact")
		}
		_, err := admin.CreateTopic(t.Context(), 1, 1, configs, l.topic)
		require.NoError(t, err)
	}
	awaitOffsets(t, cluster, logs)
	producer := newFranzClient(t, cluster.Addr(), kgo.DisableIdempotentWrite())
	txnProducer := newFranzClient(t, cluster.Addr(), kgo.TransactionalID("writer"))
	for _, l := range logs {
		l.fill(t, producer, txnProducer)
	}
	// The next transaction can only write once all markers of the last one exist.
	createTopic(t, producer, "barrier", 1)
	require.NoError(t, txnProducer.BeginTransaction())
	require.NoError(t, txnProducer.ProduceSync(t.Context(), &kgo.Record{Topic: "barrier"}).FirstErr())
	require.NoError(t, txnProducer.EndTransaction(t.Context(), kgo.TryCommit))
}

// awaitOffsets waits until the logs are served, and sets their end offsets.
func awaitOffsets(t *testing.T, cluster *brokerproc.Cluster, logs []*testLog) {
	admin := kadm.NewClient(newFranzClient(t, cluster.Addr()))
	var names []string
	for _, l := range logs {
		names = append(names, l.topic)
	}
	cluster.Await("the end offsets", func(ctx context.Context) error {
		ends, err := admin.ListEndOffsets(ctx, names...)
		for _, l := range logs {
			end, ok := ends.Lookup(l.topic, 0)
			if !ok {
				return errors.Join(fmt.Errorf("%s is not listed", l.topic), err)
			}
			l.end = end.Offset
		}
		return errors.Join(err, ends.Error())
	})
}

// restoreTestLogs replaces the logs that have isRestored with their copies from a backup.
func restoreTestLogs(t *testing.T, cluster *brokerproc.Cluster, logs []*testLog) {
	dir := t.TempDir()
	for _, l := range logs {
		if !l.shape.isRestored {
			continue
		}
		for _, args := range [][]string{
			{"backup", "create", "--url", dir, "--topic", l.topic},
			{"backup", "restore", "latest", "--url", dir, "--topic", l.topic, "--as", l.topic + ".copy"},
		} {
			output, status := cluster.RunCLI(args...)
			require.Zero(t, status, output)
		}
		l.topic += ".copy"
	}
}
