package admin

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// AssignReplicas returns each partition's replica list for a new replication factor, which must be
// between 1 and len(brokers). It keeps existing replicas where possible. A new replica goes to the
// partition's least used rack, and there to the broker with the fewest replicas of this topic. When
// shrinking, it removes out-of-sync replicas first, because their brokers may have failed, and then
// replicas that share a rack.
func AssignReplicas(partitions kadm.PartitionDetails, brokers kadm.BrokerDetails, factor int) map[int32][]int32 {
	racks := map[int32]string{}
	for _, b := range brokers {
		racks[b.NodeID] = stringOrEmpty(b.Rack)
	}
	// appendBest appends the best candidate that is not in replicas. The first one wins a tie.
	appendBest := func(replicas, candidates []int32, compare func(a, b int32, byRack int) int) []int32 {
		rackUse := map[string]int{}
		for _, id := range replicas {
			rackUse[racks[id]]++
		}
		return append(replicas, slices.MinFunc(subtractIDs(candidates, replicas), func(a, b int32) int {
			return compare(a, b, rackUse[racks[a]]-rackUse[racks[b]])
		}))
	}
	load, assignment := map[int32]int{}, map[int32][]int32{}
	for _, p := range partitions {
		retained := slices.Clone(p.Replicas)
		if factor < len(retained) {
			inSync := map[int32]int{}
			for _, id := range p.ISR {
				inSync[id] = 1
			}
			for retained = nil; len(retained) < factor; {
				retained = appendBest(retained, p.Replicas, func(a, b int32, byRack int) int { return cmp.Or(inSync[b]-inSync[a], byRack) })
			}
		}
		assignment[p.Partition] = retained
		for _, id := range retained {
			load[id]++
		}
	}
	ids := brokers.NodeIDs()
	for _, p := range partitions.Sorted() {
		replicas := assignment[p.Partition]
		for len(replicas) < factor {
			replicas = appendBest(replicas, ids, func(a, b int32, byRack int) int { return cmp.Or(byRack, load[a]-load[b], cmp.Compare(a, b)) })
			load[replicas[len(replicas)-1]]++
		}
		assignment[p.Partition] = replicas
	}
	return assignment
}
