package layout

import (
	"bytes"
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/protocol"
)

func TestOffsetCheckpointMatchesKafkaFormat(t *testing.T) {
	m := vfstest.NewMem()
	want := map[TopicPartition]int64{{"foo", 10}: 1234, {"foo", 2}: 0, {"a-b", 0}: 9}
	require.NoError(t, WriteAtomic(m, "/c", FormatOffsets(want)))
	data, err := m.ReadFile("/c")
	require.NoError(t, err)
	require.Equal(t, "0\n3\na-b 0 9\nfoo 2 0\nfoo 10 1234\n", string(data))
	got, err := ReadOffsets(m, "/c")
	require.NoError(t, err)
	require.Equal(t, want, got)
	none, err := ReadOffsets(m, "/missing")
	require.NoError(t, err)
	require.Empty(t, none)
}

func TestParseRejectsMalformedCheckpoints(t *testing.T) {
	for _, text := range []string{
		"1\n0\n", "x\n0\n", "0\n", "0\nx\n", "0\n2\nfoo 0 1\n", "0\n0\nfoo 0 1\n", "0\n1\nfoo 0 1\n\n",
		"0\n1\nfoo 0\n", "0\n1\nfoo x 1\n", "0\n1\nfoo 0 x\n", "0\n2\nfoo 0 1\nfoo 0 2\n", "0\n-1\n",
	} {
		_, err := parseOffsets([]byte(text))
		require.ErrorIs(t, err, ErrMalformedCheckpoint, "%q", text)
	}
	for _, text := range []string{"", "\n", "0\n0\n", "0\n0"} {
		offsets, err := parseOffsets([]byte(text))
		require.NoError(t, err, "%q", text)
		require.Empty(t, offsets)
	}
}

// The test simulates every crash mode before each file system operation.
func TestWriteAtomicIsCrashSafe(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	m := vfstest.NewMem()
	require.NoError(t, m.MkdirAll("/d", 0o755))
	require.NoError(t, m.SyncDir("/"))
	old, updated := []byte("old"), []byte("the new content")
	require.NoError(t, WriteAtomic(m, "/d/f", old))
	var crashes []*vfstest.Mem
	hook := vfstest.Faulty(m, func(vfstest.Op, string, int) error {
		crashes = append(crashes, m.CrashClone(vfstest.CrashOptions{}),
			m.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll}))
		for seed := range uint64(20) {
			crashes = append(crashes, m.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepRandom, Seed: seed}))
		}
		return nil
	})
	require.NoError(t, WriteAtomic(hook, "/d/f", updated))
	for _, c := range crashes {
		data, err := c.ReadFile("/d/f")
		require.NoError(t, err)
		require.True(t, bytes.Equal(data, old) || bytes.Equal(data, updated), "%q", data)
	}
	require.Greater(t, len(crashes), 100)
	data, err := m.CrashClone(vfstest.CrashOptions{}).ReadFile("/d/f")
	require.NoError(t, err)
	require.Equal(t, updated, data, "the content must be durable after WriteAtomic returns")
}

func TestWriteAtomicFailureKeepsOldContent(t *testing.T) {
	errInjected := errors.New("injected I/O error")
	for _, op := range []vfstest.Op{vfstest.OpOpen, vfstest.OpWrite, vfstest.OpSync, vfstest.OpRename} {
		m := vfstest.NewMem()
		require.NoError(t, WriteAtomic(m, "/f", []byte("old")))
		require.ErrorIs(t,
			WriteAtomic(vfstest.Faulty(m, vfstest.FailNth(op, "", 1, false, errInjected)), "/f", []byte("new")),
			errInjected, op)
		data, err := m.ReadFile("/f")
		require.NoError(t, err)
		require.Equal(t, "old", string(data))
	}
	m := vfstest.NewMem()
	require.ErrorIs(t,
		WriteAtomic(vfstest.Faulty(m, vfstest.FailNth(vfstest.OpSyncDir, "", 1, false, errInjected)), "/f",
			[]byte("new")), errInjected)
}

