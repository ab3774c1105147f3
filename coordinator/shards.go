package coordinator

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// NotLed is the leader epoch of a partition that another broker leads.
const NotLed int32 = -1

// Stopper is what Shards hold: a Shard, or more that lives as long as one.
type Stopper interface{ Stop() }

// Handle is a *Shard[M], or a struct that embeds one.
type Handle[M Machine] interface {
	Stopper
	Read(step Step[M]) *Call
	Write(step Step[M]) *Call
}

// ShardsOptions say what Shards are of.
type ShardsOptions[S Stopper] struct {
	// Partitions is how many the topic will be made with; it counts until the topic is there.
	Partitions int32
	// Start is a shard of a led partition; false: the partition cannot be used.
	Start func(partition, leaderEpoch int32) (S, bool)
	// Steps end the old shards; nil: goroutines do.
	Steps Steps
}

// Shards are the shards of an internal topic on this broker: one for each partition that it leads. They are
// safe for concurrent use.
type Shards[S Handle[M], M Machine] struct {
	o          ShardsOptions[S]
	partitions atomic.Int32
	led        atomic.Pointer[map[int32]led[S]] // by partition; replaced whole

	mu       sync.Mutex // held while led is replaced
	closed   bool
	stopping sync.WaitGroup
}

type led[S Stopper] struct {
	shard S
	epoch int32
}

// NewShards has none: Lead brings them.
func NewShards[S Handle[M], M Machine](o ShardsOptions[S]) *Shards[S, M] {
	s := &Shards[S, M]{o: o}
	s.partitions.Store(o.Partitions)
	s.led.Store(&map[int32]led[S]{})
	return s
}

// PartitionFor is the topic's partition that holds a key.
func (s *Shards[S, M]) PartitionFor(key string) int32 { return PartitionFor(key, s.partitions.Load()) }

// For is the shard of a key; false: this broker is not its coordinator.
func (s *Shards[S, M]) For(key string) (S, bool) { return s.Of(s.PartitionFor(key)) }

// Of is the shard of a partition; false: this broker is not its coordinator.
func (s *Shards[S, M]) Of(partition int32) (S, bool) {
	l, ok := (*s.led.Load())[partition]
	return l.shard, ok
}

// Write calls Shard.Write on the shard that owns key. The call fails with ErrNotCoordinator if
// this broker does not lead that partition.
func (s *Shards[S, M]) Write(key string, step Step[M]) *Call {
	if shard, ok := s.For(key); ok {
		return shard.Write(step)
	}
	return Answered(nil, ErrNotCoordinator)
}

// Read calls Shard.Read on the shard that owns key. The call fails with ErrNotCoordinator if
// this broker does not lead that partition.
func (s *Shards[S, M]) Read(key string, step Step[M]) *Call {
	if shard, ok := s.For(key); ok {
		return shard.Read(step)
	}
	return Answered(nil, ErrNotCoordinator)
}

// All are the shards by their partitions.
func (s *Shards[S, M]) All() map[int32]S {
	led := *s.led.Load()
	all := make(map[int32]S, len(led))
	for p, l := range led {
		all[p] = l.shard
	}
	return all
}

// Lead makes the shards those of the partitions that this broker leads: epochs has the leader epoch of each
// of the topic's partitions, or NotLed; nil: there is no topic. It comes after the partitions themselves. A new epoch is a
// new life, although the leader is the same: this broker may not have heard of one between them, in which another wrote. The
// old shard ends beside the new one, as it may wait for its disk; the log takes nothing of an old epoch.
func (s *Shards[S, M]) Lead(epochs []int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		epochs = nil
	}
	if epochs != nil {
		s.partitions.Store(int32(len(epochs)))
	}
	have, next := *s.led.Load(), map[int32]led[S]{}
	for p, l := range have {
		if int(p) < len(epochs) && epochs[p] == l.epoch {
			next[p] = l
		}
	}
	kept := maps.Clone(next)
	s.led.Store(&kept)
	beside := s.stopping.Go
	if s.o.Steps != nil {
		beside = s.o.Steps.Beside
	}
	for _, p := range slices.Sorted(maps.Keys(have)) { // a map has no order, and Steps need one
		if _, stays := kept[p]; !stays {
			beside(have[p].shard.Stop)
		}
	}
	for i, epoch := range epochs {
		p := int32(i)
		if _, stays := kept[p]; stays || epoch == NotLed {
			continue
		}
		if shard, ok := s.o.Start(p, epoch); ok {
			next[p] = led[S]{shard, epoch}
		}
	}
	s.led.Store(&next)
}

// Close stops all shards, for good; what waits is answered with ErrNotCoordinator.
func (s *Shards[S, M]) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.Lead(nil)
	s.stopping.Wait()
}
