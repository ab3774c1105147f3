package nodehealth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/replication"
)

// This file collects the node's health.Snapshot. Nothing runs until a client, a probe or a metrics
// scrape requests it, and nothing waits for a disk.

const (
	// quorumProbeTimeout is how long the active controller may take to describe the quorum.
	quorumProbeTimeout = 3 * time.Second
	// voterProbeDelay is how long the active controller may take before each voter is contacted.
	voterProbeDelay = time.Second
	// catchUpTimeout is how long the node may take to apply the metadata that was committed when the
	// controller responded.
	catchUpTimeout = time.Second
	// maxProbeAge is the age up to which a previous probe can stand in for one that is still running.
	// It covers one scrape interval of Prometheus's default configuration.
	maxProbeAge = 75 * time.Second
)

// quorumProbe is one DescribeQuorum request. Its results are valid once done is closed.
type quorumProbe struct {
	done     chan struct{}
	finished time.Time
	quorum   health.Quorum
	stale    string // Why the node's metadata is not current, or empty.
}

// TrackFencing is a metadata.Subscriber that records when each broker was fenced.
func (m *Monitor) TrackFencing(image *metadata.Image, delta *metadata.Delta) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fencedAt == nil {
		m.fencedAt = map[int32]time.Time{}
		m.unfenced = map[int32]bool{}
	}
	for id := range delta.Brokers {
		b := image.Broker(id)
		switch {
		case b == nil:
			delete(m.fencedAt, id)
			delete(m.unfenced, id)
		case !b.Fenced:
			delete(m.fencedAt, id)
			m.unfenced[id] = true
		case m.unfenced[id]:
			m.fencedAt[id] = time.UnixMilli(image.Timestamp)
			delete(m.unfenced, id)
		}
	}
}

// probeQuorum describes the quorum. Concurrent callers share one request. If ctx is done first, it
// relies on the node's own contact with the quorum, and then on the previous result if that is
// recent. Otherwise the quorum is unknown.
func (m *Monitor) probeQuorum(ctx context.Context) *quorumProbe {
	m.mu.Lock()
	if m.running == nil {
		m.running = &quorumProbe{done: make(chan struct{})}
		go m.runQuorumProbe(context.WithoutCancel(ctx), m.running)
	}
	probe := m.running
	last := m.last
	m.mu.Unlock()
	select {
	case <-probe.done:
		return probe
	case <-ctx.Done():
	}
	if m.node.Quorum.IsLeaderless() {
		return &quorumProbe{quorum: health.Quorum{
			Known:  true,
			Leader: -1,
			Error:  "this node knows no active controller",
		}}
	}
	if last != nil && time.Since(last.finished) < maxProbeAge {
		return last
	}
	return &quorumProbe{quorum: health.Quorum{Leader: -1, Error: "the active controller has not responded yet"}}
}

func (m *Monitor) runQuorumProbe(ctx context.Context, p *quorumProbe) {
	ctx, cancel := context.WithTimeout(ctx, quorumProbeTimeout)
	defer cancel()
	unresponsive := make(chan []int32, 1)
	voterProbe := time.AfterFunc(voterProbeDelay, func() { unresponsive <- m.node.Quorum.UnresponsiveVoters(ctx) })
	p.quorum = health.NewQuorum(m.node.Quorum.Request(ctx, health.NewDescribeQuorumRequest()))
	if started := !voterProbe.Stop(); p.quorum.Known && p.quorum.Leader < 0 {
		if !started { // A former leader rejects the request immediately.
			unresponsive <- m.node.Quorum.UnresponsiveVoters(ctx)
		}
		p.quorum.Unresponsive = <-unresponsive
	}
	if !p.quorum.HasLeader() {
		p.stale = "it cannot reach the active controller"
	}
	for deadline := time.Now().Add(catchUpTimeout); p.stale == ""; time.Sleep(5 * time.Millisecond) {
		lag := p.quorum.HighWatermark - 1 - m.node.Quorum.Image().Offset
		if lag <= 0 {
			break
		}
		if time.Now().After(deadline) {
			p.stale = fmt.Sprintf("it is %d records behind the active controller", lag)
		}
	}
	p.finished = time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = nil
	m.last = p
	close(p.done)
}

