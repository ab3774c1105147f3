package replication

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// Options holds the dependencies of a Manager.
type Options struct {
	Store  *logstore.Store
	NodeID int32
	Clock  clock.Clock
	Logger *slog.Logger
	Config func() *config.Values
	// ClockSkew returns the amount by which Clock, whose reading is now, is known to be ahead of the other
	// brokers' clocks. It may be nil.
	ClockSkew func(now time.Time) time.Duration
	// AssignDirs queues directory assignments for the controller. Each replaces any that is queued for its replica.
	// It must neither block nor call the Manager. It may be nil.
	AssignDirs func([]DirAssignment)
	// LostTopicLogs holds the logs whose topics had disappeared from this node's metadata log at startup. If
	// the quorum lacks such a topic too, its log is reported as a loss and not as a missed deletion.
	// Unlike ReplicaHistory, it remains evidence if the node then receives the leader's snapshot.
	LostTopicLogs map[logstore.TopicPartition]bool
	// ReplicaHistory shows which other logs are such a loss. It may be nil.
	ReplicaHistory *ReplicaHistory

	// Controller receives AlterPartition requests.
	Controller Controller
	// BrokerEpoch returns this broker's epoch, or -1 before registration.
	BrokerEpoch func() int64
	// MayBeFenced reports whether the broker's lease with the controller is invalid. If nil, the
	// lease is always valid.
	MayBeFenced func() bool
	// OnReport receives this broker's report for the controller, about once a second. It may be nil.
	OnReport func(metadata.ReplicaReport)
	// ControllerIgnoresLogs reports whether the active controller is known not to compare the replicas' logs, and
	// the metadata is current. If nil, that is never known.
	ControllerIgnoresLogs func() bool
	// Listener is the inter.broker.listener.name used to reach leaders.
	Listener string
	// Dial connects to a leader. If nil, plain TCP is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Manager owns this broker's partitions and keeps them consistent with the metadata image. It
// corresponds to Kafka's ReplicaManager.
type Manager struct {
	// defaultConfigs holds the cluster-default broker configs of the last image. Only applyConfigs uses it.
	defaultConfigs map[string]string

	o Options

	mu     sync.RWMutex // Guards topics. Never held across blocking calls.
	topics map[string]*hostedTopic

	started   bool // started is true after the first call of Apply, which alone accesses it.
	simulated bool // SimDriver replaces the background goroutines.
	// previousDirs holds the online directories of the previous registration. The first Apply sets it.
	previousDirs []metadata.UUID

	closing context.Context // Canceled by Close to stop background tasks.
	cancel  context.CancelFunc
	// backgroundMu prevents a background task from starting after Close has begun.
	backgroundMu sync.Mutex
	background   sync.WaitGroup

	// applyMu serializes Apply and Reconfigure, and guards lastImage.
	applyMu   sync.Mutex
	lastImage *metadata.Image
	// appliedRegistration is this broker's registration in the last image that Apply has finished, or nil.
	appliedRegistration atomic.Pointer[metadata.Broker]

	// needsTick is set while a replica needs CheckReplicas although all directories are healthy.
	needsTick        atomic.Bool
	postponedShrinks int // Consecutive ISR checks skipped; only maybeShrinkISRs accesses it.

	// hostsReplicatedLog is set once a local replica's partition has had other replicas.
	hostsReplicatedLog atomic.Bool

	unreachable atomic.Pointer[[]int32] // See UnreachableBrokers.

	deletions      pendingDeletions
	removedStats   Stats // Stats of removed topics; guarded by mu.
	mover          logDirMover
	fetchers       *fetcherManager
	alterPartition *alterPartitionManager
	throttles      *throttles
	startISR       sync.Once // See startISRTasks.
	startProgress  sync.Once // Starts the progress checks for the first partition that replicates or flushes.
}

// hostedTopic is a topic with at least one replica on this broker.
type hostedTopic struct {
	id     metadata.UUID
	config atomic.Pointer[topicConfig]
	// partitions is indexed by partition ID, with nil for partitions hosted elsewhere.
	// Copy-on-write.
	partitions   atomic.Pointer[[]*Partition]
	removedStats Stats // Stats of removed partitions; guarded by Manager.mu.
}

// logCreationDelay postpones the background creation of a new topic's logs, so that it does not
// compete for CPU and disk with the partitions that the client uses first.
const logCreationDelay = 100 * time.Millisecond

// NewManager returns a Manager with no partitions. Apply adds them.
func NewManager(o Options) *Manager {
	m := &Manager{o: o, topics: map[string]*hostedTopic{}, mover: logDirMover{moves: map[*Partition]*logDirMove{}}}
	m.closing, m.cancel = context.WithCancel(context.Background())
	m.throttles = newThrottles(&m.o)
	m.alterPartition = &alterPartitionManager{
		controller: o.Controller, nodeID: o.NodeID, brokerEpoch: o.BrokerEpoch, clock: o.Clock, logger: o.Logger,
		pending: map[*Partition]struct{}{}, wake: make(chan struct{}, 1),
	}
	m.fetchers = newFetcherManager(m.closing, m)
	o.Store.SetReplicaHooks(logstore.ReplicaHooks{
		OnCorruptionChange: m.onCorruptionChange,
		IsFullyReplicated:  m.isFullyReplicated,
		HostsReplicatedLog: m.hostsReplicatedLog.Load,
	})
	return m
}

// Partition returns the local replica, loading or creating its log on first use. It returns nil if
// this broker does not host the partition.
func (m *Manager) Partition(name string, partition int32) *Partition {
	p := m.findPartition(name, partition)
	if p != nil {
		m.openPartition(p)
	}
	return p
}

// Open blocks until a partition returned by Lookup is initialized or offline.
func (m *Manager) Open(p *Partition) {
	m.openPartition(p)
	m.startLeaderEpoch(p)
}

func (m *Manager) findPartition(name string, partition int32) *Partition {
	m.mu.RLock()
	t := m.topics[name]
	m.mu.RUnlock()
	if t == nil {
		return nil
	}
	partitions := *t.partitions.Load()
	if partition < 0 || int(partition) >= len(partitions) {
		return nil
	}
	return partitions[partition]
}

// Close stops background work; it does not close the store.
func (m *Manager) Close() {
	m.backgroundMu.Lock()
	m.cancel()
	m.backgroundMu.Unlock()
	m.background.Wait()
	m.fetchers.wg.Wait()
	m.fetchers.o.events.Flush()
}

// Apply implements metadata.Subscriber. It creates, reconfigures and deletes partitions and changes
// their roles; they can serve requests when it returns. After the first call it does no disk I/O:
// logs are opened on first use, or else in the background (new logs) or by OpenAll (existing logs).
// The first call also marks logs that are absent from the image as stray. The cost is proportional
// to the delta, except that a broker config change affects every topic.
func (m *Manager) Apply(image *metadata.Image, delta *metadata.Delta) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	m.lastImage = image
	first := !m.started
	if first {
		m.started = true
		m.closeReplicaHistory(image)
		m.recoverFutureLogs(image)
		m.markStrayLogs(image)
	}
	for _, t := range sortedByName(delta.DeletedTopics) {
		m.removeTopic(t)
	}
	values := m.o.Config()
	m.applyTopics(image, delta, values, first)
	m.fetchers.resize(uint32(config.Get(values, config.NumReplicaFetchers)), image)
	if !first && len(delta.Brokers) > 0 {
		m.applyBrokers(image, delta)
	}
	if !first { // On the first call, topics were just created with their current configs.
		m.applyConfigs(image, delta, values)
	}
	// Fetches wait for this, so that they never pair a new broker epoch with older partition state.
	m.appliedRegistration.Store(image.Broker(m.o.NodeID))
}

