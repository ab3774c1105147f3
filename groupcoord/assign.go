package groupcoord

import (
	"iter"
	"time"
)

// This file defines the inputs of the consumer group (KIP-848) state machine: topic metadata,
// assignors and group configuration. All implementations must be deterministic.

// TopicInfo is the topic metadata that partition assignment needs.
type TopicInfo struct {
	Name       string
	ID         UUID
	Partitions int32 // partition count
}

// Topics is an immutable snapshot of the cluster's topics.
type Topics interface {
	// Version increases with each topic change. Cached lookups are valid while it is unchanged.
	Version() int64
	// ShareStateVersion changes whenever a share coordinator may have loaded its state again.
	ShareStateVersion() int64
	ByName(name string) (TopicInfo, bool)
	ByID(id UUID) (TopicInfo, bool)
	// All iterates over all topics, including internal topics, in unspecified order.
	All() iter.Seq[TopicInfo]
}

// Assignment maps topic IDs to sorted, distinct, non-empty partition lists. An Assignment is
// read-only once it has been passed on, and its lists may be shared.
type Assignment map[UUID][]int32

// AssignMember describes a group member to an Assignor.
type AssignMember struct {
	ID         string
	InstanceID string // group.instance.id; empty for a dynamic member
	// Subscribed lists the IDs of the existing topics that the member subscribes to, sorted and
	// distinct. Members with the same subscription may share the slice.
	Subscribed []UUID
	// Target is the member's previous target assignment, which a sticky assignor tries to preserve.
	// It may include deleted or unsubscribed partitions.
	Target Assignment
}

// AssignSpec is the input of an Assignor.
type AssignSpec struct {
	Members []AssignMember // Members lists the group's members, sorted by member ID.
	// Homogeneous is true if all members subscribe to the same topics.
	Homogeneous bool
	Topics      Topics
}

// Assignor is a deterministic server-side partition assignor (KIP-848). It assigns each partition
// of a subscribed topic to exactly one of the topic's subscribers.
type Assignor interface {
	// Name returns the name by which members select the assignor, such as "uniform".
	Name() string
	// Assign returns one Assignment per member, in the order of spec.Members. An unchanged
	// assignment may alias the member's Target. A member without partitions gets an empty
	// Assignment.
	Assign(spec *AssignSpec) []Assignment
}

// ConsumerConfig is a consumer group's effective config: the broker's values with the group's
// overrides applied.
type ConsumerConfig struct {
	SessionTimeout    time.Duration
	HeartbeatInterval time.Duration
	// HeartbeatIntervalSet is true if the interval was configured for the broker or the group. It
	// is then used exactly; otherwise it is the upper bound of the adaptive interval.
	HeartbeatIntervalSet bool
	// AssignmentInterval is the minimum time between two target assignment computations.
	AssignmentInterval time.Duration
}

// MigrationPolicy selects the directions in which a non-empty group may convert between the classic
// and consumer protocols.
type MigrationPolicy int8

// Values of group.consumer.migration.policy, with one bit per direction.
const (
	MigrationDisabled      MigrationPolicy = 0
	MigrationUpgrade       MigrationPolicy = 1
	MigrationDowngrade     MigrationPolicy = 2
	MigrationBidirectional                 = MigrationUpgrade | MigrationDowngrade
)

// ConsumerSettings holds the broker-wide configuration of consumer groups.
type ConsumerSettings struct {
	// Assignors lists the assignors that members may select. The first is the default.
	Assignors []Assignor
	// Config returns a group's current configuration.
	Config    func(group string) ConsumerConfig
	MaxSize   int // maximum members per group
	Migration MigrationPolicy
	// RegexRefresh is the interval at which subscription regexes are resolved again even if no
	// topic changed.
	RegexRefresh time.Duration
}