func TestMetaPropertiesRoundTrip(t *testing.T) {
	m := vfstest.NewMem()
	id := protocol.NewUUID()
	want := MetaProperties{"MkU3OEVBNTcwNTJENDM2Qk", 3, id}
	require.NoError(t, want.Write(m, "/", time.Unix(1_700_000_000, 0)))
	data, err := m.ReadFile("/meta.properties")
	require.NoError(t, err)
	require.Equal(t,
		"#\n#Tue Nov 14 22:13:20 UTC 2023\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\ndirectory.id="+FormatUUID(id)+
			"\nnode.id=3\nversion=1\n",
		string(data))
	got, err := ReadMetaProperties(m, "/")
	require.NoError(t, err)
	require.Equal(t, want, got)
	_, err = ReadMetaProperties(m, "/none")
	require.ErrorIs(t, err, fs.ErrNotExist)

	got, err = ParseMetaProperties("! c\r\n  cluster.id : a\\u0042\\\n   c\nnode.id 7\nversion=1")
	require.NoError(t, err)
	require.Equal(t, MetaProperties{ClusterID: "aBc", NodeID: 7}, got)
	for _, text := range []string{
		"", "version=0\ncluster.id=x\nnode.id=1", "version=1\ncluster.id=x", "version=1\nnode.id=1",
		"version=1\ncluster.id=x\nnode.id=-1", "version=1\ncluster.id=x\nnode.id=1\ndirectory.id=short",
		"version=1\nnode.id=1\ncluster.id=\\u12",
	} {
		_, err := ParseMetaProperties(text)
		require.ErrorIs(t, err, ErrMalformedFile, text)
	}
}

func TestPartitionMetadataMatchesKafkaFormat(t *testing.T) {
	m := vfstest.NewMem()
	require.NoError(t, WritePartitionMetadata(m, "/", UUID{15: 1}))
	data, err := m.ReadFile("/partition.metadata")
	require.NoError(t, err)
	require.Equal(t, "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ", string(data))
	id, err := ReadPartitionMetadata(m, "/")
	require.NoError(t, err)
	require.Equal(t, UUID{15: 1}, id)
	for _, text := range []string{
		"", "version: 0", "version: -1\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ",
		"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA", "version: 0\ntopic_id: x",
		"version:0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ",
	} {
		_, err := parsePartitionMetadata(text)
		require.ErrorIs(t, err, ErrMalformedFile, text)
	}
}

func TestCleanShutdownMarkerDetectedEvenIfUnparsable(t *testing.T) {
	m := vfstest.NewMem()
	present, marker, err := ReadCleanShutdown(m, "/")
	require.NoError(t, err)
	require.False(t, present)
	require.Equal(t, int64(-1), marker.BrokerEpoch)
	require.NoError(t, WriteCleanShutdown(m, "/", 42))
	data, err := m.ReadFile("/.kafka_cleanshutdown")
	require.NoError(t, err)
	require.Equal(t, `{"version":0,"brokerEpoch":42}`, string(data))
	present, marker, err = ReadCleanShutdown(m, "/")
	require.NoError(t, err)
	require.True(t, present)
	require.Equal(t, int64(42), marker.BrokerEpoch)
	require.NoError(t, WriteInPlace(m, "/.kafka_cleanshutdown", nil, true))
	present, marker, err = ReadCleanShutdown(m, "/")
	require.NoError(t, err)
	require.True(t, present)
	require.Equal(t, int64(-1), marker.BrokerEpoch)
	require.NoError(t, RemoveCleanShutdown(m, "/"))
	require.NoError(t, RemoveCleanShutdown(m, "/"))
	_, err = m.CrashClone(vfstest.CrashOptions{}).Stat("/.kafka_cleanshutdown")
	require.ErrorIs(t, err, fs.ErrNotExist, "removal of the marker must be durable")
}

// FuzzParsers checks that the parsers never panic and that a valid checkpoint round-trips.
func FuzzParsers(f *testing.F) {
	f.Add([]byte("0\n1\nfoo 0 12\n"))
	f.Add([]byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	f.Add([]byte("a\\u0041=b\\\n c\nversion=1\ncluster.id=x\nnode.id=1\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if offsets, err := parseOffsets(data); err == nil {
			again, err := parseOffsets(FormatOffsets(offsets))
			require.NoError(t, err)
			require.Equal(t, offsets, again)
		}
		_, _ = ParseMetaProperties(string(data))
		_, _ = parsePartitionMetadata(string(data))
	})
}
