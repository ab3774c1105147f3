package metadata

import (
	"fmt"
	"slices"
)

// NoLeader is the leader ID of a leaderless partition. It differs from a nil Leader in a
// PartitionChangeRecord, which means no change.
const NoLeader int32 = -1

// Values of BrokerRegistrationChangeRecord's Fenced and InControlledShutdown; 0 is no change.
const (
	ChangeFence    int8 = 1
	ChangeUnfence  int8 = -1
	ChangeShutdown int8 = 1
)

// apply applies one metadata record to the image. Records without a dedicated image field, such as
// ACLs and quotas, are stored verbatim in Image.keyed.
func (b *imageBuilder) apply(rec Record) error {
	switch r := rec.(type) {
	case *NoOpRecord:
		return nil
	case *TopicRecord:
		return b.addTopic(r)
	case *RemoveTopicRecord:
		return b.removeTopic(r)
	case *PartitionRecord:
		return b.setPartition(r)
	case *PartitionChangeRecord:
		return b.changePartition(r)
	case *ClearElrRecord:
		return b.clearELR(r)
	case *ConfigRecord:
		b.setConfig(r)
	case *FeatureLevelRecord:
		b.setFeature(r.Name, r.FeatureLevel)
	case *ProducerIdsRecord:
		if r.NextProducerID < b.next.NextProducerID {
			return fmt.Errorf("next producer ID %d is below the current value %d",
				r.NextProducerID, b.next.NextProducerID)
		}
		b.next.NextProducerID = r.NextProducerID
	default:
		if isBrokerRecord(rec) {
			return b.applyBroker(rec)
		}
		return b.applyKeyedRecord(rec)
	}
	return nil
}

func isBrokerRecord(rec Record) bool {
	switch rec.(type) {
	case *RegisterBrokerRecord, *UnregisterBrokerRecord, *BrokerRegistrationChangeRecord,
		*FenceBrokerRecord, *UnfenceBrokerRecord:
		return true
	}
	return false
}

func (b *imageBuilder) applyBroker(rec Record) error {
	switch r := rec.(type) {
	case *RegisterBrokerRecord:
		b.setBroker(r.BrokerID, brokerFromRecord(r))
	case *UnregisterBrokerRecord:
		if _, err := b.lookupBroker(r.BrokerID, r.BrokerEpoch); err != nil {
			return err
		}
		b.setBroker(r.BrokerID, nil)
	case *FenceBrokerRecord:
		return b.changeBroker(r.ID, r.Epoch, func(br *Broker) { br.Fenced = true })
	case *UnfenceBrokerRecord:
		return b.changeBroker(r.ID, r.Epoch, func(br *Broker) { br.Fenced = false })
	case *BrokerRegistrationChangeRecord:
		return b.changeBroker(r.BrokerID, r.BrokerEpoch, func(br *Broker) { applyRegistrationChange(br, r) })
	}
	return nil
}

func brokerFromRecord(r *RegisterBrokerRecord) *Broker {
	br := &Broker{
		ID: r.BrokerID, Epoch: r.BrokerEpoch, IncarnationID: r.IncarnationID, Rack: r.Rack,
		Fenced: r.Fenced, InControlledShutdown: r.InControlledShutdown,
		Directories: r.LogDirs, CordonedDirectories: r.CordonedLogDirs,
	}
	for _, e := range r.EndPoints {
		br.Endpoints = append(br.Endpoints, Endpoint(e))
	}
	for _, f := range r.Features {
		br.Features = append(br.Features, FeatureRange{f.Name, f.MinSupportedVersion, f.MaxSupportedVersion})
	}
	return br
}

func applyRegistrationChange(br *Broker, r *BrokerRegistrationChangeRecord) {
	switch r.Fenced {
	case ChangeFence:
		br.Fenced = true
	case ChangeUnfence:
		br.Fenced = false
	}
	if r.InControlledShutdown == ChangeShutdown {
		br.InControlledShutdown = true
	}
	if len(r.LogDirs) > 0 {
		br.Directories = r.LogDirs
	}
	if r.CordonedLogDirs != nil {
		br.CordonedDirectories = r.CordonedLogDirs
	}
}

func (b *imageBuilder) lookupBroker(id int32, epoch int64) (*Broker, error) {
	br := b.next.brokers[id]
	if br == nil {
		return nil, fmt.Errorf("broker %d is not registered", id)
	}
	if br.Epoch != epoch {
		return nil, fmt.Errorf("broker epoch mismatch: broker %d has epoch %d, not %d", id, br.Epoch, epoch)
	}
	return br, nil
}

