// Package topics is the table of internal topics: the topics in which a cluster keeps its own state.
// No other package spells out their names or tests a topic name for a prefix.
//
// A user may create a topic whose name starts with "__", as in Apache Kafka, and other systems keep
// their state in such topics. The predicates differ only in how they treat a name of that form that is
// not in the table. Each takes the side on which a mistake is harmless:
//
//	Predicate           Unlisted "__x"  Reason
//	Lookup, IsInternal  user topic      A name must grant no exemption and hide no topic.
//	IsReserved          reserved        apply --prune must not delete the state of another system
//	                                    or of a newer version; dead letters must not be written to it.
//	IsMirrored          not selected    Such state refers to the cluster that holds it.
//	AllowsMirrorState   allowed         The request names the topic. Only "__minikafka_x" is rejected.
//
// These predicates consult the table first, so an internal topic needs no particular prefix.
package topics

import (
	"slices"
	"strings"
)

// Names of the internal topics.
const (
	ConsumerOffsets  = "__consumer_offsets"
	TransactionState = "__transaction_state"
	ShareGroupState  = "__share_group_state"
	ClusterMetadata  = "__cluster_metadata"
	Locks            = "__minikafka_locks"
	State            = "__minikafka_state"
	Redriven         = "__minikafka_redriven"
	Schemas          = "_schemas"
)

// ClusterMetadataDir is the name of the directory that holds the metadata log.
const ClusterMetadataDir = ClusterMetadata + "-0"

const (
	// ReservedPrefix starts the names of internal topics by convention.
	ReservedPrefix = "__"
	// ProjectPrefix starts the names of the internal topics that Apache Kafka does not have. Wildcard
	// ACLs cannot modify such a topic; see [HasProjectPrefix].
	ProjectPrefix = "__minikafka_"
)

// Producers says which clients may produce to a topic. All of them need the Write ACL on the topic.
type Producers int

const (
	// AnyClient adds no requirement.
	AnyClient Producers = iota
	// AdminClientID restricts producing to the client ID "__admin_client", as in Kafka's KafkaApis.
	AdminClientID
)

// Topic describes an internal topic. The zero value describes a user topic, except for Mirrored.
type Topic struct {
	Name string
	// Contents describes the topic's records and completes the sentence "The topic holds ...".
	Contents string
	// LossAdvice tells an operator, in complete sentences, what a loss of the topic's records means for
	// applications. Unlike those of a user topic, the records cannot be resent.
	LossAdvice string
	// KafkaInternal is the result of Kafka's Topic.isInternal, and IsInternal in Metadata responses.
	// As in Kafka, such a topic is not auto-created, and clients cannot delete its records, add it to
	// a transaction or use it in a streams topology.
	KafkaInternal bool
	Producers     Producers
	// ExemptPartitions is the partition count up to which the topic is exempt from the memory budget,
	// so that it can be created after user topics have used up the budget. The exemption is bounded
	// because any client with the Create or Alter ACL can choose the count.
	ExemptPartitions int
	// Mirrored is true if a mirror may copy the topic. It must be false if the records refer to the
	// cluster that holds them, for example to its brokers, producer IDs or topic IDs.
	Mirrored bool
	// Optional is true if the topic is internal only while its feature is enabled, because other systems
	// use the same name. The predicates treat it as a user topic. The brokers protect it while
	// the feature is enabled.
	Optional bool
}

// coordinatorPartitions is about five times the default partition count of a coordinator's topic. It
// corresponds to 2 MiB of the memory budget.
const coordinatorPartitions = 256

