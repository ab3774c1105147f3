package coordinator

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// life is a shard that notes when it stops.
type life struct {
	Handle[Machine]
	partition, epoch int32
	stopped          atomic.Bool
}

func (l *life) Stop() { l.stopped.Store(true) }

// lives are the shards that were started and have not stopped, by partition.
func newLives(t *testing.T) (s *Shards[*life, Machine], running func() map[int32]*life) {
	t.Helper()
	var started []*life
	s = NewShards(ShardsOptions[*life]{Partitions: 7, Start: func(p, epoch int32) (*life, bool) {
		if p == 3 { // its directory is broken
			return nil, false
		}
		started = append(started, &life{partition: p, epoch: epoch})
		return started[len(started)-1], true
	}})
	running = func() map[int32]*life {
		s.stopping.Wait()
		left := map[int32]*life{}
		for _, l := range started {
			if !l.stopped.Load() {
				require.NotContains(t, left, l.partition, "the shard of an old epoch goes on")
				left[l.partition] = l
			}
		}
		return left
	}
	t.Cleanup(func() {
		s.Close()
		require.Empty(t, running())
	})
	return s, running
}

func TestShardsAreThoseOfTheLedPartitions(t *testing.T) {
	s, running := newLives(t)
	require.Equal(t, PartitionFor("key", 7), s.PartitionFor("key"), "until the topic is there, what it will be made with")
	s.Lead([]int32{5, NotLed, 5, 5})
	require.Equal(t, running(), s.All())
	require.Len(t, running(), 2)
	require.Equal(t, PartitionFor("key", 4), s.PartitionFor("key"))
	_, ok := s.Of(1)
	require.False(t, ok)
	zero := running()[0]
	s.Lead([]int32{5, 6, NotLed, 5})
	require.Equal(t, running(), s.All())
	require.Len(t, running(), 2)
	require.Same(t, zero, running()[0], "what stays is not touched")
	s.Lead(nil)
	require.Empty(t, running())
	require.Equal(t, PartitionFor("key", 4), s.PartitionFor("key"), "the number of partitions is remembered")
}

func TestNewLeaderEpochIsANewLife(t *testing.T) {
	s, running := newLives(t)
	s.Lead([]int32{5})
	before := running()[0]
	s.Lead([]int32{5})
	require.Same(t, before, running()[0])
	s.Lead([]int32{6})
	require.NotSame(t, before, running()[0])
	require.EqualValues(t, 6, running()[0].epoch)
}

// slowLife stops when it is told to: it waits for its disk.
type slowLife struct {
	Handle[Machine]
	unblock chan struct{}
}

func (l slowLife) Stop() { <-l.unblock }

func TestAShardThatStopsSlowlyHoldsUpNobody(t *testing.T) {
	end := slowLife{unblock: make(chan struct{})}
	s := NewShards(ShardsOptions[slowLife]{Start: func(int32, int32) (slowLife, bool) { return end, true }})
	s.Lead([]int32{5, 5})
	s.Lead([]int32{6, NotLed})
	require.Len(t, s.All(), 1)
	close(end.unblock)
	s.Close()
}

func TestClosedShardsStayClosed(t *testing.T) {
	s, running := newLives(t)
	s.Lead([]int32{0})
	s.Close()
	s.Lead([]int32{0})
	require.Empty(t, running())
}
