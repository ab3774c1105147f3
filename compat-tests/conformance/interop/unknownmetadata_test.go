package interop

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// The test appends records and feature levels of a hypothetical newer Kafka to a 4.4.0 metadata
// log. The directory also holds files that a successful startup would clean up.
func TestUnknownMetadataFailsStartupWithoutModifyingFiles(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	t.Parallel()
	n := newNode(t, dynamicQuorum, 2, "log.segment.delete.delay.ms=600000")
	n.formatStorage()
	n.start(apacheKafka)
	n.createTopic("kept", 2)
	n.createTopic("gone", 2)
	n.produce(&ackedRecords{}, "kept", 2, 1000)
	n.produce(&ackedRecords{}, "gone", 2, 1000)
	n.deleteTopic("gone")
	before := n.captureClusterView()
	n.stop()
	require.NotEmpty(t, n.readFiles(func(p string) bool { return filepath.Base(p) == ".kafka_cleanshutdown" }))
	log := filepath.Join(n.logDirs[0], "__cluster_metadata-0", "00000000000000000000.log")
	original, err := os.ReadFile(log)
	require.NoError(t, err)
	info, err := os.Stat(log)
	require.NoError(t, err)
	for _, c := range []struct {
		message    string
		key, value []byte
		control    bool
	}{
		{message: "metadata record of unknown key 99, version 0", value: []byte{1, 99, 0}},
		{message: "(key 2) of unknown version 7", value: []byte{1, 2, 7}},
		{message: "unknown frame version 3", value: []byte{3, 2, 0}},
		{
			message: "feature mirror.version has level 1, but this server does not support the feature",
			value:   encodeFeatureLevelRecord("mirror.version", 1),
		},
		{
			message: "feature metadata.version has level 34, but this server supports 7 to 33",
			value:   encodeFeatureLevelRecord("metadata.version", 34),
		},
		{
			message: "feature share.version has level 3, but this server supports 0 to 2",
			value:   encodeFeatureLevelRecord("share.version", 3),
		},
		{message: "unknown control record: type 42", key: []byte{0, 0, 0, 42}, value: []byte{0, 0}, control: true},
	} {
		require.NoError(t, os.WriteFile(
			log,
			append(original[:len(original):len(original)], encodeNextBatch(t, original, c.key, c.value, c.control)...),
			0o600,
		))
		hashes := n.fingerprintFiles()
		err := n.tryStart(miniKafka)
		require.ErrorContains(t, err, c.message)
		require.Equal(t, hashes, n.fingerprintFiles(), "failed startup modified the data directory: %s", c.message)
	}
	require.NoError(t, os.WriteFile(log, original, info.Mode()))
	n.start(miniKafka)
	requireStatePreserved(t, before, n.captureClusterView())
	n.stop()
}

// encodeFeatureLevelRecord returns a version 0 FeatureLevelRecord. level must be below 64.
func encodeFeatureLevelRecord(name string, level byte) []byte {
	out := append([]byte{1, 12, 0, byte(len(name) + 1)}, name...)
	return append(out, 0, level, 0)
}

// encodeNextBatch returns a one-record batch with the next offset and the last epoch of log.
func encodeNextBatch(t *testing.T, log, key, value []byte, control bool) []byte {
	t.Helper()
	var next int64
	var epoch uint32
	for pos := 0; pos < len(log); {
		b := log[pos:]
		next = int64(binary.BigEndian.Uint64(b)) + int64(binary.BigEndian.Uint32(b[23:])) + 1
		epoch = binary.BigEndian.Uint32(b[12:])
		pos += 12 + int(binary.BigEndian.Uint32(b[8:]))
	}
	body := []byte{0, 0, 0} // attributes, timestamp delta, offset delta
	body = appendBytes(body, key)
	body = appendBytes(body, value)
	body = append(body, 0) // header count
	record := append(binary.AppendVarint(nil, int64(len(body))), body...)
	out := make([]byte, 61, 61+len(record))
	binary.BigEndian.PutUint64(out, uint64(next))
	binary.BigEndian.PutUint32(out[8:], uint32(49+len(record)))
	binary.BigEndian.PutUint32(out[12:], epoch)
	out[16] = 2
	if control {
		out[22] = 1 << 5
	}
	// No producer ID, epoch or sequence.
	copy(out[43:57], "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")
	binary.BigEndian.PutUint32(out[57:], 1)
	out = append(out, record...)
	binary.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], crc32.MakeTable(crc32.Castagnoli)))
	return out
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}
