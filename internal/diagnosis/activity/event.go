// Package activity holds what each client and group has done recently, in bounded memory (docs/design/test-kit.md).
// Events use the application's terms, and contain no keys, values or headers.
//
// Each broker has a [Store] with the events that it has observed. Its [Snapshot] adds the current state of
// the groups and logs. A reader merges the brokers' snapshots with [Merge], and package explain derives
// states, findings and a timeline from the result.
// This package performs no I/O.
package activity

import (
	"strings"
	"time"
)

// Client identifies the sender of requests. A client uses several connections, so two applications
// on one host with the same client ID are one Client.
type Client struct {
	ID   string `json:"id"`
	Host string `json:"host"` // The IP address.
	// Software and Version name the client library (KIP-511) of the connection on which an event has happened. They
	// are empty if it does not report them, and in a coordinator's events.
	Software string `json:"software,omitempty"`
	Version  string `json:"version,omitempty"`
}

// ClientKey is the part of a Client that distinguishes it from others.
type ClientKey struct{ ID, Host string }

// Key returns the client's ID and host. Both loopback addresses are one host, because librdkafka chooses among the
// addresses of localhost at random for each connection.
func (c Client) Key() ClientKey {
	if c.Host == "0:0:0:0:0:0:0:1" {
		return ClientKey{c.ID, "127.0.0.1"}
	}
	return ClientKey{c.ID, c.Host}
}

// SetupClientID is the client ID with which the test kit and brokertest prepare and await a test's data.
const SetupClientID = "test-kit"

// ConsumeMetadata is the metadata of the offsets that "minikafka consume --group" commits. Nothing else tells them from
// a reset, because both commands have one client ID, and consume does not fetch from a partition without new records.
const ConsumeMetadata = "minikafka consume"

// IsOwnClient reports whether a client ID is that of the console, a background task or a fixture's
// setup client. They poll offsets and records like a consumer, so their reads are not recorded.
// The CLI is not among them, because its user produces and consumes with it.
func IsOwnClient(id string) bool {
	name, hasPrefix := strings.CutPrefix(id, "minikafka-")
	if !hasPrefix {
		// The second is a share group's coordinator, which asks for the ends of logs under Kafka's name.
		return id == SetupClientID || strings.HasPrefix(id, "NetworkPartitionMetadataClient-")
	}
	component, _, _ := strings.Cut(name, "-") // A task may append its name, or its host and process.
	switch component {
	case "console", "apply", "backup", "balance", "mirror", "task", "throttle":
		return true
	}
	return false
}

// IsAdministrator reports whether a client ID is that of the CLI, another part of Mini Kafka or one of Kafka's tools.
func IsAdministrator(id string) bool {
	return id == "minikafka" || strings.HasPrefix(id, "adminclient-") || IsOwnClient(id)
}

// Kind says what happened. The comment on each kind lists the fields of Event that it sets, in
// addition to Client.
type Kind string

// The events of a connection.
const (
	// Connected is a connection's first request: Count.
	Connected Kind = "connected"
	// Rejected is a request or connection that the broker has refused: API, Error, Reason, and those of
	// Group, Topic and TransactionalID that it concerns. Partition is -1. API and Error are empty if
	// the broker has closed the connection without a response. A commit has its Member and Generation.
	Rejected Kind = "rejected"
	// Throttled is a response that asks the client to wait, because it has exceeded a quota: API, in TimeoutMs
	// the longest delay, and Group for a share group.
	Throttled Kind = "throttled"
	// FoundCoordinator is a FindCoordinator request: Group. It is the only sign of a consumer that does
	// not join because its topics do not exist.
	FoundCoordinator Kind = "foundCoordinator"
	// CreatedTopic is a Metadata request that has created a topic automatically: Topic.
	CreatedTopic Kind = "createdTopic"
)

