// Package health is the cluster health model. Evaluate turns a Snapshot of the cluster into a
// Report, and CheckRestart decides whether a node can be stopped. The CLI, the console, the metrics
// and the HTTP probes differ only in how they collect the Snapshot. The package performs
// no I/O and reads no clock.
package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/minisr"
	"minikafka/internal/spec/topics"
)

// LocalSnapshot is the value of privatetag.HealthSnapshot that requests a Snapshot without waiting
// for the active controller. Only the Nodes of such a Snapshot are current.
const LocalSnapshot = "local"

// ControllersSnapshot is the value of privatetag.HealthSnapshot that requests a Snapshot with Controllers.
const ControllersSnapshot = "controllers"

// maxExamples is the maximum number of partition names in a PartitionSet.
const maxExamples = 10

// Snapshot is the observed state of a cluster. Its size does not depend on the partition count.
// Nodes send it to clients as JSON, so its field names must remain stable.
type Snapshot struct {
	Time time.Time `json:"time"`
	// MetadataOffset is the last metadata offset that Brokers and Partitions reflect, or -1 if unknown.
	MetadataOffset int64      `json:"metadataOffset"`
	Brokers        []Broker   `json:"brokers"` // Sorted by ID, including fenced brokers.
	Partitions     Partitions `json:"partitions"`
	Quorum         Quorum     `json:"quorum"`
	Nodes          []Node     `json:"nodes"` // Local state of the nodes that were queried.
	// Controllers holds the local state of the dedicated controllers, which a broker has queried for the client.
	Controllers []Node `json:"controllers,omitempty"`
	// SharedAddresses lists the addresses that several unfenced brokers advertise.
	SharedAddresses []SharedAddress `json:"sharedAddresses,omitempty"`
	// Gaps describes the data that could not be collected. A Snapshot with gaps is never healthy.
	Gaps []string `json:"gaps,omitempty"`
	// IsRestricted is true if ACLs have hidden some data from the client that has collected the Snapshot.
	IsRestricted bool `json:"-"`
	// IsMinISRLeftOut is true if the cluster has declined to tell that client the topics' min.insync.replicas.
	IsMinISRLeftOut bool `json:"-"`
}

// Broker is a broker's registration in the cluster metadata.
type Broker struct {
	ID           int32     `json:"id"`
	Fenced       bool      `json:"fenced,omitempty"`
	FencedAt     time.Time `json:"fencedAt,omitzero"` // Zero if unknown.
	ShuttingDown bool      `json:"shuttingDown,omitempty"`
}

// SharedAddress is an address that several brokers advertise for the same listener. At most one of
// them is reachable there.
type SharedAddress struct {
	Address string  `json:"address"`
	Brokers []int32 `json:"brokers"` // Sorted.
}

// String describes the conflict.
func (a SharedAddress) String() string {
	return fmt.Sprintf("brokers %s advertise the same address %s", humanize.IDSeries(a.Brokers), a.Address)
}

// FindSharedAddresses returns the addresses that occur more than once among the given addresses,
// which are keyed by broker ID.
func FindSharedAddresses(addresses map[int32]string) (shared []SharedAddress) {
	brokers := map[string][]int32{}
	for _, id := range slices.Sorted(maps.Keys(addresses)) {
		brokers[addresses[id]] = append(brokers[addresses[id]], id)
	}
	for _, address := range slices.Sorted(maps.Keys(brokers)) {
		if len(brokers[address]) > 1 {
			shared = append(shared, SharedAddress{address, brokers[address]})
		}
	}
	return shared
}

// SharesAddress reports whether the broker is listed in shared.
func SharesAddress(shared []SharedAddress, id int32) bool {
	return slices.ContainsFunc(shared, func(a SharedAddress) bool { return slices.Contains(a.Brokers, id) })
}