//nolint:gochecknoglobals // read-only table
var table = []Topic{
	{
		Name:     ConsumerOffsets,
		Contents: "the committed offsets of all groups",
		LossAdvice: "Offset commits were lost: groups resume at an earlier commit and receive records again, " +
			"or follow auto.offset.reset if no commit is left.",
		KafkaInternal:    true,
		Producers:        AdminClientID,
		ExemptPartitions: coordinatorPartitions,
	},
	{
		Name:     TransactionState,
		Contents: "the state of all transactions",
		LossAdvice: "Transaction state was lost: open transactions are aborted, or may hang in a cluster, " +
			"and their producers get errors and may have to be recreated.",
		KafkaInternal:    true,
		Producers:        AdminClientID,
		ExemptPartitions: coordinatorPartitions,
	},
	{
		Name:             ShareGroupState,
		Contents:         "the acknowledgements of all share groups",
		LossAdvice:       "Acknowledgements were lost: share groups may receive records again.",
		KafkaInternal:    true,
		Producers:        AdminClientID,
		ExemptPartitions: coordinatorPartitions,
	},
	{
		// The metadata log is not a topic of the metadata image, and CreateTopics rejects its name.
		Name:       ClusterMetadata,
		Contents:   "the metadata of the cluster",
		LossAdvice: "Metadata was lost: check the recent changes to topics, configs and ACLs.",
	},
	{
		Name:     Schemas,
		Contents: "the schemas of the schema registry",
		LossAdvice: "Schemas may have been lost: consumers cannot decode the records that use them; " +
			"see docs/operations/runbook.md#recovering-lost-schemas.",
		Producers:        AnyClient, // The registry decides, because another registry may still own the topic.
		ExemptPartitions: 1,
		Mirrored:         true,
		Optional:         true,
	},
	// Clients create and write the remaining topics through the Kafka protocol, also on Apache Kafka.
	{
		Name:             Locks,
		Contents:         "the fencing tokens of all locks",
		LossAdvice:       "Records of fencing tokens were lost: if a resource rejects new tokens, reset its token.",
		Producers:        AnyClient,
		ExemptPartitions: 1,
	},
	{
		Name:             State,
		Contents:         "the state of the balancer, mirrors and scheduled backups",
		LossAdvice:       "Progress of the balancer, mirrors or scheduled backups was lost: check those that you use.",
		Producers:        AnyClient,
		ExemptPartitions: 1,
	},
	{
		Name:             Redriven,
		Contents:         "the positions of the dead letters that have been sent back",
		LossAdvice:       "Records of sent dead letters were lost: minikafka redrive may send them again.",
		Producers:        AnyClient,
		ExemptPartitions: 1,
	},
}

// All returns a copy of the table.
func All() []Topic { return slices.Clone(table) }

// Lookup returns the table's entry for a topic, or the zero Topic for a user topic. It does not allocate.
func Lookup(name string) Topic {
	for i := range table {
		if table[i].Name == name {
			return table[i]
		}
	}
	return Topic{}
}

// IsInternal reports whether a topic is in the table and not optional. The CLI and the console hide such
// a topic by default and protect it from deletion.
func IsInternal(name string) bool {
	t := Lookup(name)
	return t.Name != "" && !t.Optional
}

// HasReservedPrefix reports whether a topic name, or a prefix of topic names, starts with
// [ReservedPrefix]. Use [IsReserved] for a complete name, unless a rule of Kafka requires this test.
func HasReservedPrefix(name string) bool { return strings.HasPrefix(name, ReservedPrefix) }

// IsReserved reports whether a topic is internal or may be internal to another system. State files do
// not manage such a topic, and it cannot be a dead-letter topic.
func IsReserved(name string) bool { return IsInternal(name) || HasReservedPrefix(name) }

// IsMirrored reports whether a mirror copies a source topic that matches its patterns.
func IsMirrored(name string) bool { return Lookup(name).Mirrored || !IsReserved(name) }

// AllowsMirrorState reports whether the controller accepts a mirror state, which rejects local writes,
// for a topic. It is true for every topic for which [IsMirrored] is true.
func AllowsMirrorState(name string) bool {
	if t := Lookup(name); t.Name != "" {
		return t.Mirrored
	}
	return !strings.HasPrefix(name, ProjectPrefix)
}

// HasProjectPrefix reports whether a topic name, or a prefix of topic names, starts with
// [ProjectPrefix]. It treats '.' as '_', because topics that differ only in those characters cannot
// coexist: "__minikafka.state" would prevent the creation of [State]. It does not allocate.
func HasProjectPrefix(name string) bool {
	if len(name) < len(ProjectPrefix) {
		return false
	}
	for i := range len(ProjectPrefix) {
		want := ProjectPrefix[i]
		collides := want == '_' && name[i] == '.'
		if name[i] != want && !collides {
			return false
		}
	}
	return true
}

// CompareUserFirst orders topic names, or partition names such as "orders-0", alphabetically, with those
// that start with [ReservedPrefix] last. Messages that name only a few topics use this order.
func CompareUserFirst(a, b string) int {
	switch isReserved := HasReservedPrefix(a); {
	case isReserved == HasReservedPrefix(b):
		return strings.Compare(a, b)
	case isReserved:
		return 1
	}
	return -1
}

// IsValidName reports whether Kafka allows a topic to have the name.
func IsValidName(name string) bool {
	const legal = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	return name != "" && len(name) <= 249 && name != "." && name != ".." && strings.Trim(name, legal) == ""
}