// The events of a partition. All set Topic and Partition.
const (
	// Produced is the append of Records records and Bytes bytes from Offset up to End, which is
	// exclusive. Other producers have written within that range if it is larger than Records.
	// Timestamp is the maximum timestamp of the last batch. TransactionalID is set in a transaction.
	// Cause is CauseRetry, CauseExpired or empty.
	Produced Kind = "produced"
	// Deduplicated is an idempotent producer's retry of the batch from Offset up to End, which the broker
	// has acknowledged without appending it again. It has the fields of Produced.
	Deduplicated Kind = "deduplicated"
	// Fetched is the delivery of Bytes bytes from Offset up to End, which is exclusive: ReadCommitted,
	// LastOffset, Repeats, RepeatedEnd. Group and Member are set only for a share group, because Fetch names no group.
	Fetched Kind = "fetched"
	// Waiting is a fetch at Offset that has returned no records: ReadCommitted.
	// The event moves along with the connection's deliveries.
	Waiting Kind = "waiting"
	// ListedOffset is a ListOffsets request for Timestamp, which has returned Offset.
	ListedOffset Kind = "listedOffset"
	// ReadCommit is an OffsetFetch request for Group, which has returned Offset, or -1 if there is none.
	ReadCommit Kind = "readCommit"
	// Committed is the commit of Offset for Group: Member, Cause, and TransactionalID in a transaction. Offset
	// is the latest of Count commits.
	Committed Kind = "committed"
	// Acknowledged is a successful acknowledgement, of any type, of a share group's records below Offset: Group,
	// Member.
	Acknowledged Kind = "acknowledged"
	// Discarded is a share group's last delivery of the offsets from Offset up to End, which no member has accepted:
	// Group, Cause, and in Generation the state epoch, which a reset changes. It has no Client.
	Discarded Kind = "discarded"
)

// The events of a group. All set Group, and all but Rebalanced set Member.
const (
	// Joined is the arrival of a new member: Reason.
	Joined Kind = "joined"
	// Subscribed is a member's first or changed subscription: Topics without partitions, or Reason with
	// the regular expression.
	Subscribed Kind = "subscribed"
	// Rebalanced is the start of a rebalance: Cause, Reason, and Generation before the rebalance. Client
	// and Member are those of the member that has caused it, if any.
	Rebalanced Kind = "rebalanced"
	// Assigned is a member's complete assignment: Generation, and Topics, which may be empty.
	Assigned Kind = "assigned"
	// Left is the removal of a member: Cause, Reason. TimeoutMs is the timeout that has expired, if any.
	Left Kind = "left"
)

// DeletedOffsets is the deletion of committed offsets: Group, Topics without partitions, and CauseAdmin or, if they
// have expired, CauseTimeout. It has no Client.
const DeletedOffsets Kind = "deletedOffsets"

// The events of a transactional producer. All set TransactionalID.
const (
	// InitializedProducer is an InitProducerId request, which fences the earlier producers with that ID:
	// Generation is the producer epoch.
	InitializedProducer Kind = "initializedProducer"
	// CommittedTransaction is the commit of Count transactions.
	CommittedTransaction Kind = "committedTransaction"
	// AbortedTransaction is the abort of Count transactions: Cause, TimeoutMs.
	AbortedTransaction Kind = "abortedTransaction"
)

// Injected is something that a test has done through the test kit, as a clause in Reason. It sets the Topic
// or Group that it concerns, if any. For a fault rule, it also sets Client and API to those of the Count
// requests that have met the rule.
const Injected Kind = "injected"

// Cause is the broker's classification of the reason for an event.
type Cause string

// The causes of events.
const (
	CauseRequest        Cause = "request"        // The client has asked for it.
	CauseJoin           Cause = "join"           // A new member has joined.
	CauseLeave          Cause = "leave"          // A member has left or was removed.
	CauseSubscription   Cause = "subscription"   // A member has changed its subscription.
	CauseTopics         Cause = "topics"         // A subscribed topic was created, deleted or expanded.
	CauseAdmin          Cause = "admin"          // Another client has asked for it.
	CauseSessionTimeout Cause = "sessionTimeout" // The member has sent no heartbeat in time.
	CausePollTimeout    Cause = "pollTimeout"    // The member has not polled or rejoined in time.
	CauseDisconnect     Cause = "disconnect"     // The member has closed its connection without leaving.
	CauseReplaced       Cause = "replaced"       // Another client has the same instance or transactional ID.
	CauseTimeout        Cause = "timeout"        // The transaction or the offsets have expired.
	CauseTest           Cause = "test"           // A test has asked for it through the test kit.
	CauseConsumed       Cause = "consumed"       // The commit has ConsumeMetadata.
	CauseRejected       Cause = "rejected"       // A member has rejected the records.
	CauseDeliveryLimit  Cause = "deliveryLimit"  // The records have had their last attempt.
	CauseDeadLetter     Cause = "deadLetter"     // Like the previous two, in a group with a dead-letter topic.
	CauseRetry          Cause = "retry"          // The producer had already sent the batch; see Store.RecordBatch.
	CauseExpired        Cause = "expired"        // The batch was older than the retention when it arrived.
)

