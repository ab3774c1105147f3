package replication

import (
	"context"
	"net"
	"strconv"
	"sync"

	"minikafka/metadata"
)

// fetcherManager runs one fetcher per leader and assigns follower partitions to them. It
// corresponds to Kafka's ReplicaFetcherManager.
type fetcherManager struct {
	o         fetcherOptions
	listener  string // Value of inter.broker.listener.name.
	simulated bool   // SimDriver runs the fetchers instead of goroutines.

	mu                sync.Mutex
	byLeader          map[int32]*runningFetcher
	leaderByPartition map[*Partition]int32 // Leader ID of each follower partition.
	wg                sync.WaitGroup
	ctx               context.Context //nolint:containedctx // canceled when the Manager closes
}

type runningFetcher struct {
	*fetcher
	cancel context.CancelFunc
}

// addPartition starts fetching p from leader in leaderEpoch.
func (s *fetcherManager) addPartition(p *Partition, leader *metadata.Broker, leaderEpoch int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.leaderByPartition[p]; ok && old != leader.ID {
		s.removeLocked(p, old)
	}
	f := s.byLeader[leader.ID]
	if f == nil {
		if f = s.startFetcher(leader); f == nil {
			return
		}
	}
	s.leaderByPartition[p] = leader.ID
	f.addPartition(p, leaderEpoch)
}

// removePartition stops fetching p, which is now led locally, leaderless or deleted.
func (s *fetcherManager) removePartition(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.leaderByPartition[p]; ok {
		s.removeLocked(p, old)
	}
}

// removeLocked removes p from its fetcher and stops the fetcher if it is empty. The caller holds
// mu.
func (s *fetcherManager) removeLocked(p *Partition, leader int32) {
	delete(s.leaderByPartition, p)
	if f := s.byLeader[leader]; f != nil && !f.removePartition(p) {
		f.cancel()
		delete(s.byLeader, leader)
	}
}

// startFetcher starts a fetcher for leader. It returns nil after Close, or if the leader has no
// endpoint for the inter-broker listener. The caller holds mu.
func (s *fetcherManager) startFetcher(leader *metadata.Broker) *runningFetcher {
	e, ok := leader.Endpoint(s.listener)
	if !ok || s.ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(s.ctx)
	f := &runningFetcher{newFetcher(&s.o, leader.ID, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))), cancel}
	s.byLeader[leader.ID] = f
	if !s.simulated {
		s.wg.Go(func() { f.run(ctx) })
	}
	return f
}

// updateLeaderAddress replaces the fetcher of a leader that registered with a new address.
func (s *fetcherManager) updateLeaderAddress(leader *metadata.Broker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.byLeader[leader.ID]
	e, ok := leader.Endpoint(s.listener)
	if f == nil || ok && f.address == net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) {
		return
	}
	f.cancel()
	delete(s.byLeader, leader.ID)
	if next := s.startFetcher(leader); next != nil {
		next.takeOverPartitions(f.fetcher)
	}
}