// Node is the state that only a node itself can observe.
type Node struct {
	ID int32 `json:"id"`
	// Version is the node's version of Mini Kafka, or empty if it is unknown.
	Version string `json:"version,omitempty"`
	// ConsoleURL is the bound address of the node's console, or empty. It has no host if the node binds all of them.
	ConsoleURL string `json:"consoleUrl,omitempty"`
	// Unreachable is the reason why the node's state could not be collected, or empty.
	Unreachable string `json:"unreachable,omitempty"`
	// Stale is the reason why the node's metadata may be out of date, or empty.
	Stale string `json:"stale,omitempty"`
	Dirs  []Dir  `json:"dirs,omitempty"` // Only the directories that have a fault.
	// Corrupt holds the local replicas with corrupt data, and CorruptLastCopies counts those that
	// have no intact replica to be rebuilt from.
	Corrupt           PartitionSet `json:"corrupt,omitzero"`
	CorruptLastCopies int          `json:"corruptLastCopies,omitempty"`
	// LongerReplica names a replica that may have more records than a corrupt last copy, as "t-0 on broker 2".
	LongerReplica string `json:"longerReplica,omitempty"`
	// Uncleanable holds the local replicas whose compaction has failed and is not retried.
	Uncleanable PartitionSet `json:"uncleanable,omitzero"`
	// Losses holds the partitions for which the node has a loss report that has not been acknowledged.
	Losses PartitionSet `json:"losses,omitzero"`
	// ForeignBrokers lists the running brokers that have metadata which this node, the only controller, lacks.
	ForeignBrokers []int32 `json:"foreignBrokers,omitempty"`
	// ClockFault completes the sentence "The clock ..." if the clock has jumped or disagrees with the
	// other nodes, and is empty otherwise.
	ClockFault string `json:"clockFault,omitempty"`
	// UnavailableLogs holds the local replicas whose logs cannot be loaded or created although their
	// disks work. UnavailableLeaders counts those that the node leads, and LogError is one of the errors.
	UnavailableLogs    PartitionSet `json:"unavailableLogs,omitzero"`
	UnavailableLeaders int          `json:"unavailableLeaders,omitempty"`
	LogError           string       `json:"logError,omitempty"`
	// LoadingLogs counts the existing logs that the node has not opened yet. Any of them may turn out
	// to be unavailable or corrupt.
	LoadingLogs int `json:"loadingLogs,omitempty"`
	// UnappliedConfigs counts the stored dynamic configs and listeners that are not in effect.
	UnappliedConfigs int `json:"unappliedConfigs,omitempty"`
	// ProducerLimit describes what the node has recently done because its memory for producer state
	// is exhausted, or is empty.
	ProducerLimit string `json:"producerLimit,omitempty"`
	// MemoryLimits holds the other uses of the memory budget that have recently reached their limit.
	MemoryLimits []ExhaustedMemory `json:"memoryLimits,omitempty"`
	// UncreatedTopics holds the missing internal topics that the node has recently failed to create,
	// and the offsets topic if the cluster has too few brokers for it.
	UncreatedTopics []TopicFailure `json:"uncreatedTopics,omitempty"`
	// ReplicaShortages holds the coordinators' topics that have fewer replicas than the node would give them now.
	ReplicaShortages []ReplicaShortage `json:"replicaShortages,omitempty"`
	// DefaultsToSingleReplica is true if the node creates internal topics with one replica although
	// the user has not configured that.
	DefaultsToSingleReplica bool `json:"defaultsToSingleReplica,omitempty"`
	// UnreadableTruststores lists the listeners that reject every client certificate, because their
	// truststore cannot be read without a password.
	UnreadableTruststores []string `json:"unreadableTruststores,omitempty"`
	// ReloadFailingSince is the time since which the config providers cannot be reloaded, or zero.
	ReloadFailingSince time.Time `json:"reloadFailingSince,omitzero"`
	ReloadError        string    `json:"reloadError,omitempty"`
	// ConfigsAwaitingRestart counts the configs that providers have changed and only a restart applies.
	ConfigsAwaitingRestart int `json:"configsAwaitingRestart,omitempty"`
	// RejectedTLSFiles has an entry for each listener that does not use its keystore and truststore files.
	RejectedTLSFiles []RejectedTLSFiles `json:"rejectedTlsFiles,omitempty"`
	// UntrustedPeers lists the nodes to which a new connection fails in the TLS handshake.
	UntrustedPeers []UntrustedPeer `json:"untrustedPeers,omitempty"`
	// NotReplicating holds the follower replicas whose fetches fail, and FetchError one of the errors.
	NotReplicating PartitionSet `json:"notReplicating,omitzero"`
	FetchError     string       `json:"fetchError,omitempty"`
	// SlowDirs lists the directories whose writes complete, but persistently take a second or more.
	SlowDirs []string `json:"slowDirs,omitempty"`
	// SlowSyncDirs lists the other directories whose syncs persistently take far longer than on other brokers.
	SlowSyncDirs []string `json:"slowSyncDirs,omitempty"`
	// UnreachableBrokers lists the unfenced brokers that do not respond to this one.
	UnreachableBrokers []int32 `json:"unreachableBrokers,omitempty"`
	// AwaitingPeer holds the partitions that the node leads after an unclean shutdown, but does not serve
	// until an eligible replica has confirmed the end of the log. AwaitedBrokers lists those replicas.
	AwaitingPeer   PartitionSet `json:"awaitingPeer,omitzero"`
	AwaitedBrokers []int32      `json:"awaitedBrokers,omitempty"`
	// SlowCommits holds the partitions that the node leads and whose records persistently take more
	// than a second to commit.
	SlowCommits PartitionSet `json:"slowCommits,omitzero"`
	// HangingTransactions holds the partitions that the node leads and in which a transaction has
	// outlived transaction.max.timeout.ms.
	HangingTransactions PartitionSet `json:"hangingTransactions,omitzero"`
	// LogOutputBlockedSince is the time since which the node cannot write its own log, or zero.
	LogOutputBlockedSince time.Time `json:"logOutputBlockedSince,omitzero"`
	// StrayLogs has an entry for each log directory that holds stray logs.
	StrayLogs []StrayLogs `json:"strayLogs,omitempty"`
	// LostTopicLogs counts the stray logs whose topics, partitions or replicas the metadata has lost.
	LostTopicLogs int `json:"lostTopicLogs,omitempty"`
	// FailingTasks holds the node's background tasks whose latest attempt failed.
	FailingTasks []TaskFailure `json:"failingTasks,omitempty"`
	// SchemaRegistry holds the faults of the schema registry that the node observes.
	SchemaRegistry []RegistryFault `json:"schemaRegistry,omitempty"`
}

