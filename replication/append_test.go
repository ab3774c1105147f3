package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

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