func (b *imageBuilder) changeBroker(id int32, epoch int64, change func(*Broker)) error {
	br, err := b.lookupBroker(id, epoch)
	if err != nil {
		return err
	}
	next := *br
	change(&next)
	b.setBroker(id, &next)
	return nil
}

func (b *imageBuilder) setPartition(r *PartitionRecord) error {
	t, err := b.mutableTopic(r.TopicID)
	if err != nil {
		return err
	}
	p := Partition{
		Replicas: r.Replicas, ISR: r.ISR, Removing: r.RemovingReplicas, Adding: r.AddingReplicas,
		Leader: r.Leader, LeaderEpoch: r.LeaderEpoch, PartitionEpoch: r.PartitionEpoch,
		LeaderRecoveryState: r.LeaderRecoveryState, Directories: replicaDirectoryIDs(r.Replicas, r.Directories),
		ELR: r.EligibleLeaderReplicas, LastKnownELR: r.LastKnownELR,
	}
	switch n := int32(len(t.Partitions)); {
	case r.PartitionID >= 0 && r.PartitionID < n:
		t.Partitions[r.PartitionID] = p
	case r.PartitionID == n:
		t.Partitions = append(t.Partitions, p)
	default:
		return fmt.Errorf("invalid partition %d of topic %s (partition count %d)", r.PartitionID, t.Name, n)
	}
	return nil
}

// replicaDirectoryIDs returns one log directory ID per replica. Partition records before version 1
// have no directory IDs.
func replicaDirectoryIDs(replicas []int32, dirs []UUID) []UUID {
	if len(dirs) == len(replicas) {
		return dirs
	}
	return make([]UUID, len(replicas)) // The zero UUID is MigratingDirectory.
}

func (b *imageBuilder) changePartition(r *PartitionChangeRecord) error {
	t, err := b.mutableTopic(r.TopicID)
	if err != nil {
		return err
	}
	if r.PartitionID < 0 || int(r.PartitionID) >= len(t.Partitions) {
		return fmt.Errorf("invalid partition %d of topic %s (partition count %d)",
			r.PartitionID, t.Name, len(t.Partitions))
	}
	t.Partitions[r.PartitionID] = t.Partitions[r.PartitionID].WithChange(r)
	return nil
}

// WithChange returns the partition with r applied. Every change bumps the partition epoch. Setting
// a leader, even the same one, also bumps the leader epoch.
func (p Partition) WithChange(r *PartitionChangeRecord) Partition {
	p.PartitionEpoch++
	if r.Leader != nil {
		p.Leader = *r.Leader
		p.LeaderEpoch++
	}
	if r.Replicas != nil {
		p.Replicas, p.Directories = r.Replicas, replicaDirectoryIDs(r.Replicas, r.Directories)
	} else if len(r.Directories) == len(p.Replicas) {
		p.Directories = r.Directories
	}
	for _, f := range []struct{ to, from *[]int32 }{
		{&p.ISR, &r.ISR}, {&p.Removing, &r.RemovingReplicas}, {&p.Adding, &r.AddingReplicas},
		{&p.ELR, &r.EligibleLeaderReplicas}, {&p.LastKnownELR, &r.LastKnownELR},
	} {
		if *f.from != nil {
			*f.to = *f.from
		}
	}
	if r.LeaderRecoveryState != nil {
		p.LeaderRecoveryState = *r.LeaderRecoveryState
	}
	return p
}

// clearELR empties the eligible leader replicas of a topic, or of all topics when the name is
// empty.
func (b *imageBuilder) clearELR(r *ClearElrRecord) error {
	if r.TopicName != "" {
		t, ok := b.byName.get(r.TopicName)
		if !ok {
			return fmt.Errorf("unknown topic %s", r.TopicName)
		}
		return b.clearTopicELR(t)
	}
	for _, t := range b.byID.current().all() {
		if err := b.clearTopicELR(t); err != nil {
			return err
		}
	}
	return nil
}

func (b *imageBuilder) clearTopicELR(t *Topic) error {
	hasELR := func(p Partition) bool { return len(p.ELR) > 0 || len(p.LastKnownELR) > 0 }
	if !slices.ContainsFunc(t.Partitions, hasELR) {
		return nil
	}
	t, err := b.mutableTopic(t.ID)
	if err != nil {
		return err
	}
	for i := range t.Partitions {
		if hasELR(t.Partitions[i]) {
			t.Partitions[i].ELR = nil
			t.Partitions[i].LastKnownELR = nil
			t.Partitions[i].PartitionEpoch++
		}
	}
	return nil
}
