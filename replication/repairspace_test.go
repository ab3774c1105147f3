package replication

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// limitedSpaceFS is an 8 GiB file system whose free space is set by the test.
type limitedSpaceFS struct {
	vfs.FS
	free atomic.Int64
}

func (d *limitedSpaceFS) Space(string) (total, usable int64, err error) {
	return 8 << 30, d.free.Load(), nil
}

// newNodeWithLittleSpace returns a follower outside the ISR whose disk has space for appends, but not for repairs.
func newNodeWithLittleSpace(t *testing.T) (*testNode, *limitedSpaceFS) {
	t.Helper()
	disk := new(limitedSpaceFS)
	disk.free.Store(500 << 20)
	n := newTestNodeWithFS(t, func(fs *vfs.Mem) vfs.FS {
		disk.FS = fs
		return disk
	})
	n.apply(replicatedTopic(2, 2)...)
	return n, disk
}

func TestReplacedLogWaitsForDiskSpace(t *testing.T) {
	n, disk := newNodeWithLittleSpace(t)
	replicate := func() error {
		p := n.Partition("t", 0)
		return p.appendAsFollower(p.currentFetchPosition(0), fetchedBatch(t, 0), 1, 0)
	}
	require.NoError(t, replicate(), "an intact follower may use the space")
	n.Partition("t", 0).Log().MarkCorrupt(errors.New("test"))
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: []int32{2}})
	require.ErrorIs(t, replicate(), logstore.ErrNoRepairSpace)
	require.Zero(t, n.Partition("t", 0).Log().LogEndOffset())
	disk.free.Store(1 << 30)
	require.NoError(t, replicate())
}
