package replication

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// fetcherManager runs up to num.replica.fetchers fetchers per leader and assigns follower
// partitions to them. It corresponds to Kafka's ReplicaFetcherManager.
type fetcherManager struct {
	o         fetcherOptions
	listener  string // Value of inter.broker.listener.name.
	simulated bool   // SimDriver runs the fetchers instead of goroutines.
	// leaderRepairs has the partitions for which repairFromFollowers is running as its keys.
	leaderRepairs sync.Map

	mu          sync.Mutex
	perLeader   uint32 // Value of num.replica.fetchers.
	running     map[fetcherID]*runningFetcher
	assignments map[*Partition]fetchAssignment
	// noEndpoint holds the leaders that do not advertise the inter-broker listener.
	noEndpoint map[int32]*failureState
	contacts   map[int32]*peerContact
	// dirSlots numbers the log directories from 1. It is nil until Manager.maybeSplitFetchersByDir.
	dirSlots map[logstore.UUID]int32
	wg       sync.WaitGroup
	ctx      context.Context //nolint:containedctx // canceled when the Manager closes
}

// fetcherID identifies one of the fetchers for a leader.
type fetcherID struct {
	leader, index int32
	// flushes is true for the fetchers of topics that set flush.messages. They wait for flushes between
	// fetches, which must not delay the other topics.
	flushes bool
}

func (id fetcherID) compare(other fetcherID) int {
	switch {
	case id.flushes == other.flushes:
		return cmp.Or(cmp.Compare(id.leader, other.leader), cmp.Compare(id.index, other.index))
	case id.flushes:
		return 1
	}
	return -1
}

// fetchAssignment is the fetcher and leader epoch of a follower partition.
type fetchAssignment struct {
	fetcherID
	leaderEpoch int32
}

type runningFetcher struct {
	*fetcher
	cancel context.CancelFunc
}

func newFetcherManager(ctx context.Context, m *Manager) *fetcherManager {
	o := &m.o
	logger := o.Logger.With(loggers.Key, loggers.ReplicaFetcher)
	return &fetcherManager{
		o: fetcherOptions{
			clock:       o.Clock,
			logger:      logger,
			events:      loggers.NewLimiter(logger, o.Clock),
			nodeID:      o.NodeID,
			config:      newFetchConfig(o.Config()),
			dial:        o.Dial,
			brokerEpoch: m.fetchBrokerEpoch,
			openLogs:    m.openFollowerLogs,
		},
		listener:    o.Listener,
		perLeader:   uint32(config.Get(o.Config(), config.NumReplicaFetchers)),
		ctx:         ctx,
		running:     map[fetcherID]*runningFetcher{},
		assignments: map[*Partition]fetchAssignment{},
		noEndpoint:  map[int32]*failureState{},
		contacts:    map[int32]*peerContact{},
	}
}

// fetchBrokerEpoch returns the broker epoch for fetches. It is -1 while the partitions have the state of a previous
// registration, in whose leader epochs a leader may still rely on this broker's logs.
func (m *Manager) fetchBrokerEpoch() int64 {
	epoch := m.o.BrokerEpoch()
	if applied := m.appliedRegistration.Load(); applied != nil && applied.Epoch < epoch {
		return -1
	}
	return epoch
}

// addPartition starts fetching p from leader in leaderEpoch.
func (s *fetcherManager) addPartition(p *Partition, leader *metadata.Broker, leaderEpoch int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addLocked(p, leader, leaderEpoch)
}

func (s *fetcherManager) addLocked(p *Partition, leader *metadata.Broker, leaderEpoch int32) {
	id := s.fetcherFor(p, leader.ID)
	if old, ok := s.assignments[p]; ok && old.fetcherID != id {
		s.removeLocked(p, old.fetcherID)
	}
	s.assignments[p] = fetchAssignment{id, leaderEpoch}
	f := s.running[id]
	if f == nil {
		f = s.startFetcher(id, leader)
	}
	if f != nil {
		f.addPartition(p, leaderEpoch)
	}
}

func (s *fetcherManager) fetcherFor(p *Partition, leader int32) fetcherID {
	return fetcherID{leader: leader, index: s.indexFor(p), flushes: p.flushesByCount()}
}

// indexFor returns the index of p's fetcher. Once the fetchers are split, each log directory has its
// own range of indexes, and the first range is left to the logs that are not open yet.
func (s *fetcherManager) indexFor(p *Partition) int32 {
	if s.dirSlots == nil || p.NeedsLogOpen() || p.log == nil {
		return s.fetcherIndex(p)
	}
	return s.dirSlots[p.log.DirID()]*int32(s.perLeader) + s.fetcherIndex(p)
}

// fetcherIndex spreads partitions over a leader's fetchers. It hashes the partition ID, because the
// IDs of one leader's partitions often differ by a multiple of the broker count.
func (s *fetcherManager) fetcherIndex(p *Partition) int32 {
	if s.perLeader <= 1 {
		return 0
	}
	return int32(crc32.ChecksumIEEE(strconv.AppendInt([]byte(p.tp.Topic), int64(p.tp.Partition), 10)) % s.perLeader)
}