// RejectedTLSFiles describes replaced keystore or truststore files that a running node has not loaded.
type RejectedTLSFiles struct {
	Listener string `json:"listener"`
	Reason   string `json:"reason"`
	// NeedsRestart is true if the files are valid, but change the certificate's identity.
	NeedsRestart bool `json:"needsRestart,omitempty"`
	// Overridden is true for the files of the static configuration if a dynamic config overrides them.
	Overridden bool `json:"overridden,omitempty"`
}

// UntrustedPeer describes a TLS handshake with another node that one of the two nodes has rejected.
type UntrustedPeer struct {
	ID       int32  `json:"id"`
	Listener string `json:"listener"`
	Reason   string `json:"reason"`
}

func (p UntrustedPeer) describe(from int32) string {
	return fmt.Sprintf("node %d cannot open TLS connections to listener %s of node %d: %s",
		from, p.Listener, p.ID, p.Reason)
}

// RegistryFault is a fault of the schema registry.
type RegistryFault struct {
	// Unavailable is true if the registry serves only cached schemas.
	Unavailable bool `json:"unavailable,omitempty"`
	// Message completes the sentence "The schema registry ...".
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"` // Empty if the remedy of the problem's code applies.
}

// ExhaustedMemory is a use of the memory budget, such as "groups", at whose limit a node rejects or
// delays requests or closes connections.
type ExhaustedMemory struct {
	Use    string `json:"use"`
	Holder string `json:"holder,omitempty"` // The largest holder or rejected request, or empty if it is unknown.
	// Loaded is true if Holder is not a client, but the state that the node loaded after a restart or failover.
	Loaded bool `json:"loaded,omitempty"`
}