// Reconfigure applies a change of Options.Config that does not come from the metadata log. It must
// not be called before the first Apply.
func (m *Manager) Reconfigure() {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	values := m.o.Config()
	m.fetchers.resize(uint32(config.Get(values, config.NumReplicaFetchers)), m.lastImage)
	m.reconfigureTopics(m.lastImage, m.hostedTopics(), values)
}

// sortedByName returns the topics in a deterministic order.
func sortedByName(topics map[metadata.UUID]*metadata.Topic) []*metadata.Topic {
	return slices.SortedFunc(maps.Values(topics), func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
}

// markStrayLogs marks logs without a local replica as stray, such as those of a topic deleted while
// the broker was down. Unless the node has replayed the recreation of a topic, a topic ID mismatch
// is detected later, when the log is opened.
func (m *Manager) markStrayLogs(image *metadata.Image) {
	for _, tp := range m.o.Store.Partitions() {
		switch t := image.TopicByName(tp.Topic); {
		case t != nil && m.hasReplica(t, tp.Partition):
			if m.belongsToPredecessor(tp, t) {
				m.markLogStray(tp, m.o.Store.MarkStray)
			}
		case m.isReplicaLost(tp, t):
			m.markReplicaLost(tp)
		case t == nil || int(tp.Partition) >= len(t.Partitions):
			m.markLogStray(tp, m.o.Store.MarkStray)
		default:
			m.markLogStray(tp, m.o.Store.MarkReassigned)
		}
	}
	for _, tp := range m.o.Store.MissingLogs() {
		if !m.hasReplicaInImage(image, tp) {
			m.o.Store.ClearMissing(tp)
		}
	}
}

func (m *Manager) markLogStray(tp logstore.TopicPartition, mark func(logstore.TopicPartition) error) {
	m.o.Logger.Warn("marking log as stray: no matching replica is assigned to this broker",
		"topic", tp.Topic, "partition", tp.Partition)
	m.renameStrayLog(tp, mark)
}

// renameStrayLog is like markLogStray for a caller that has logged the reason.
func (m *Manager) renameStrayLog(tp logstore.TopicPartition, mark func(logstore.TopicPartition) error) {
	if err := mark(tp); err != nil {
		m.o.Logger.Error("failed to mark log as stray", "topic", tp.Topic, "partition", tp.Partition, "error", err)
	}
}

func (m *Manager) hasReplica(t *metadata.Topic, partition int32) bool {
	return partition >= 0 && int(partition) < len(t.Partitions) &&
		slices.Contains(t.Partitions[partition].Replicas, m.o.NodeID)
}

// removeTopic removes a deleted topic, but not a topic recreated with the same name.
func (m *Manager) removeTopic(deleted *metadata.Topic) {
	m.mu.Lock()
	t := m.topics[deleted.Name]
	if t == nil || t.id != deleted.ID {
		m.mu.Unlock()
		return
	}
	delete(m.topics, deleted.Name)
	sum := t.sumStats()
	m.removedStats.merge(&sum)
	m.mu.Unlock()
	m.removePartitions(*t.partitions.Load(), ErrUnknownPartition)
}

// replicaUpdate is a metadata change to one local replica.
type replicaUpdate struct {
	partition *Partition // partition is the existing replica, or nil if it must be created.
	// expectLog is true if the log should already exist: the replica was assigned at startup or its
	// log was lost.
	expectLog bool

	tp    logstore.TopicPartition
	state *metadata.Partition
	topic *hostedTopic
	slot  **Partition
	mode  topicMode
}

// applyTopics applies the changed topics in three steps. It plans and applies the update of each
// replica in a copy of its topic's partition list, publishes those lists, and then updates the
// fetchers. first is true in the first call of Apply, whose logs must already exist.
func (m *Manager) applyTopics(image *metadata.Image, delta *metadata.Delta, values *config.Values, first bool) {
	var updates []replicaUpdate
	changed := make(map[string]*hostedTopic, len(delta.Topics))
	lists := make(map[*hostedTopic][]*Partition, len(delta.Topics))
	for _, t := range sortedByName(delta.Topics) {
		hosted := m.getOrCreateTopic(image, t, values)
		if hosted == nil {
			continue
		}
		changed[t.Name] = hosted
		list := make([]*Partition, len(t.Partitions))
		copy(list, *hosted.partitions.Load())
		lists[hosted] = list
		planned := len(updates)
		for i := range t.Partitions {
			updates = m.planReplicaUpdate(updates, hosted, t, int32(i), &list[i])
		}
		mode := topicModeInImage(image, t.Name)
		for i := planned; i < len(updates); i++ {
			updates[i].mode = mode
		}
	}
	for i := range updates {
		updates[i].expectLog = first
	}
	c := leadershipChangeOptions{
		nodeID: m.o.NodeID,
		maxLag: config.Get(values, config.ReplicaLagTimeMaxMs),
		image:  image,
	}
	for i := range updates {
		c.mode = updates[i].mode
		m.applyReplicaUpdate(&updates[i], c)
	}
	m.mu.Lock()
	for t, list := range lists {
		t.setPartitions(list)
	}
	for name, t := range changed {
		m.topics[name] = t
	}
	m.mu.Unlock()
	m.updateFetchers(image, updates)
	if !first {
		m.scheduleLogCreation(m.createdPartitions(updates))
	}
}

// createdPartitions returns the new partitions and whether any is not assigned to one of this
// broker's directories. The controller may have assigned a directory of a previous incarnation.
func (m *Manager) createdPartitions(updates []replicaUpdate) (list []*Partition, unassigned bool) {
	dirs := m.o.Store.DirStatuses()
	for _, w := range updates {
		if w.partition == nil {
			list = append(list, *w.slot)
			assigned := logstore.UUID(w.state.ReplicaDirectory(m.o.NodeID))
			isAssigned := func(d logstore.DirStatus) bool { return d.ID == assigned }
			unassigned = unassigned || !slices.ContainsFunc(dirs, isAssigned)
		}
	}
	return list, unassigned
}

// getOrCreateTopic returns the entry for t, or nil if this broker has no replica of it. An entry
// with the same name and another topic ID is removed: its deletion was missed or is part of the
// same delta.
func (m *Manager) getOrCreateTopic(image *metadata.Image, t *metadata.Topic, values *config.Values) *hostedTopic {
	m.mu.RLock()
	hosted := m.topics[t.Name]
	m.mu.RUnlock()
	if hosted != nil && hosted.id == t.ID {
		return hosted
	}
	if hosted != nil {
		m.removeTopic(&metadata.Topic{ID: hosted.id, Name: t.Name})
	}
	isHosted := func(p metadata.Partition) bool { return slices.Contains(p.Replicas, m.o.NodeID) }
	if !slices.ContainsFunc(t.Partitions, isHosted) {
		return nil
	}
	hosted = &hostedTopic{id: t.ID}
	hosted.config.Store(topicConfigInImage(image, t.Name, values))
	hosted.partitions.Store(&[]*Partition{})
	return hosted
}

// planReplicaUpdate appends the update that one partition needs, if any, to updates.
func (m *Manager) planReplicaUpdate(
	updates []replicaUpdate, hosted *hostedTopic, t *metadata.Topic, id int32, slot **Partition,
) []replicaUpdate {
	state := &t.Partitions[id]
	existing := *slot
	if !m.hasReplica(t, id) {
		if existing != nil {
			// The partition was reassigned to other brokers.
			m.removePartitions([]*Partition{existing}, ErrNotLeader)
			*slot = nil
		}
		return updates
	}
	if existing != nil && !existing.NeedsLogOpen() {
		if r := existing.role.Load(); r.reflects(state) && r.recovery.IsSettled {
			existing.state.Store(state) // The previous one would keep all partitions of an old image in memory.
			return updates
		}
	}
	return append(updates, replicaUpdate{
		partition: existing, tp: logstore.TopicPartition{Topic: t.Name, Partition: id},
		state: state, topic: hosted, slot: slot,
	})
}

// applyConfigs applies topic and broker config changes to the affected topics.
func (m *Manager) applyConfigs(image *metadata.Image, delta *metadata.Delta, values *config.Values) {
	thisBroker := metadata.Resource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(m.o.NodeID))}
	_, brokerChanged := delta.Configs[thisBroker]
	_, defaultChanged := delta.Configs[metadata.Resource{Type: metadata.ResourceBroker}]
	if defaultChanged {
		previous := m.defaultConfigs
		m.defaultConfigs = image.Configs(metadata.Resource{Type: metadata.ResourceBroker})
		defaultChanged = !config.OnlySchemaIDsChanged(previous, m.defaultConfigs)
	}
	if brokerChanged || defaultChanged {
		m.reconfigureTopics(image, m.hostedTopics(), values)
		return
	}
	m.mu.RLock()
	affected := make(map[string]*hostedTopic)
	for r := range delta.Configs {
		if t := m.topics[r.Name]; r.Type == metadata.ResourceTopic && t != nil {
			affected[r.Name] = t
		}
	}
	m.mu.RUnlock()
	m.reconfigureTopics(image, affected, values)
}

// hostedTopics returns a copy of the topics map.
func (m *Manager) hostedTopics() map[string]*hostedTopic {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.topics)
}

func (m *Manager) reconfigureTopics(image *metadata.Image, affected map[string]*hostedTopic, values *config.Values) {
	flushChanged := false
	unsettled := map[metadata.UUID]*metadata.Topic{} // A config may end the wait of one of their replicas.
	for name, t := range affected {
		c := topicConfigInImage(image, name, values)
		if old := t.config.Swap(c); old.log.FlushMessages != c.log.FlushMessages {
			flushChanged = true
		}
		for _, p := range *t.partitions.Load() {
			if p == nil {
				continue
			}
			p.applyConfig()
			if !p.NeedsLogOpen() && !p.role.Load().recovery.IsSettled {
				unsettled[t.id] = image.TopicByID(t.id)
			}
		}
	}
	if len(unsettled) > 0 {
		m.applyTopics(image, &metadata.Delta{Topics: unsettled}, values, false /* first */)
	}
	// Topics that set flush.messages need progress checks, and have fetchers of their own.
	if flushChanged {
		m.startProgressChecks()
		m.fetchers.redistribute(image)
	}
}