// removePartition stops fetching p, which is now led locally, leaderless or deleted.
func (s *fetcherManager) removePartition(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.assignments[p]; ok {
		s.removeLocked(p, old.fetcherID)
	}
}

// removeLocked removes p from its fetcher and stops the fetcher if it is empty. The caller holds
// mu.
func (s *fetcherManager) removeLocked(p *Partition, id fetcherID) {
	delete(s.assignments, p)
	if f := s.running[id]; f != nil && !f.removePartition(p) {
		f.cancel()
		delete(s.running, id)
	}
}

// refreshPartition makes p's fetcher check again whether it may fetch p. An idle partition would
// otherwise stay in the fetch session, and the leader would add it to the ISR again.
func (s *fetcherManager) refreshPartition(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, ok := s.assignments[p]
	f := s.running[a.fetcherID]
	if !ok || f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if entry := f.partitions[partitionKey{p.topicID, p.tp.Partition}]; entry != nil {
		f.markDirty(entry)
		f.interruptFetch()
	}
}

// leaderAddress returns the host:port of leader's inter-broker listener, or "" if it has none.
func (s *fetcherManager) leaderAddress(leader *metadata.Broker) string {
	e, ok := leader.Endpoint(s.listener)
	if !ok {
		return ""
	}
	return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
}

// startFetcher starts a fetcher for leader. It returns nil after Close, or if the leader has no
// endpoint for the inter-broker listener. The caller holds mu.
func (s *fetcherManager) startFetcher(id fetcherID, leader *metadata.Broker) *runningFetcher {
	address := s.leaderAddress(leader)
	if address == "" && s.noEndpoint[leader.ID] == nil {
		err := fmt.Errorf("broker %d does not advertise listener %s", leader.ID, s.listener)
		s.noEndpoint[leader.ID] = &failureState{reason: FetchNoEndpoint, err: err, since: s.o.clock.Now()}
		s.o.logger.Warn("failed to replicate from leader; "+FetchNoEndpoint.Advice(),
			"leader", leader.ID, "reason", string(FetchNoEndpoint), "error", err)
	}
	if address == "" || s.ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(s.ctx)
	f := &runningFetcher{newFetcher(&s.o, id, address), cancel}
	f.contact = s.contactLocked(leader.ID)
	s.running[id] = f
	if !s.simulated {
		s.wg.Go(func() { f.run(ctx) })
	}
	return f
}

// updateLeaderAddress replaces the fetchers of a leader that registered with a new address.
func (s *fetcherManager) updateLeaderAddress(leader *metadata.Broker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	address := s.leaderAddress(leader)
	changed := address != "" && s.noEndpoint[leader.ID] != nil
	for id, f := range s.running {
		if id.leader == leader.ID && f.address != address {
			changed = true
		}
	}
	if !changed {
		return
	}
	delete(s.noEndpoint, leader.ID)
	moved := maps.Clone(s.assignments)
	maps.DeleteFunc(moved, func(_ *Partition, a fetchAssignment) bool { return a.leader != leader.ID })
	for p, a := range moved { // Removing a fetcher's last partition stops it.
		s.removeLocked(p, a.fetcherID)
	}
	for p, a := range moved {
		s.addLocked(p, leader, a.leaderEpoch)
	}
}

// resize redistributes the partitions after a change of num.replica.fetchers.
func (s *fetcherManager) resize(perLeader uint32, image *metadata.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if perLeader == s.perLeader {
		return
	}
	s.perLeader = perLeader
	s.redistributeLocked(image)
}

// redistribute moves each partition to the fetcher that it now belongs to.
func (s *fetcherManager) redistribute(image *metadata.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.redistributeLocked(image)
}

// redistributeLocked moves each partition to the fetcher that it now belongs to. The caller holds mu.
func (s *fetcherManager) redistributeLocked(image *metadata.Image) {
	for p, a := range maps.Clone(s.assignments) {
		if leader := image.Broker(a.leader); leader != nil && s.fetcherFor(p, a.leader) != a.fetcherID {
			s.addLocked(p, leader, a.leaderEpoch)
		}
	}
}

// failures returns the reportable failures of all follower partitions.
func (s *fetcherManager) failures(now time.Time) (list []FetchFailure) {
	s.mu.Lock()
	fetchers := slices.Collect(maps.Values(s.running))
	if len(s.noEndpoint) > 0 {
		for p, a := range s.assignments {
			if failure := s.noEndpoint[a.leader]; failure != nil {
				list = append(list, failure.describe(p, a.leader))
			}
		}
	}
	s.mu.Unlock()
	for _, f := range fetchers {
		failures, _ := f.failures(now)
		list = append(list, failures...)
	}
	return list
}
