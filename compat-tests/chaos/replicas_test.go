//go:build powerloss

package chaos

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
)

const metadataLog = "__cluster_metadata-0"

// highWatermarks are those of the logs that nodes compact or shorten, each at its own time; by the names of their directories.
func (n *nemesis) highWatermarks(t *testing.T) map[string]int64 {
	t.Helper()
	quorum := n.quorum()
	require.NotNil(t, quorum)
	committed := map[string]int64{metadataLog: quorum.HighWatermark}
	ends, err := n.admin.ListEndOffsets(t.Context(), "__consumer_offsets", "__transaction_state", lastTopic)
	require.NoError(t, err)
	require.NoError(t, ends.Error())
	ends.Each(func(end kadm.ListedOffset) { committed[fmt.Sprintf("%s-%d", end.Topic, end.Partition)] = end.Offset })
	return committed
}

// sameReplicas compares the logs of stopped nodes, whole. Of those in committed it compares the end that no node has touched, up to the high
// watermark: nodes write to them while they stop.
func (c *cluster) sameReplicas(t *testing.T, committed map[string]int64) {
	t.Helper()
	replicas := map[string][]string{}
	for _, x := range c.nodes {
		partitions, err := filepath.Glob(filepath.Join(x.disk.Dir, "data", "*-*"))
		require.NoError(t, err)
		for _, dir := range partitions {
			if name := filepath.Base(dir); !strings.Contains(name, ".") { // or it is about to be deleted
				replicas[name] = append(replicas[name], dir)
			}
		}
	}
	var whole, ends int
	for name, dirs := range replicas {
		from, to, total := int64(0), int64(math.MaxInt64), &whole
		if highWatermark, ok := committed[name]; ok {
			from, to, total = untouchedFrom(t, dirs), highWatermark, &ends
		}
		first := ""
		for _, dir := range dirs {
			sum, size := sumOf(t, dir, from, to)
			first = cmp.Or(first, sum)
			require.Equal(t, first, sum, "%s has other bytes than %s from offset %d to %d", dir, dirs[0], from, to)
			*total += size
		}
	}
	require.Positive(t, whole)
	require.Positive(t, ends)
	t.Logf("%d partitions, the same bytes on all nodes: %d MiB, and %d MiB at the ends of compacted logs and of the metadata", len(replicas), whole>>20, ends>>20)
}

func segmentsOf(t *testing.T, dir string) []string {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(dir, "*.log")) // sorted
	require.NoError(t, err)
	return segments
}

// untouchedFrom is the first offset that each replica has in its active segment, which is neither compacted nor deleted.
func untouchedFrom(t *testing.T, dirs []string) (from int64) {
	t.Helper()
	for _, dir := range dirs {
		segments := segmentsOf(t, dir)
		require.NotEmpty(t, segments, dir)
		base, err := strconv.ParseInt(strings.TrimSuffix(filepath.Base(segments[len(segments)-1]), ".log"), 10, 64)
		require.NoError(t, err)
		from = max(from, base)
	}
	return from
}

// sumOf is of the batches of a log that begin in [from, to). Where segments end is each node's own affair.
func sumOf(t *testing.T, dir string, from, to int64) (sum string, size int) {
	t.Helper()
	const header = 12 // the base offset, and the length of the rest
	hash := sha256.New()
	for _, path := range segmentsOf(t, dir) {
		rest, err := os.ReadFile(path)
		require.NoError(t, err)
		for len(rest) > 0 {
			require.GreaterOrEqual(t, len(rest), header, path)
			offset, n := int64(binary.BigEndian.Uint64(rest)), header+int(binary.BigEndian.Uint32(rest[8:]))
			require.GreaterOrEqual(t, len(rest), n, path)
			if from <= offset && offset < to {
				hash.Write(rest[:n])
				size += n
			}
			rest = rest[n:]
		}
	}
	return hex.EncodeToString(hash.Sum(nil)), size
}
