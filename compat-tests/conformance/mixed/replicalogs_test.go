package mixed

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/stretchr/testify/require"
)

// batch is an on-disk record batch that covers the offsets [offset, end).
type batch struct {
	offset, end int64
	bytes       []byte
}

// readBatches returns the batches in all of a partition's segments on n.
func (c *cluster) readBatches(n *node, topic string, partition int32) (all []batch) {
	c.t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Dir, "data", fmt.Sprintf("%s-%d", topic, partition), "*.log"))
	require.NoError(c.t, err)
	require.NotEmpty(c.t, files, "%s has no log of %s-%d", n.Implementation, topic, partition)
	slices.Sort(files) // File names sort by base offset.
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(c.t, err)
		for len(data) >= 61 {
			size := 12 + int(binary.BigEndian.Uint32(data[8:]))
			if size == 12 || size > len(data) {
				break // preallocated space or a partial write
			}
			first := int64(binary.BigEndian.Uint64(data))
			all = append(all, batch{first, first + int64(binary.BigEndian.Uint32(data[23:])) + 1, data[:size]})
			data = data[size:]
		}
	}
	return all
}

// requireSameLogs compares both replicas of every partition byte for byte, from the log start
// offset to the high watermark.
func (c *cluster) requireSameLogs() {
	c.t.Helper()
	c.awaitInSync()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	topics, err := c.admin.ListTopicsWithInternal(ctx)
	require.NoError(c.t, err)
	compared, size := 0, 0
	for _, t := range topics {
		for _, p := range t.Partitions.Numbers() {
			end := c.listOffset(ctx, c.admin.ListEndOffsets, t.Topic, p)
			start := c.listOffset(ctx, c.admin.ListStartOffsets, t.Topic, p)
			replicas := [2][]batch{}
			for i, n := range c.nodes {
				all := c.readBatches(n, t.Topic, p)
				replicas[i] = slices.DeleteFunc(all, func(b batch) bool { return b.end <= start || b.offset >= end })
				if end > start {
					require.NotEmpty(c.t, replicas[i], "%s has no batches of %s-%d", n.Implementation, t.Topic, p)
					require.Equal(c.t, end, replicas[i][len(replicas[i])-1].end, "end offset of %s-%d on %s", t.Topic,
						p, n.Implementation)
				}
			}
			require.Len(c.t, replicas[1], len(replicas[0]), "batches of %s-%d", t.Topic, p)
			for i, b := range replicas[0] {
				require.True(c.t, bytes.Equal(b.bytes, replicas[1][i].bytes),
					"%s-%d at offset %d: %s has\n%x\n%s has\n%x",
					t.Topic, p, b.offset, c.nodes[0].Implementation, b.bytes[:61], c.nodes[1].Implementation,
					replicas[1][i].bytes[:61])
				size += len(b.bytes)
			}
			compared++
		}
	}
	c.t.Logf("%d partitions identical on both brokers (%d bytes)", compared, size)
}
