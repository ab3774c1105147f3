package chaos

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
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

// highWatermarks returns the high watermarks of the metadata log and the compacted logs, keyed by
// directory name. Each node cleans these logs independently.
func (n *faultInjector) highWatermarks(t *testing.T) map[string]int64 {
	t.Helper()
	committed := map[string]int64{}
	n.Await("the active controller", func(context.Context) error {
		quorum := n.describeQuorum()
		if quorum == nil {
			return errors.New("DescribeQuorum failed")
		}
		committed[metadataLog] = quorum.HighWatermark
		return nil
	})
	topics := []string{"__consumer_offsets", "__transaction_state", compactedTopic}
	if !*apacheKafka { // The balancer's topics.
		topics = append(topics, "__minikafka_state", "__minikafka_locks")
	}
	ends, err := n.admin.ListEndOffsets(t.Context(), topics...)
	require.NoError(t, err)
	require.NoError(t, ends.Error())
	ends.Each(func(end kadm.ListedOffset) { committed[fmt.Sprintf("%s-%d", end.Topic, end.Partition)] = end.Offset })
	return committed
}

// requireIdenticalReplicas compares the logs of the stopped nodes byte for byte. For the logs in
// committed, it compares only the uncleaned tail up to the high watermark, because nodes append to
// them during shutdown.
func (c *cluster) requireIdenticalReplicas(t *testing.T, committed map[string]int64) {
	t.Helper()
	replicas := map[string][]string{}
	for _, x := range c.nodes {
		partitions, err := filepath.Glob(filepath.Join(x.disk.Dir, "data", "*-*"))
		require.NoError(t, err)
		for _, dir := range partitions {
			// Skip directories that were renamed for deletion.
			if name := filepath.Base(dir); !strings.Contains(name, ".") {
				replicas[name] = append(replicas[name], dir)
			}
		}
	}
	var fullBytes, tailBytes int
	for name, dirs := range replicas {
		from, to, total := int64(0), int64(math.MaxInt64), &fullBytes
		if highWatermark, ok := committed[name]; ok {
			from, to, total = maxActiveSegmentBase(t, dirs), highWatermark, &tailBytes
		}
		first := ""
		for _, dir := range dirs {
			sum, size := hashBatches(t, dir, from, to)
			first = cmp.Or(first, sum)
			require.Equal(t, first, sum, "%s differs from %s between offsets %d and %d", dir, dirs[0], from, to)
			*total += size
		}
	}
	require.Positive(t, fullBytes)
	require.Positive(t, tailBytes)
	t.Logf("%d partitions identical on all replicas: %d MiB of full logs, %d MiB of compacted and metadata log tails",
		len(replicas), fullBytes>>20, tailBytes>>20)
}

func listSegments(t *testing.T, dir string) []string {
	t.Helper()
	// Glob sorts by name, and thus by base offset.
	segments, err := filepath.Glob(filepath.Join(dir, "*.log"))
	require.NoError(t, err)
	return segments
}

// maxActiveSegmentBase returns the highest base offset of the replicas' active segments. No replica
// has compacted or deleted records at or above it.
func maxActiveSegmentBase(t *testing.T, dirs []string) (from int64) {
	t.Helper()
	for _, dir := range dirs {
		segments := listSegments(t, dir)
		require.NotEmpty(t, segments, dir)
		base, err := strconv.ParseInt(strings.TrimSuffix(filepath.Base(segments[len(segments)-1]), ".log"), 10, 64)
		require.NoError(t, err)
		from = max(from, base)
	}
	return from
}

// hashBatches returns the SHA-256 and total size of the batches with a base offset in [from, to).
// It ignores segment boundaries, which differ between replicas.
func hashBatches(t *testing.T, dir string, from, to int64) (sum string, size int) {
	t.Helper()
	const header = 12 // base offset and batch length
	hash := sha256.New()
	for _, path := range listSegments(t, dir) {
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