// The values of ExhaustedMemory.Use that have their own message and remedy.
const (
	UseRequestSize = "request_size" // Holder describes the last request that was too large.
	UseQuotas      = "quotas"
)

// StrayLogs summarizes the logs in a log directory that the node has set aside and does not serve.
type StrayLogs struct {
	Path        string `json:"path"`
	Count       int    `json:"count"`
	Bytes       int64  `json:"bytes"`
	VolumeBytes int64  `json:"volumeBytes"` // The capacity of the file system, or 0 if it is unknown.
}

// TopicFailure is the latest error from the creation of an internal topic.
type TopicFailure struct {
	Topic string `json:"topic"`
	Error string `json:"error"`
}

// ReplicaShortage describes an internal topic that has fewer replicas than its config specifies.
type ReplicaShortage struct {
	Topic    string `json:"topic"`
	Replicas int    `json:"replicas"` // The lowest count of any partition.
	Config   string `json:"config"`   // The name of the broker config.
	Factor   int    `json:"factor"`   // The value of Config.
}

// TaskFailure is the latest error of a background task, such as the one that applies a state file.
type TaskFailure struct {
	Name  string `json:"name"`
	Error string `json:"error"`
}

// Dir is a log or metadata directory with a fault.
type Dir struct {
	Path  string    `json:"path"`
	Fault Code      `json:"fault"`          // DiskFull, DiskStalled or DiskFailed.
	Since time.Time `json:"since,omitzero"` // Zero if unknown.
	// Leaders is the number of partitions in the directory that the node still leads.
	Leaders int `json:"leaders"`
}

// Partition is the replica state of one partition.
type Partition struct {
	Topic         string
	Index         int32
	Leader        int32 // Negative if the partition has no leader.
	Replicas, ISR []int32
	Adding        []int32 // Replicas that a reassignment is adding.
	Offline       []int32 // Replicas that cannot serve. They do not count, even if the ISR lists them.
	MinISR        int     // min.insync.replicas as configured.
	// Exempt is the number of adding replicas that the leader exempts from MinISR; see minisr.Effective.
	Exempt int
	// Restoring is true if the restore of the topic is not complete.
	Restoring bool
	// Frozen is true if the topic rejects writes because of a mirror's switch-over.
	Frozen bool
}

// EffectiveMinISR returns the ISR size that acks=all requires. As in Apache Kafka, it is capped by
// the number of replicas, so a topic with one replica accepts writes with min.insync.replicas=2.
func (p *Partition) EffectiveMinISR() int {
	return minisr.Effective(p.MinISR, len(p.Replicas), p.Exempt)
}

// UnderReplicated reports whether a replica is outside the ISR. Replicas that a reassignment is
// adding are expected to be, and are ignored.
func (p *Partition) UnderReplicated() bool {
	return slices.ContainsFunc(p.Replicas, func(id int32) bool {
		return !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id)
	})
}

// PartitionSet counts partitions and names some of them.
type PartitionSet struct {
	Count int `json:"count"`
	// Examples holds up to ten names such as "orders-0", sorted with users' topics before internal ones.
	Examples []string `json:"examples,omitempty"`
}

// Add adds a partition that is not yet in the set.
func (s *PartitionSet) Add(topic string, index int32) {
	s.Count++
	// Keep the smallest names, so that the examples do not depend on the iteration order.
	if len(s.Examples) == maxExamples && topics.CompareUserFirst(topic, s.Examples[maxExamples-1]) >= 0 {
		return
	}
	name := fmt.Sprintf("%s-%d", topic, index)
	i, _ := slices.BinarySearchFunc(s.Examples, name, topics.CompareUserFirst)
	s.Examples = slices.Insert(s.Examples, i, name)
	s.Examples = s.Examples[:min(len(s.Examples), maxExamples)]
}

