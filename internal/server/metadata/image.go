package metadata

import (
	"iter"
	"maps"
)

// Config resource types of ConfigRecord and the config APIs.
const (
	ResourceTopic int8 = 2
	// ResourceBroker with an empty resource name refers to the cluster-wide default broker config.
	ResourceBroker int8 = 4
)

// Resource identifies the owner of dynamic configs, such as a topic or broker (Kafka's
// ConfigResource).
type Resource struct {
	Type int8
	Name string
}

// Image is an immutable snapshot of cluster metadata at a committed offset (Kafka's MetadataImage).
// All slices and maps reachable from it are read-only.
type Image struct {
	Offset         int64 // Last applied offset, or -1 for the empty image.
	Epoch          int32 // Leader epoch of the last applied batch.
	Timestamp      int64 // Timestamp of the last applied batch in Unix ms.
	ClusterID      string
	NextProducerID int64
	// KRaftVersion and Voters describe the controller quorum and are set only by control records.
	// Voters is nil for a static quorum (kraft.version 0).
	KRaftVersion int16
	Voters       []KRaftVoter

	features map[string]int16
	brokers  map[int32]*Broker
	byName   *persistentMap[string, *Topic]
	byID     *persistentMap[UUID, *Topic]
	// byNormalizedName maps a topic name with each '.' replaced by '_' to the actual name. It
	// detects topics whose metric names would collide.
	byNormalizedName *persistentMap[string, string]
	configs          *persistentMap[Resource, map[string]string]
	// keyed holds records that have no dedicated field, such as ACLs and quotas. They are stored
	// verbatim, so snapshots preserve them.
	keyed *persistentMap[recordKey, Record]
}

// Empty returns an image with no records applied.
func Empty(clusterID string) *Image { return &Image{Offset: -1, ClusterID: clusterID} }

// TopicByName returns the topic with the given name, or nil.
func (i *Image) TopicByName(name string) *Topic {
	t, _ := i.byName.get(name)
	return t
}

// TopicByID returns the topic with the given ID, or nil.
func (i *Image) TopicByID(id UUID) *Topic {
	t, _ := i.byID.get(id)
	return t
}

// CollidingTopic returns an existing topic whose name differs from name only in '.' and '_'.
func (i *Image) CollidingTopic(name string) (existing string, found bool) {
	return i.byNormalizedName.get(normalizeTopicName(name))
}

// TopicCount returns the number of topics.
func (i *Image) TopicCount() int { return i.byID.size() }

// Topics iterates over all topics in unspecified order.
func (i *Image) Topics() iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for _, t := range i.byID.all() {
			if !yield(t) {
				return
			}
		}
	}
}

// Broker returns a registered broker, which may be fenced, or nil.
func (i *Image) Broker(id int32) *Broker { return i.brokers[id] }

// BrokerCount returns the number of registered brokers.
func (i *Image) BrokerCount() int { return len(i.brokers) }

// Brokers iterates over all registered brokers in unspecified order.
func (i *Image) Brokers() iter.Seq[*Broker] {
	return maps.Values(i.brokers)
}

// Configs returns a resource's dynamic configs, or nil. The caller must not modify the map.
func (i *Image) Configs(r Resource) map[string]string {
	c, _ := i.configs.get(r)
	return c
}

// ConfigResources iterates over the resources that have dynamic configs, in unspecified order.
func (i *Image) ConfigResources() iter.Seq[Resource] {
	return func(yield func(Resource) bool) {
		for r := range i.configs.all() {
			if !yield(r) {
				return
			}
		}
	}
}

// ACLs iterates over all ACLs in unspecified order.
func (i *Image) ACLs() iter.Seq[*AccessControlEntryRecord] {
	return func(yield func(*AccessControlEntryRecord) bool) {
		i.yieldRecordsOfType(
			func(rec Record) bool { return yield(rec.(*AccessControlEntryRecord)) }, KeyAccessControlEntry,
		)
	}
}

// KeyedRecords iterates over all ACLs, quotas, SCRAM credentials, delegation tokens and controller
// registrations in unspecified order.
func (i *Image) KeyedRecords() iter.Seq[Record] {
	return func(yield func(Record) bool) {
		for _, rec := range i.keyed.all() {
			if !yield(rec) {
				return
			}
		}
	}
}

// Features returns the finalized feature levels by name. The caller must not modify the map.
func (i *Image) Features() map[string]int16 { return i.features }

// MetadataVersion returns the finalized metadata.version, or the latest supported level if none is
// set.
func (i *Image) MetadataVersion() int16 {
	if level, ok := i.features[MetadataVersion]; ok {
		return level
	}
	return latestMetadataVersion
}