// The values of Event.Timestamp that select the end and the start of a log in ListOffsets.
const (
	Latest   = -1
	Earliest = -2
)

// TopicPartitions lists partitions of a topic.
type TopicPartitions struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions,omitempty"`
}

// Event is one action of a client or a coordinator, or several consecutive ones of the same kind.
type Event struct {
	// The Store sets these fields. ID is unique for a Node until that restarts.
	Node  int32     `json:"node"`
	ID    uint64    `json:"id"`
	Time  time.Time `json:"time"`  // The time of the first action.
	Last  time.Time `json:"last"`  // The time of the last action.
	Count int64     `json:"count"` // The number of actions.
	// MovedAt is the time of the last action with another offset than its predecessor, or else Time.
	MovedAt time.Time `json:"movedAt"`
	// IsOpen is true if Connection is still open or, if that is 0, if the client has an open connection.
	IsOpen bool `json:"isOpen,omitempty"`
	// IsStale is true if Topic was deleted afterwards, so that the offsets say nothing about its successor.
	IsStale bool `json:"isStale,omitempty"`

	Kind   Kind   `json:"kind"`
	Client Client `json:"client"`
	// Connection is unique for a Node until that restarts. It is set for Connected and the events of a
	// partition, except those of a share group.
	Connection uint64 `json:"connection,omitempty"`

	Group           string            `json:"group,omitempty"`
	Member          string            `json:"member,omitempty"`
	TransactionalID string            `json:"transactionalId,omitempty"`
	Topic           string            `json:"topic,omitempty"`
	Topics          []TopicPartitions `json:"topics,omitempty"`
	Partition       int32             `json:"partition"`
	// Generation is a classic group's generation, or a member's or producer's epoch.
	Generation int32 `json:"generation,omitempty"`

	Offset    int64 `json:"offset"`
	End       int64 `json:"end,omitempty"`
	Records   int64 `json:"records,omitempty"`
	Bytes     int64 `json:"bytes,omitempty"`
	Timestamp int64 `json:"timestamp,omitempty"` // Unix ms, Latest or Earliest.
	TimeoutMs int64 `json:"timeoutMs,omitempty"`
	// FirstOffset and LastOffset are the Offset of the first and of the last action. The Store sets them.
	FirstOffset int64 `json:"firstOffset,omitempty"`
	LastOffset  int64 `json:"lastOffset,omitempty"`
	// Repeats counts the fetches that have asked for Offset again. The offsets below RepeatedEnd were sent more than
	// once. The Store sets both.
	Repeats     int64 `json:"repeats,omitempty"`
	RepeatedEnd int64 `json:"repeatedEnd,omitempty"`

	API   string `json:"api,omitempty"`   // Such as "Produce".
	Error string `json:"error,omitempty"` // Such as "MESSAGE_TOO_LARGE".
	Cause Cause  `json:"cause,omitempty"`
	// Reason is free text from the broker or the client (KIP-800). It may name any topic or group.
	Reason string `json:"reason,omitempty"`

	ReadCommitted bool `json:"readCommitted,omitempty"`
	// IsPartial is true if Topics omits entries, because there are too many or the reader may not
	// describe them.
	IsPartial bool `json:"isPartial,omitempty"`

	// hasAlteredName is true if the name of a resource was changed by ShortName, so that no ACL can be
	// evaluated for it.
	hasAlteredName bool
}

// isTraffic reports whether a healthy client repeats events of this kind for as long as it runs.
func (k Kind) isTraffic() bool {
	switch k { //nolint:exhaustive // all other kinds are rare
	case Connected, Produced, Deduplicated, Fetched, Committed, CommittedTransaction, AbortedTransaction:
		return true
	case Acknowledged, Discarded, ListedOffset, ReadCommit: // Some clients poll their lag.
		return true
	}
	return false
}

// isGroupEvent reports whether events of this kind change a group's members or their assignments.
func (k Kind) isGroupEvent() bool {
	return k == Joined || k == Subscribed || k == Rebalanced || k == Assigned || k == Left
}
