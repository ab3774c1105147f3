package mirror

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// highLogStart does not fit in 32 bits, the size of a relative offset in a segment.
const highLogStart = 5_000_000_000

func TestCopyHasSameOffsetsAndRecords(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	createEmptyLogAt(source, "high", highLogStart)
	source.createTopic("codecs", 3, "retention.ms=123456789")
	produceWithAllCodecs(source, "codecs")
	source.createTopic("appendtime", 1, "message.timestamp.type=LogAppendTime")
	source.produce("appendtime", numbered("a", 5)...)
	createCompactedTopic(source, "compacted")
	source.createTopic("txn", 1)
	open := produceInterleavedTransactions(source, "txn")
	destination := startMirror(source, "codecs", "appendtime", "compacted", "txn", "high")

	t.Log("an empty log has the source's offsets, and so does its first record")
	eventually(t, func(ctx context.Context) error {
		ends, err := destination.endOffsets(ctx, "high")
		if err == nil && ends[0] != highLogStart {
			err = fmt.Errorf("the empty log ends at %d", ends[0])
		}
		return err
	})
	source.produce("high", "first")
	awaitCopy(source, destination, "high")
	require.EqualValues(t, highLogStart, destination.read("high", readCommitted)[0].offset)

	t.Log("a transaction becomes visible when its marker is copied")
	require.Equal(t, numbered("committed", 3), valuesOf(destination.read("txn", readCommitted)))
	require.NoError(t, open.EndTransaction(t.Context(), kgo.TryCommit))
	eventually(t, func(context.Context) error {
		if values := valuesOf(destination.read("txn", readCommitted)); len(values) != 4 {
			return fmt.Errorf("committed values are %v", values)
		}
		return nil
	})
	awaitCopy(source, destination, "txn")

	t.Log("clients cannot change a mirror topic")
	destination.requireReadOnly("codecs")
	require.ErrorIs(t, destination.deleteRecords("codecs", 1), kerr.PolicyViolation)
	added, err := destination.admin.CreatePartitions(t.Context(), 1, "codecs")
	require.NoError(t, err)
	require.ErrorIs(t, added.Error(), kerr.PolicyViolation)

	checkSourceChangesFollow(source, destination)
}

// checkSourceChangesFollow adds a topic and a partition, and changes a config and a log start offset.
func checkSourceChangesFollow(source, destination *site) {
	t := source.t
	source.createTopic("later", 1)
	source.produce("later", "value")
	added, err := source.admin.CreatePartitions(t.Context(), 1, "codecs")
	require.NoError(t, err)
	require.NoError(t, added.Error())
	require.NoError(t, tryProduce(t.Context(), source.Client(), "codecs", 3, "in a new partition"))
	require.NoError(t, source.deleteRecords("codecs", 7))
	source.setTopicConfig("codecs", "retention.ms", "987654321")
	awaitCopy(source, destination, "later")
	awaitCopy(source, destination, "codecs")
	eventually(t, func(context.Context) error {
		if out, _ := destination.RunCLI("topic", "describe", "codecs"); !strings.Contains(out, "987654321") {
			return fmt.Errorf("retention.ms was not copied:\n%s", out)
		}
		return nil
	})
}

func produceWithAllCodecs(s *site, topic string) {
	for i, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(),
		kgo.ZstdCompression(),
	} {
		client := s.Client(kgo.ProducerBatchCompression(codec))
		for partition := range int32(3) {
			values := numbered(strings.Repeat(fmt.Sprint("codec ", i), 100), 50)
			require.NoError(s.t, tryProduce(s.t.Context(), client, topic, partition, values...))
		}
	}
	codecs := map[uint8]bool{}
	for _, r := range s.read(topic, readUncommitted) {
		codecs[r.attributes.CompressionType()] = true
	}
	require.Len(s.t, codecs, 5)
}

// createCompactedTopic creates a topic whose log has offset gaps and a tombstone, and then suspends
// its compaction.
func createCompactedTopic(s *site, topic string) {
	s.createTopic(topic, 1, "cleanup.policy=compact", "segment.ms=50", "min.cleanable.dirty.ratio=0.01")
	produce := func(key string, value []byte) {
		require.NoError(s.t,
			s.client.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Key: []byte(key), Value: value}).FirstErr())
	}
	produce("unique", []byte("first"))
	for i := range 100 {
		produce(fmt.Sprint("key", i%7), fmt.Append(nil, i))
	}
	produce("key0", nil)
	eventually(s.t, func(context.Context) error {
		produce("roll", []byte("rolls the active segment"))
		if records := s.read(topic, readUncommitted); records[1].offset < 90 {
			return fmt.Errorf("the log is not compacted: %d records", len(records))
		}
		return nil
	})
	s.setTopicConfig(topic, "min.compaction.lag.ms", "3600000")
}

// produceInterleavedTransactions writes a committed and an aborted transaction that overlap, and
// returns the producer of a third, which is still open.
func produceInterleavedTransactions(s *site, topic string) (open *kgo.Client) {
	aborted := s.beginTransaction("aborted", topic, numbered("aborted", 3)...)
	committed := s.beginTransaction("committed", topic, numbered("committed", 3)...)
	require.NoError(s.t, tryProduce(s.t.Context(), aborted, topic, 0, "aborted-later"))
	require.NoError(s.t, committed.EndTransaction(s.t.Context(), kgo.TryCommit))
	require.NoError(s.t, aborted.EndTransaction(s.t.Context(), kgo.TryAbort))
	return s.beginTransaction("open", topic, "open")
}

// createEmptyLogAt creates a topic on a single node and replaces its log with an empty segment.
func createEmptyLogAt(s *site, topic string, offset int64) {
	s.createTopic(topic, 1)
	s.produce(topic, "creates the directory")
	require.NoError(s.t, s.Nodes[0].Stop())
	entries, err := os.ReadDir(s.partitionDir(topic))
	require.NoError(s.t, err)
	for _, e := range entries {
		if e.Name() != "partition.metadata" {
			require.NoError(s.t, os.Remove(filepath.Join(s.partitionDir(topic), e.Name())))
		}
	}
	require.NoError(s.t,
		os.WriteFile(filepath.Join(s.partitionDir(topic), fmt.Sprintf("%020d.log", offset)), nil, 0o600))
	s.start()
}