// Snapshot returns the cluster as this node sees it, with this node's local state. It is
// valid from PhaseLoadingPartitions on.
func (m *Monitor) Snapshot(ctx context.Context) *health.Snapshot {
	probe := m.probeQuorum(ctx)
	image := m.node.Quorum.Image()
	s := &health.Snapshot{
		Time:            time.Now(),
		MetadataOffset:  image.Offset,
		Quorum:          probe.quorum,
		SharedAddresses: m.sharedAddresses(image),
	}
	m.mu.Lock()
	fencedAt := maps.Clone(m.fencedAt)
	m.mu.Unlock()
	for r := range image.Brokers() {
		s.Brokers = append(s.Brokers, health.Broker{
			ID:           r.ID,
			Fenced:       r.Fenced,
			FencedAt:     fencedAt[r.ID],
			ShuttingDown: r.InControlledShutdown,
		})
	}
	slices.SortFunc(s.Brokers, func(a, b health.Broker) int { return cmp.Compare(a.ID, b.ID) })
	defaultMinISR := int(config.Get(m.opts.Config(), config.MinInsyncReplicas))
	clusterMinISR := configuredMinISR(image, metadata.Resource{Type: metadata.ResourceBroker}, defaultMinISR)
	for t := range image.Topics() {
		minISR := configuredMinISR(image, metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}, clusterMinISR)
		isRestoring := fsm.TopicRestore(image, t.Name) != nil
		isFrozen := fsm.IsTopicFrozen(image, t.Name)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			exempt := p.ExemptReplicas()
			if exempt > 0 {
				if leader := image.Broker(p.Leader); leader == nil || !leader.ExemptsAddingReplicas() {
					exempt = 0
				}
			}
			s.Partitions.Add(&health.Partition{
				Topic:     t.Name,
				Index:     int32(i),
				Leader:    p.Leader,
				Replicas:  p.Replicas,
				ISR:       p.ISR,
				Adding:    p.Adding,
				MinISR:    minISR,
				Exempt:    exempt,
				Offline:   image.ReplicasInOfflineDirs(p),
				Restoring: isRestoring,
				Frozen:    isFrozen,
			})
		}
	}
	node := m.localHealth(image)
	node.Stale = probe.stale
	s.Nodes = []health.Node{node}
	return s
}

// sharedAddresses returns the inter-broker addresses that several unfenced brokers advertise. Other
// listeners may share an address on purpose, such as localhost for tools on each broker's host.
func (m *Monitor) sharedAddresses(image *metadata.Image) []health.SharedAddress {
	if !config.IsBroker(m.opts.StaticConfig) {
		return nil // A dedicated controller's config need not name the inter-broker listener.
	}
	addresses := map[int32]string{}
	for r := range image.Brokers() {
		if e, ok := r.Endpoint(m.node.Listener); ok && !r.Fenced {
			addresses[r.ID] = net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		}
	}
	return health.FindSharedAddresses(addresses)
}

// LogSharedAddresses is a metadata.Subscriber that logs a broker that is unfenced with the address
// of another one.
func (m *Monitor) LogSharedAddresses(image *metadata.Image, delta *metadata.Delta) {
	if len(delta.Brokers) == 0 {
		return
	}
	for _, a := range m.sharedAddresses(image) {
		if slices.ContainsFunc(a.Brokers, func(id int32) bool { _, changed := delta.Brokers[id]; return changed }) {
			m.opts.Logger.Error("several brokers advertise the same address; give each its own in advertised.listeners",
				"brokers", a.Brokers, "listener", m.node.Listener, "address", a.Address)
		}
	}
}

// configuredMinISR returns the resource's dynamic min.insync.replicas, or fallback if it has none.
func configuredMinISR(image *metadata.Image, r metadata.Resource, fallback int) int {
	if value, ok := image.Configs(r)[config.MinInsyncReplicas.Name()]; ok {
		if n, err := strconv.Atoi(value); err == nil {
			return n
		}
	}
	return fallback
}

