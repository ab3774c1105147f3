package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/health"
	"minikafka/logstore"
	"minikafka/metadata"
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

// healthState holds the health data that persists between requests.
type healthState struct {
	// caughtUp is set once every local replica has been in its ISR since the node started.
	caughtUp atomic.Bool

	mu            sync.Mutex
	fencedAt      map[int32]time.Time // Zero for an unfenced broker, or if the time is unknown.
	unfenced      map[int32]bool
	running, last *quorumProbe
}

// quorumProbe is one DescribeQuorum request. Its results are valid once done is closed.
type quorumProbe struct {
	done     chan struct{}
	finished time.Time
	quorum   health.Quorum
	stale    string // Why the node's metadata is not current, or empty.
}

// trackFencing is a metadata.Subscriber that records when each broker was fenced.
func (h *healthState) trackFencing(image *metadata.Image, delta *metadata.Delta) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fencedAt == nil {
		h.fencedAt, h.unfenced = map[int32]time.Time{}, map[int32]bool{}
	}
	for id := range delta.Brokers {
		b := image.Broker(id)
		switch {
		case b == nil:
			delete(h.fencedAt, id)
			delete(h.unfenced, id)
		case !b.Fenced:
			delete(h.fencedAt, id)
			h.unfenced[id] = true
		case h.unfenced[id]:
			h.fencedAt[id] = time.UnixMilli(image.Timestamp)
			delete(h.unfenced, id)
		}
	}
}

// probeQuorum describes the quorum. Concurrent callers share one request. If ctx is done first, it
// relies on the node's own contact with the quorum, and then on the previous result if that is
// recent. Otherwise the quorum is unknown.
func (b *Broker) probeQuorum(ctx context.Context) *quorumProbe {
	h := &b.health
	h.mu.Lock()
	if h.running == nil {
		h.running = &quorumProbe{done: make(chan struct{})}
		go b.runQuorumProbe(context.WithoutCancel(ctx), h.running)
	}
	probe, last := h.running, h.last
	h.mu.Unlock()
	select {
	case <-probe.done:
		return probe
	case <-ctx.Done():
	}
	if b.cluster.IsLeaderless() {
		return &quorumProbe{quorum: health.Quorum{Known: true, Leader: -1, Error: "this node knows no active controller"}}
	}
	if last != nil && time.Since(last.finished) < maxProbeAge {
		return last
	}
	return &quorumProbe{quorum: health.Quorum{Leader: -1, Error: "the active controller has not responded yet"}}
}

func (b *Broker) runQuorumProbe(ctx context.Context, p *quorumProbe) {
	ctx, cancel := context.WithTimeout(ctx, quorumProbeTimeout)
	defer cancel()
	unresponsive := make(chan []int32, 1)
	voterProbe := time.AfterFunc(voterProbeDelay, func() { unresponsive <- b.cluster.UnresponsiveVoters(ctx) })
	p.quorum = health.NewQuorum(b.cluster.Request(ctx, health.NewDescribeQuorumRequest()))
	if started := !voterProbe.Stop(); p.quorum.Known && p.quorum.Leader < 0 {
		if !started { // A former leader rejects the request immediately.
			unresponsive <- b.cluster.UnresponsiveVoters(ctx)
		}
		p.quorum.Unresponsive = <-unresponsive
	}
	if !p.quorum.HasLeader() {
		p.stale = "it cannot reach the active controller"
	}
	for deadline := time.Now().Add(catchUpTimeout); p.stale == ""; time.Sleep(5 * time.Millisecond) {
		lag := p.quorum.HighWatermark - 1 - b.cluster.Image().Offset
		if lag <= 0 {
			break
		}
		if time.Now().After(deadline) {
			p.stale = fmt.Sprintf("it is %d records behind the active controller", lag)
		}
	}
	p.finished = time.Now()
	b.health.mu.Lock()
	defer b.health.mu.Unlock()
	b.health.running, b.health.last = nil, p
	close(p.done)
}

// healthSnapshot returns the cluster as this node sees it, with this node's local state. It is
// valid from phaseLoadingPartitions on.
func (b *Broker) healthSnapshot(ctx context.Context) *health.Snapshot {
	probe := b.probeQuorum(ctx)
	image := b.cluster.Image()
	s := &health.Snapshot{Time: time.Now(), MetadataOffset: image.Offset, Quorum: probe.quorum, SharedAddresses: b.sharedAddresses(image)}
	b.health.mu.Lock()
	fencedAt := maps.Clone(b.health.fencedAt)
	b.health.mu.Unlock()
	for r := range image.Brokers() {
		s.Brokers = append(s.Brokers, health.Broker{ID: r.ID, Fenced: r.Fenced, FencedAt: fencedAt[r.ID], ShuttingDown: r.InControlledShutdown})
	}
	slices.SortFunc(s.Brokers, func(a, b health.Broker) int { return cmp.Compare(a.ID, b.ID) })
	defaultMinISR := int(config.Get(b.currentConfig.Load(), config.MinInsyncReplicas))
	clusterMinISR := configuredMinISR(image, metadata.Resource{Type: metadata.ResourceBroker}, defaultMinISR)
	for t := range image.Topics() {
		minISR := configuredMinISR(image, metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}, clusterMinISR)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			s.Partitions.Add(&health.Partition{
				Topic: t.Name, Index: int32(i), Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR, Adding: p.Adding, MinISR: minISR,
			})
		}
	}
	node := b.localHealth(image)
	node.Stale = probe.stale
	s.Nodes = []health.Node{node}
	return s
}

