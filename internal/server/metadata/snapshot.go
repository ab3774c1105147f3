package metadata

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// metadataVersionFeature is written first in a snapshot because it determines the versions of later
// records.
const metadataVersionFeature = "metadata.version"

// Records iterates over the records that rebuild this image, in Kafka's snapshot order: features,
// controllers, brokers, topics, configs, and then all other types.
func (i *Image) Records() iter.Seq[Record] {
	return func(yield func(Record) bool) {
		_ = i.yieldFeatures(yield) && i.yieldRecordsOfType(yield, KeyRegisterController) && i.yieldBrokers(yield) &&
			i.yieldTopics(yield) && i.yieldConfigs(yield) && i.yieldRecordsOfType(yield, KeyClientQuota) &&
			(i.NextProducerID == 0 ||
				yield(&ProducerIdsRecord{BrokerID: -1, BrokerEpoch: -1, NextProducerID: i.NextProducerID})) &&
			i.yieldRecordsOfType(yield, KeyAccessControlEntry) && i.yieldRecordsOfType(yield, KeyUserScramCredential) &&
			i.yieldRecordsOfType(yield, KeyDelegationToken) && i.yieldRecordsOfType(yield, KeyZkMigrationState)
	}
}

func (i *Image) yieldFeatures(yield func(Record) bool) bool {
	names := slices.SortedFunc(maps.Keys(i.features), func(a, b string) int {
		if (a == metadataVersionFeature) != (b == metadataVersionFeature) {
			if a == metadataVersionFeature {
				return -1
			}
			return 1
		}
		return cmp.Compare(a, b)
	})
	for _, name := range names {
		if !yield(&FeatureLevelRecord{Name: name, FeatureLevel: i.features[name]}) {
			return false
		}
	}
	return true
}

func (i *Image) yieldBrokers(yield func(Record) bool) bool {
	for _, id := range slices.Sorted(maps.Keys(i.brokers)) {
		if !yield(i.brokers[id].Registration()) {
			return false
		}
	}
	return true
}

// Registration returns a RegisterBrokerRecord with the broker's current state.
func (b *Broker) Registration() *RegisterBrokerRecord {
	r := &RegisterBrokerRecord{
		BrokerID: b.ID, IncarnationID: b.IncarnationID, BrokerEpoch: b.Epoch, Rack: b.Rack,
		Fenced: b.Fenced, InControlledShutdown: b.InControlledShutdown,
		LogDirs: b.Directories, CordonedLogDirs: b.CordonedDirectories,
	}
	for _, e := range b.Endpoints {
		r.EndPoints = append(r.EndPoints, BrokerEndpoint(e))
	}
	for _, f := range b.Features {
		r.Features = append(r.Features, BrokerFeature{f.Name, f.Min, f.Max})
	}
	return r
}

func (i *Image) yieldTopics(yield func(Record) bool) bool {
	for t := range i.Topics() {
		if !yield(&TopicRecord{Name: t.Name, TopicID: t.ID}) {
			return false
		}
		for id := range t.Partitions {
			if !yield(t.Partitions[id].Record(t.ID, int32(id))) {
				return false
			}
		}
	}
	return true
}

// Record returns a PartitionRecord with the partition's current state.
func (p *Partition) Record(topic UUID, id int32) *PartitionRecord {
	r := &PartitionRecord{
		PartitionID: id, TopicID: topic, Replicas: p.Replicas, ISR: p.ISR,
		RemovingReplicas: p.Removing, AddingReplicas: p.Adding,
		Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch,
		LeaderRecoveryState: p.LeaderRecoveryState, Directories: p.Directories,
	}
	if len(p.ELR) > 0 { // Like Kafka, omit empty ELR lists from the record.
		r.EligibleLeaderReplicas = p.ELR
	}
	if len(p.LastKnownELR) > 0 {
		r.LastKnownELR = p.LastKnownELR
	}
	return r
}

func (i *Image) yieldConfigs(yield func(Record) bool) bool {
	for res, configs := range i.configs.all() {
		for _, name := range slices.Sorted(maps.Keys(configs)) {
			value := configs[name]
			if !yield(&ConfigRecord{ResourceType: res.Type, ResourceName: res.Name, Name: name, Value: &value}) {
				return false
			}
		}
	}
	return true
}

func (i *Image) yieldRecordsOfType(yield func(Record) bool, recordType int16) bool {
	for key, rec := range i.keyed.all() {
		if key.recordType == recordType && !yield(rec) {
			return false
		}
	}
	return true
}