// localHealth returns the results of the registered checks, and the faults of this node's directories
// and replicas.
func (m *Monitor) localHealth(image *metadata.Image) health.Node {
	n := health.Node{ID: m.opts.NodeID, Version: m.opts.Version}
	for _, check := range m.currentChecks() {
		check(&n)
	}
	if producers := m.node.Store.ProducerMemory(); producers != nil {
		n.ProducerLimit = producers.Problem
	}
	n.UntrustedPeers = m.refreshTrust().failed
	m.addLosses(&n)
	m.addDirFaults(&n, image)
	if m.node.Partitions == nil { // A dedicated controller has no replicas.
		return n
	}
	// This is read first, so that a log that fails to open meanwhile is in at least one of the results.
	total, opened := m.node.Partitions.LoadProgress()
	n.LoadingLogs = total - opened
	for _, f := range m.node.Partitions.FetchFailures() {
		n.NotReplicating.Add(f.Topic, f.Partition)
		n.FetchError = fmt.Sprintf("fetching from broker %d fails: %v; %s", f.Leader, f.Err, f.Reason.Advice())
	}
	m.addInternalTopicFaults(&n, image)
	m.addProgress(&n)
	m.addStrayLogs(&n)
	anyDirFailed := slices.ContainsFunc(n.Dirs, func(d health.Dir) bool { return d.Fault == health.DiskFailed })
	for _, l := range m.node.Partitions.UnavailableLogs() {
		if anyDirFailed && !errors.Is(l.Err, logstore.ErrUnusableName) {
			continue // The failed directory explains the missing log.
		}
		n.UnavailableLogs.Add(l.Topic, l.Partition)
		n.LogError = cmp.Or(n.LogError, l.Err.Error())
		t := image.TopicByName(l.Topic)
		if t != nil && int(l.Partition) < len(t.Partitions) && t.Partitions[l.Partition].Leader == m.opts.NodeID {
			n.UnavailableLeaders++
		}
	}
	for _, p := range m.node.Partitions.IntegrityProblems() {
		if p.State == replication.ReplicaUncleanable {
			n.Uncleanable.Add(p.Topic, p.Partition)
		}
		if p.State == replication.ReplicaIncomplete {
			n.UnavailableLogs.Add(p.Topic, p.Partition)
			n.LogError = cmp.Or(n.LogError, p.Detail)
		}
		if p.State == replication.ReplicaCorrupt {
			n.Corrupt.Add(p.Topic, p.Partition)
			if p.LastCopy {
				n.CorruptLastCopies++
			}
			if p.LongerReplica != nil {
				n.LongerReplica = fmt.Sprintf("%s-%d on broker %d", p.Topic, p.Partition, *p.LongerReplica)
			}
		}
	}
	return n
}

// addInternalTopicFaults adds the replication factors that do not suit the number of brokers. It does not
// wait for a client to fail, because nearly every application needs the offsets topic.
func (m *Monitor) addInternalTopicFaults(n *health.Node, image *metadata.Image) {
	n.DefaultsToSingleReplica = m.opts.StaticConfig.DefaultsToSingleReplica()
	n.ReplicaShortages = findReplicaShortages(m.opts.Config(), image)
	// The controller also places replicas on fenced brokers, so all registered ones count.
	factor := int(config.Get(m.opts.Config(), config.OffsetsTopicReplicationFactor))
	if factor <= image.BrokerCount() || image.TopicByName(topics.ConsumerOffsets) != nil ||
		slices.ContainsFunc(n.UncreatedTopics, func(t health.TopicFailure) bool {
			return t.Topic == topics.ConsumerOffsets
		}) {
		return
	}
	n.UncreatedTopics = append(n.UncreatedTopics, health.TopicFailure{
		Topic: topics.ConsumerOffsets,
		Error: fmt.Sprintf("%s is %d, but the number of brokers is %d, so no consumer group can work",
			config.OffsetsTopicReplicationFactor.Name(), factor, image.BrokerCount()),
	})
}

// findReplicaShortages returns the coordinators' topics that have fewer replicas than configured although enough
// brokers are running. The schema registry checks its own topic, and the other internal topics have no such config.
func findReplicaShortages(v *config.Values, image *metadata.Image) (shortages []health.ReplicaShortage) {
	running := 0
	for b := range image.Brokers() {
		if !b.Fenced {
			running++
		}
	}
	check := func(topic, key string, factor int16) {
		t := image.TopicByName(topic)
		if t == nil || int(factor) > running {
			return
		}
		replicas := int(factor)
		for i := range t.Partitions {
			// A replica that is being added has no complete copy yet.
			replicas = min(replicas, len(t.Partitions[i].Replicas)-len(t.Partitions[i].Adding))
		}
		if replicas < int(factor) {
			shortages = append(shortages,
				health.ReplicaShortage{Topic: topic, Replicas: replicas, Config: key, Factor: int(factor)})
		}
	}
	offsets := config.OffsetsTopicReplicationFactor
	transactions := config.TransactionStateLogReplicationFactor
	check(topics.ConsumerOffsets, offsets.Name(), config.Get(v, offsets))
	check(topics.TransactionState, transactions.Name(), config.Get(v, transactions))
	check(topics.ShareGroupState, "share.coordinator.state.topic.replication.factor",
		v.ShareCoordinator().ReplicationFactor)
	return shortages
}

