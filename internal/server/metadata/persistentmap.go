package metadata

import (
	"hash/maphash"
	"iter"
	"maps"
)

// shardCount is the number of shards in a persistentMap. An update copies the shard array and one
// shard.
const shardCount = 256

// shardSeed seeds the shard hash. It can differ per process because sharding is never stored on
// disk.
var shardSeed = maphash.MakeSeed() //nolint:gochecknoglobals // initialized once

// persistentMap is an immutable, sharded, copy-on-write map. An update copies only the affected
// shard, which takes microseconds for 10,000 entries.
type persistentMap[K comparable, V any] struct {
	shards [shardCount]map[K]V
	count  int
}

func shardIndex[K comparable](k K) int {
	return int(maphash.Comparable(shardSeed, k) % shardCount)
}

// get returns the value for k. A nil map is empty.
func (m *persistentMap[K, V]) get(k K) (V, bool) {
	if m == nil {
		var zero V
		return zero, false
	}
	v, ok := m.shards[shardIndex(k)][k]
	return v, ok
}

// size returns the number of entries.
func (m *persistentMap[K, V]) size() int {
	if m == nil {
		return 0
	}
	return m.count
}

// all iterates over the entries in unspecified order.
func (m *persistentMap[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if m == nil {
			return
		}
		for _, s := range m.shards {
			for k, v := range s {
				if !yield(k, v) {
					return
				}
			}
		}
	}
}

// mapBuilder builds a modified copy of a persistentMap, copying each shard at most once.
type mapBuilder[K comparable, V any] struct {
	base *persistentMap[K, V]
	// next is the modified copy of base. It is nil until the first modification.
	next  *persistentMap[K, V]
	owned [shardCount]bool
}

func newMapBuilder[K comparable, V any](m *persistentMap[K, V]) *mapBuilder[K, V] {
	return &mapBuilder[K, V]{base: m}
}

func (e *mapBuilder[K, V]) current() *persistentMap[K, V] {
	if e.next != nil {
		return e.next
	}
	return e.base
}

func (e *mapBuilder[K, V]) get(k K) (V, bool) { return e.current().get(k) }

func (e *mapBuilder[K, V]) mutableShard(shard int) map[K]V {
	if e.next == nil {
		e.next = &persistentMap[K, V]{}
		if e.base != nil {
			*e.next = *e.base
		}
	}
	if !e.owned[shard] {
		s := make(map[K]V, len(e.next.shards[shard])+1)
		maps.Copy(s, e.next.shards[shard])
		e.next.shards[shard] = s
		e.owned[shard] = true
	}
	return e.next.shards[shard]
}

func (e *mapBuilder[K, V]) set(k K, v V) {
	s := e.mutableShard(shardIndex(k))
	if _, ok := s[k]; !ok {
		e.next.count++
	}
	s[k] = v
}

func (e *mapBuilder[K, V]) remove(k K) {
	if _, ok := e.get(k); !ok {
		return
	}
	delete(e.mutableShard(shardIndex(k)), k)
	e.next.count--
}

// build returns the modified map. The builder must not be used afterwards.
func (e *mapBuilder[K, V]) build() *persistentMap[K, V] { return e.current() }
