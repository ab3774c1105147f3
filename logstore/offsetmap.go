package logstore

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
)

// offsetMap maps each key in a log's dirty range to its latest offset, in bounded memory. A slot
// has 24 bytes: 16 bytes of the key's SHA-256 and the offset. Shards grow independently, so
// resizing duplicates only one shard. Entries are never evicted.
type offsetMap struct {
	shards        [mapShards]mapShard
	maxShardSlots int // Maximum number of slots per shard.
	loadFactor    float64
	count         int
}

const (
	mapShards   = 256
	mapSlotSize = 24
	// minShardSlots is the minimum shard size, which guarantees that compaction makes progress.
	minShardSlots = 16
)

// mapSlot is a hash table slot. It is empty if next is 0.
type mapSlot struct {
	high, low uint64 // First 128 bits of the key's hash.
	next      int64  // Latest offset of the key, plus one.
}

type mapShard struct {
	slots []mapSlot
	used  int
}

// newOffsetMap returns an empty map that uses at most size bytes and fills up to loadFactor.
func newOffsetMap(size int64, loadFactor float64) *offsetMap {
	return &offsetMap{
		maxShardSlots: int(max(size/mapSlotSize/mapShards, minShardSlots)),
		loadFactor:    min(max(loadFactor, 0.1), 0.95),
	}
}

// put records the latest offset of a key. It returns false if the key is new and the map is full.
func (m *offsetMap) put(keyHash [sha256.Size]byte, offset int64) bool {
	shard, high, low := m.locate(keyHash)
	if slot := shard.find(high, low); slot != nil && slot.next != 0 {
		slot.next = offset + 1
		return true
	}
	if float64(shard.used+1) > m.loadFactor*float64(len(shard.slots)) && !shard.grow(m.maxShardSlots, m.loadFactor) {
		return false
	}
	*shard.find(high, low) = mapSlot{high, low, offset + 1}
	shard.used++
	m.count++
	return true
}

// get returns the latest offset of a key, or -1 if it is absent.
func (m *offsetMap) get(keyHash [sha256.Size]byte) int64 {
	shard, high, low := m.locate(keyHash)
	if slot := shard.find(high, low); slot != nil {
		return slot.next - 1
	}
	return -1
}

func (m *offsetMap) locate(sum [sha256.Size]byte) (shard *mapShard, high, low uint64) {
	return &m.shards[sum[16]], binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])
}

// find returns the slot with the given hash or the empty slot to insert it in. It returns nil if
// the shard has no slots.
func (s *mapShard) find(high, low uint64) *mapSlot {
	if len(s.slots) == 0 {
		return nil
	}
	start, _ := bits.Mul64(high, uint64(len(s.slots)))
	for i := int(start); ; i++ {
		if i == len(s.slots) {
			i = 0
		}
		slot := &s.slots[i]
		hasHash := slot.high == high && slot.low == low
		if slot.next == 0 || hasHash {
			return slot
		}
	}
}

// grow doubles the shard, up to maxSlots. It returns false if another entry still would not fit.
func (s *mapShard) grow(maxSlots int, loadFactor float64) bool {
	n := min(max(2*len(s.slots), minShardSlots), maxSlots)
	if float64(s.used+1) > loadFactor*float64(n) {
		return false
	}
	old := s.slots
	s.slots = make([]mapSlot, n)
	for _, slot := range old {
		if slot.next != 0 {
			*s.find(slot.high, slot.low) = slot
		}
	}
	return true
}