// Partitions summarizes the partitions of a cluster. The zero value is empty.
type Partitions struct {
	Total int `json:"total"`
	// MaxReplicas is the highest replica count of a partition, without the replicas that are being added.
	MaxReplicas int `json:"maxReplicas,omitempty"`
	// A partition is in at most one of Offline, UnderMinISR and UnderReplicated.
	Offline         PartitionSet `json:"offline"`
	UnderMinISR     PartitionSet `json:"underMinIsr"`
	UnderReplicated PartitionSet `json:"underReplicated"`
	Reassigning     int          `json:"reassigning"`
	// Restoring holds the partitions of topics whose restore is running or was interrupted.
	Restoring PartitionSet `json:"restoring,omitzero"`
	// Frozen holds the partitions of topics that reject writes because of a mirror's switch-over.
	Frozen PartitionSet `json:"frozen,omitzero"`
	// Dependents holds, by broker ID, the partitions that become unwritable if that broker stops.
	Dependents map[int32]*Dependents `json:"dependents,omitempty"`
}

// Dependents holds the partitions whose ISR would be too small without one broker.
type Dependents struct {
	Degraded PartitionSet `json:"degraded,omitzero"` // Other replicas are out of sync.
	// NonRedundant partitions have too few replicas to tolerate a failure even when all are in sync.
	NonRedundant PartitionSet `json:"nonRedundant,omitzero"`
}

// Add adds p to the summary. It does not retain p.
func (s *Partitions) Add(p *Partition) {
	if len(p.Offline) > 0 {
		online := *p
		online.ISR = slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool {
			return slices.Contains(p.Offline, id)
		})
		p = &online
	}
	s.Total++
	s.MaxReplicas = max(s.MaxReplicas, len(p.Replicas)-len(p.Adding))
	if len(p.Adding) > 0 {
		s.Reassigning++
	}
	if p.Restoring {
		s.Restoring.Add(p.Topic, p.Index)
	}
	if p.Frozen {
		s.Frozen.Add(p.Topic, p.Index)
	}
	minISR := p.EffectiveMinISR()
	switch {
	case p.Leader < 0:
		s.Offline.Add(p.Topic, p.Index)
		return
	case len(p.ISR) < minISR:
		s.UnderMinISR.Add(p.Topic, p.Index)
	case p.UnderReplicated():
		s.UnderReplicated.Add(p.Topic, p.Index)
	}
	if len(p.ISR) > minISR {
		return
	}
	if s.Dependents == nil {
		s.Dependents = map[int32]*Dependents{}
	}
	for _, id := range p.ISR {
		if s.Dependents[id] == nil {
			s.Dependents[id] = new(Dependents)
		}
		if len(p.ISR) < len(p.Replicas) {
			s.Dependents[id].Degraded.Add(p.Topic, p.Index)
		} else {
			s.Dependents[id].NonRedundant.Add(p.Topic, p.Index)
		}
	}
}

// Merge combines the Snapshots of several nodes, of which there must be at least one. It takes the
// most recent metadata and quorum state, and the local state of every node.
func Merge(views []*Snapshot) *Snapshot {
	newest, quorum := views[0], views[0].Quorum
	var nodes, controllers []Node
	for _, v := range views {
		nodes = append(nodes, v.Nodes...)
		controllers = append(controllers, v.Controllers...)
		if v.MetadataOffset > newest.MetadataOffset {
			newest = v
		}
		if v.Quorum.isNewerThan(&quorum) {
			quorum = v.Quorum
		}
	}
	merged := *newest
	merged.Quorum, merged.Nodes = quorum, nodes
	merged.Controllers = controllers
	return &merged
}

func (s *Snapshot) broker(id int32) *Broker {
	if i := slices.IndexFunc(s.Brokers, func(b Broker) bool { return b.ID == id }); i >= 0 {
		return &s.Brokers[i]
	}
	return nil
}

func (s *Snapshot) isFenced(id int32) bool {
	b := s.broker(id)
	return b != nil && b.Fenced
}

func (s *Snapshot) hasStalledDisk(id int32) bool {
	return slices.ContainsFunc(slices.Concat(s.Nodes, s.Controllers), func(n Node) bool {
		return n.ID == id && slices.ContainsFunc(n.Dirs, func(d Dir) bool { return d.Fault == DiskStalled })
	})
}