// sharedAddresses returns the inter-broker addresses that several unfenced brokers advertise. Other
// listeners may share an address on purpose, such as localhost for tools on each broker's host.
func (b *Broker) sharedAddresses(image *metadata.Image) []health.SharedAddress {
	if !config.IsBroker(b.opts.Config) {
		return nil // A dedicated controller's config need not name the inter-broker listener.
	}
	addresses := map[int32]string{}
	for r := range image.Brokers() {
		if e, ok := r.Endpoint(b.interBrokerListener); ok && !r.Fenced {
			addresses[r.ID] = net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		}
	}
	return health.FindSharedAddresses(addresses)
}

// logSharedAddresses is a metadata.Subscriber that logs a broker that is unfenced with the address
// of another one.
func (b *Broker) logSharedAddresses(image *metadata.Image, delta *metadata.Delta) {
	if len(delta.Brokers) == 0 {
		return
	}
	for _, a := range b.sharedAddresses(image) {
		if slices.ContainsFunc(a.Brokers, func(id int32) bool { _, changed := delta.Brokers[id]; return changed }) {
			b.opts.Logger.Error("several brokers advertise the same address; give each its own in advertised.listeners",
				"brokers", a.Brokers, "listener", b.interBrokerListener, "address", a.Address)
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

// localHealth returns the faults of this node's directories and replicas.
func (b *Broker) localHealth(image *metadata.Image) health.Node {
	n := health.Node{ID: b.nodeID, UnappliedConfigs: int(b.unappliedConfigs.Load())}
	n.FailingTasks = append(b.tasks.failures(), b.deadLetterFailures()...)
	if reload := b.reloader.currentStatus(); reload != nil {
		n.ReloadFailingSince = reload.FailingSince
	}
	dirs := b.store.DirStatuses()
	for _, d := range dirs {
		if d.State == logstore.DirOK && d.Overdue >= logstore.OverdueWarning {
			// Writes already block, although the replicas resign only at log.dir.failure.timeout.ms.
			d.State, d.Since = logstore.DirStalled, time.Time{}
		}
		if d.State == logstore.DirOK {
			continue
		}
		fault := map[logstore.DirState]health.Code{logstore.DirFull: health.DiskFull, logstore.DirStalled: health.DiskStalled}[d.State]
		n.Dirs = append(n.Dirs, health.Dir{Path: d.Path, Fault: cmp.Or(fault, health.DiskFailed), Since: d.Since, Leaders: b.countLeaders(image, dirs, d.ID)})
	}
	if b.partitions == nil { // A dedicated controller has no replicas.
		return n
	}
	for _, f := range b.partitions.FetchFailures() {
		n.NotReplicating.Add(f.Topic, f.Partition)
		n.FetchError = fmt.Sprintf("fetching from broker %d fails: %v; %s", f.Leader, f.Err, f.Reason.Advice())
	}
	for _, p := range b.partitions.IntegrityProblems() {
		if p.State == replication.ReplicaCorrupt {
			n.Corrupt.Add(p.Topic, p.Partition)
			if p.LastCopy {
				n.CorruptLastCopies++
			}
		}
	}
	return n
}

// countLeaders returns the number of partitions in dir that this node leads. A replica that is not
// assigned to any of dirs, such as a resigned one, may be in dir and is counted.
func (b *Broker) countLeaders(image *metadata.Image, dirs []logstore.DirStatus, dir logstore.UUID) (n int) {
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader != b.nodeID {
				continue
			}
			assigned := logstore.UUID(p.ReplicaDirectory(b.nodeID))
			if assigned == dir || !slices.ContainsFunc(dirs, func(d logstore.DirStatus) bool { return d.ID == assigned }) {
				n++
			}
		}
	}
	return n
}

// healthReport returns the health of the cluster as this node sees it. The status is unknown
// unless the node is running.
func (b *Broker) healthReport(ctx context.Context) *health.Report {
	if b.progress.currentPhase() != phaseRunning {
		return &health.Report{Status: health.Unknown}
	}
	return health.Evaluate(b.healthSnapshot(ctx))
}
