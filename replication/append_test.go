package replication

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

// blockingSyncFS signals the start of each segment fsync and blocks it until released.
type blockingSyncFS struct {
	vfs.FS
	started, release chan struct{}
}

type blockingSyncFile struct {
	vfs.File
	fs *blockingSyncFS
}

func (h *blockingSyncFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return blockingSyncFile{f, h}, nil
}

func (f blockingSyncFile) Sync() error {
	f.fs.started <- struct{}{}
	<-f.fs.release
	return f.File.Sync()
}

// With flush.messages=1, the first append completes while the second is still in fsync.
func TestHighWatermarkExcludesUnflushedConcurrentAppend(t *testing.T) {
	held := &blockingSyncFS{started: make(chan struct{}, 16), release: make(chan struct{})}
	n := newTestNodeWithFS(t, func(mem *vfs.Mem) vfs.FS {
		held.FS = mem
		return held
	})
	t.Cleanup(func() { close(held.release) })
	each := "1"
	n.apply(append(topicRecords("t", 7, 1, 1),
		&metadata.ConfigRecord{
			ResourceType: metadata.ResourceTopic,
			ResourceName: "t",
			Name:         "flush.messages",
			Value:        &each,
		})...)
	p := n.Partition("t", 0)
	appended := make(chan error, 2)
	appendOne := func() {
		_, err := p.Append(AppendRequest{Batch: testBatch(t, 1), Acks: -1, ProduceVersion: 9})
		appended <- err
	}
	go appendOne()
	<-held.started
	go appendOne()
	require.Eventually(t, func() bool { return p.Log().LogEndOffset() == 2 }, time.Minute, time.Millisecond)
	held.release <- struct{}{}
	require.NoError(t, <-appended)
	<-held.started // The second append's fsync has started.
	_, highWatermark, _, _ := p.Offsets()
	require.EqualValues(t, 1, highWatermark)
	held.release <- struct{}{}
	require.NoError(t, <-appended)
	_, highWatermark, _, _ = p.Offsets()
	require.EqualValues(t, 2, highWatermark)
}

// The broker recovers from a panic by closing the connection, so no lock may stay held.
func TestAppendReleasesLockOnPanic(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicRecords("t", 7, 1, 1)...)
	p := n.Partition("t", 0)
	good := p.log
	p.log = nil
	require.Panics(t, func() { _, _ = p.Append(AppendRequest{Batch: testBatch(t, 1), Acks: 1, ProduceVersion: 9}) })
	p.log = good
	require.True(t, p.mu.TryLock(), "the partition lock was not released")
	p.mu.Unlock()
	mustAppend(t, p, 1)
}

// lockProbeClock records whether the partition lock is held when Now is called.
type lockProbeClock struct {
	clock.Clock
	p      *Partition
	locked bool
}

func (c *lockProbeClock) Now() time.Time {
	if c.p.mu.TryLock() {
		c.p.mu.Unlock()
	} else {
		c.locked = true
	}
	return c.Clock.Now()
}

// Slow decompression must not block other appends or role changes. Validation starts by reading the
// clock, which lets the test probe the lock.
func TestAppendValidatesBatchWithoutPartitionLock(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicRecords("t", 7, 1, 1)...)
	p := n.Partition("t", 0)
	c := &lockProbeClock{Clock: p.clock, p: p}
	p.clock = c
	_, err := p.Append(AppendRequest{Batch: testBatch(t, 1), Acks: 1, ProduceVersion: 9})
	require.NoError(t, err)
	require.False(t, c.locked)
}

func TestTimestampValidationAllowsForAdvancedBrokerClock(t *testing.T) {
	n := newTestNode(t)
	hour := "3600000"
	n.apply(append(topicRecords("t", 7, 1, 1),
		&metadata.ConfigRecord{
			ResourceType: metadata.ResourceTopic,
			ResourceName: "t",
			Name:         "message.timestamp.before.max.ms",
			Value:        &hour,
		})...)
	p, moved := n.Partition("t", 0), clock.NewOffsetClock()
	p.clock = moved
	moved.Advance(24 * time.Hour)
	for age, good := range map[time.Duration]bool{0: true, 2 * time.Hour: false, -24 * time.Hour: true} {
		var b protocol.Builder
		b.Reset(protocol.NoProducer())
		b.Append(time.Now().Add(-age).UnixMilli(), nil, []byte("v"), nil)
		batch, err := b.AppendTo(nil)
		require.NoError(t, err)
		_, err = p.Append(AppendRequest{Batch: batch, Acks: 1, ProduceVersion: 9})
		require.Equal(t, good, err == nil, "%s: %v", age, err)
	}
}
