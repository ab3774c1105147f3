package metadata

import (
	"slices"

	"minikafka/internal/spec/minisr"
)

// This file defines which replicas are available. The controller's elections and ISR checks, the
// leader's ISR expansion, the OfflineReplicas of Metadata and the restart check all use it.

// IsReplicaAvailable reports whether a broker's replica of p may lead and join the ISR: the broker
// is registered and active, and the replica's log directory is online.
func (i *Image) IsReplicaAvailable(p *Partition, broker int32) bool {
	b := i.Broker(broker)
	return b != nil && b.Active() && p.IsReplicaDirOnline(b)
}

// LeadsWithoutSuccessor reports whether a broker leads a partition that no other replica could take over.
func (i *Image) LeadsWithoutSuccessor(broker int32) bool {
	for t := range i.Topics() {
		for index := range t.Partitions {
			p := &t.Partitions[index]
			isSuccessor := func(id int32) bool { return id != broker && i.IsReplicaAvailable(p, id) }
			if p.Leader == broker && !slices.ContainsFunc(p.ISR, isSuccessor) &&
				!slices.ContainsFunc(p.ELR, isSuccessor) {
				return true
			}
		}
	}
	return false
}

// ReplicasInOfflineDirs returns the replicas of p on registered brokers whose log directory is not
// online, or nil if there are none.
func (i *Image) ReplicasInOfflineDirs(p *Partition) (ids []int32) {
	for _, id := range p.Replicas {
		if b := i.Broker(id); b != nil && !p.IsReplicaDirOnline(b) {
			ids = append(ids, id)
		}
	}
	return ids
}

// IsReplicaDirOnline reports whether b has a replica of p in an online log directory (KIP-858,
// Kafka's DirectoryId.isOnline). An unassigned directory counts as online.
func (p *Partition) IsReplicaDirOnline(b *Broker) bool {
	if !slices.Contains(p.Replicas, b.ID) {
		return false
	}
	switch directory := p.ReplicaDirectory(b.ID); directory {
	case MigratingDirectory, UnassignedDirectory:
		return true
	case LostDirectory:
		return false
	case ResignedDirectory, DegradedDirectory:
		return !p.HasResigned(b.ID)
	default:
		// A registration that predates KIP-858 lists no directories.
		return len(b.Directories) == 0 || slices.Contains(b.Directories, directory)
	}
}

// HasResigned reports whether a replica is unavailable at its own request (docs/design/replication.md). A degraded
// replica has resigned only while the ISR consists of healthy replicas. Once the ISR has to contain
// one degraded replica, excluding the others would only reduce redundancy.
func (p *Partition) HasResigned(broker int32) bool {
	switch p.ReplicaDirectory(broker) {
	case ResignedDirectory:
		return true
	case DegradedDirectory:
		return len(p.ISR) > 0 && !slices.ContainsFunc(p.ISR, p.IsDegraded)
	default:
		return false
	}
}

// IsDegraded reports whether a replica is assigned to DegradedDirectory.
func (p *Partition) IsDegraded(broker int32) bool {
	return p.ReplicaDirectory(broker) == DegradedDirectory
}

// HealthyPeers returns the number of ISR members other than broker that have reported no fault.
func (p *Partition) HealthyPeers(broker int32) (n int) {
	for _, id := range p.ISR {
		if id != broker && !p.IsDegraded(id) {
			n++
		}
	}
	return n
}

// CanSpare reports whether the ISR can do without a replica that assigns itself to directory, which
// is ResignedDirectory or DegradedDirectory. Any other ISR member is better off than a replica that
// cannot write. A degraded replica still replicates, so it is spared only if the healthy members
// satisfy minISR, the topic's min.insync.replicas.
//
// A broker evaluates CanSpare before it resigns. The controller evaluates it again, because several
// replicas can decide on the same metadata.
func (p *Partition) CanSpare(broker int32, directory UUID, minISR int) bool {
	if directory == DegradedDirectory {
		return p.HealthyPeers(broker) >= p.EffectiveMinISR(minISR)
	}
	return slices.ContainsFunc(p.ISR, func(id int32) bool { return id != broker })
}

// EffectiveMinISR returns the ISR size below which the high watermark stops and the controller keeps an
// ELR. configured is the topic's min.insync.replicas.
func (p *Partition) EffectiveMinISR(configured int) int {
	return minisr.Effective(configured, len(p.Replicas), len(p.Adding))
}

// ExemptReplicas returns the number of replicas that the leader exempts from the effective minimum ISR.
//
// A controller that does not exempt adding replicas, such as Apache Kafka's, keeps an ELR although the
// ISR has the size of EffectiveMinISR. The leader must not commit records that those electable replicas
// lack, so it exempts none while there is an ELR. Under a controller that does, this changes nothing.
func (p *Partition) ExemptReplicas() int {
	if len(p.ELR) > 0 {
		return 0
	}
	return len(p.Adding)
}

// ExemptsAddingReplicas reports whether b, as a leader, applies Partition.ExemptReplicas.
func (b *Broker) ExemptsAddingReplicas() bool { return b.HasFeature(minisr.Feature) }

// ClearsELR reports whether b, as a leader, commits nothing until it has had an ELR cleared. b may be nil.
func (b *Broker) ClearsELR() bool { return b != nil && b.HasFeature(minisr.Feature) }
