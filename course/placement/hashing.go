package placement

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
)

// Hash returns a well-mixed hash that is the same in every process.
//
// Hash 返回分布均匀、且在任何进程中都相同的哈希值。
func Hash(s string) uint64 {
	sum := sha256.Sum256([]byte(s))
	return binary.BigEndian.Uint64(sum[:])
}

// Modulo returns the owner of key: the broker whose index is the key's Hash modulo their number.
//
// Modulo 用取模法返回 key 所属的 Broker：下标为 Hash(key) 对 Broker 个数取模。
//
//course:task
func Modulo(key string, brokers []int32) int32 {
	return brokers[Hash(key)%uint64(len(brokers))]
}

// Ring is a consistent hash ring.
//
// Ring 是一致性哈希环。
type Ring struct {
	points []point
}

type point struct {
	hash   uint64
	broker int32
}

// NewRing returns a ring with virtualNodes points for each broker. There is at least one broker,
// and their order does not matter.
//
// NewRing 构造一致性哈希环，每个 Broker 有 virtualNodes 个虚拟节点。brokers 非空，其顺序不影响结果。
//
//course:task
func NewRing(brokers []int32, virtualNodes int) *Ring {
	r := &Ring{}
	for _, id := range brokers {
		for v := range virtualNodes {
			r.points = append(r.points, point{hash: Hash(fmt.Sprint(id, "#", v)), broker: id})
		}
	}
	slices.SortFunc(r.points, func(a, b point) int { return cmp.Compare(a.hash, b.hash) })
	return r
}

// Owner returns the broker of the first point at or after the key's hash, going around the ring.
//
// Owner 从 key 的哈希值出发顺时针找到第一个虚拟节点，返回它所属的 Broker。
//
//course:task
func (r *Ring) Owner(key string) int32 {
	hash := Hash(key)
	i := sort.Search(len(r.points), func(i int) bool { return r.points[i].hash >= hash })
	return r.points[i%len(r.points)].broker
}