// addLosses adds the partitions that have loss reports.
func (m *Monitor) addLosses(n *health.Node) {
	isAdded := map[logstore.TopicPartition]bool{}
	for _, path := range m.node.Store.SetAsideFiles() {
		if tp, _ := logstore.ParseSetAsidePath(path); logstore.IsLossFile(path) && !isAdded[tp] {
			isAdded[tp] = true
			n.Losses.Add(tp.Topic, tp.Partition)
		}
	}
}

// addDirFaults adds the log directories that are slow, stalled, full or failed.
func (m *Monitor) addDirFaults(n *health.Node, image *metadata.Image) {
	dirs := m.node.Store.DirStatuses()
	for _, d := range dirs {
		if d.WritesSlow && d.State < logstore.DirStalled {
			n.SlowDirs = append(n.SlowDirs, d.Path)
		}
		if d.SyncsSlow && !d.WritesSlow && d.State < logstore.DirStalled {
			n.SlowSyncDirs = append(n.SlowSyncDirs, d.Path)
		}
		if d.State == logstore.DirOK && d.Overdue >= logstore.OverdueWarning {
			// Writes already block, although the replicas resign only at log.dir.failure.timeout.ms.
			d.State = logstore.DirStalled
			d.Since = time.Time{}
		}
		if d.State == logstore.DirOK {
			continue
		}
		fault := map[logstore.DirState]health.Code{
			logstore.DirFull:    health.DiskFull,
			logstore.DirStalled: health.DiskStalled,
		}[d.State]
		n.Dirs = append(n.Dirs, health.Dir{
			Path:    d.Path,
			Fault:   cmp.Or(fault, health.DiskFailed),
			Since:   d.Since,
			Leaders: m.countLeaders(image, dirs, d.ID),
		})
	}
}

// addProgress adds the faults that delay or block clients although the replicas are in sync.
func (m *Monitor) addProgress(n *health.Node) {
	n.UnreachableBrokers = m.node.Partitions.UnreachableBrokers()
	waiting, awaited := m.node.Partitions.AwaitingPeer()
	n.AwaitedBrokers = awaited
	for _, tp := range waiting {
		n.AwaitingPeer.Add(tp.Topic, tp.Partition)
	}
	for _, tp := range m.node.Partitions.SlowCommits() {
		n.SlowCommits.Add(tp.Topic, tp.Partition)
	}
	if m.opts.WasRecentlyPaused() {
		return // The coordinator has had no time to abort the transactions that expired during the pause.
	}
	for _, tp := range m.node.Partitions.HangingTransactions() {
		n.HangingTransactions.Add(tp.Topic, tp.Partition)
	}
}

func (m *Monitor) addStrayLogs(n *health.Node) {
	for _, t := range m.node.Store.StrayTotals() {
		if t.Logs > 0 {
			n.LostTopicLogs += t.ReplicaLost
			logs := health.StrayLogs{Path: t.Path, Count: t.Logs, Bytes: t.Bytes, VolumeBytes: t.VolumeBytes}
			n.StrayLogs = append(n.StrayLogs, logs)
		}
	}
}

// blockedLogOutputWarning is the duration from which a blocked write to the log output is a fault.
const blockedLogOutputWarning = 10 * time.Second

// LogOutputCheck returns the check for a blocked log output. For status, see broker.Options.
func LogOutputCheck(status func() (dropped int64, blocked time.Duration)) Check {
	return func(n *health.Node) {
		if _, blocked := status(); blocked >= blockedLogOutputWarning {
			n.LogOutputBlockedSince = time.Now().Add(-blocked)
		}
	}
}

// countLeaders returns the number of partitions in dir that this node leads. A replica that is not
// assigned to any of dirs, such as a resigned one, may be in dir and is counted.
func (m *Monitor) countLeaders(image *metadata.Image, dirs []logstore.DirStatus, dir logstore.UUID) (n int) {
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader != m.opts.NodeID {
				continue
			}
			assigned := logstore.UUID(p.ReplicaDirectory(m.opts.NodeID))
			if assigned == dir ||
				!slices.ContainsFunc(dirs, func(d logstore.DirStatus) bool { return d.ID == assigned }) {
				n++
			}
		}
	}
	return n
}

// Report returns the health of the cluster as this node sees it. The status is unknown
// unless the node is running.
func (m *Monitor) Report(ctx context.Context) *health.Report {
	if m.opts.Progress.Phase() != PhaseRunning {
		return &health.Report{Status: health.Unknown}
	}
	return health.Evaluate(m.Snapshot(ctx))
}
