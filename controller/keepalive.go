package controller

import (
	"io/fs"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
)

const (
	// slowSyncThreshold is the metadata fsync duration at which a warning is logged.
	slowSyncThreshold = time.Second
	// slowSyncWarningInterval is the minimum time between slow fsync warnings.
	slowSyncWarningInterval = 10 * time.Second
)

// syncTrackingFS records the completion time of each fsync, to distinguish a slow disk from a hung
// disk.
type syncTrackingFS struct {
	vfs.FS
	clock        clock.Clock
	lastProgress atomic.Pointer[time.Time] // time of the last completed fsync or raft tick
	lastWarning  atomic.Pointer[time.Time] // time of the last slow fsync warning
	logger       *slog.Logger
}

func (s *syncTrackingFS) recordProgress() { s.lastProgress.Store(new(s.clock.Now())) }

// recordSync records the completion of an fsync that began at start, and warns if it was slow.
func (s *syncTrackingFS) recordSync(start time.Time) {
	s.recordProgress()
	now := s.clock.Now()
	last := s.lastWarning.Load()
	warnedRecently := last != nil && now.Sub(*last) < slowSyncWarningInterval
	if now.Sub(start) >= slowSyncThreshold && !warnedRecently {
		s.lastWarning.Store(new(now))
		s.logger.Warn("slow metadata fsync; check the disk of the metadata log", "duration", now.Sub(start))
	}
}

// OpenFile implements vfs.FS.
func (s *syncTrackingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := s.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &syncTrackingFile{File: file, fs: s}, nil
}

// SyncDir implements vfs.FS.
func (s *syncTrackingFS) SyncDir(name string) error {
	defer s.recordSync(s.clock.Now())
	return s.FS.SyncDir(name)
}

// syncTrackingFile reports its completed fsyncs to a syncTrackingFS.
type syncTrackingFile struct {
	vfs.File
	fs *syncTrackingFS
}

// Sync implements vfs.File.
func (f *syncTrackingFile) Sync() error {
	defer f.fs.recordSync(f.fs.clock.Now())
	return f.File.Sync()
}

// stalled reports whether the raft goroutine has completed neither a tick nor an fsync within the
// fetch timeout. The other voters may then elect a new leader, so r.leader may be stale.
func (r *replica) stalled() bool {
	if members := r.members.Load(); members == nil || len(*members) < 2 {
		return false
	}
	last := r.disk.lastProgress.Load()
	return last != nil && r.disk.clock.Now().Sub(*last) > r.opts.fetchTimeout()
}

// hasMajorityContact reports whether a majority of the voters, counting this node, has accepted a
// request from this node within the fetch timeout. If not, the other voters may have elected a new
// leader; raft's CheckQuorum takes up to twice as long to detect that.
func (r *replica) hasMajorityContact() bool {
	members := r.members.Load()
	if members == nil || len(*members) < 2 {
		return true
	}
	contacted := 0
	since := time.Now().Add(-r.opts.fetchTimeout())
	for _, id := range members.raftIDs() {
		if id == r.peers.self || r.peers.ackedSince(id, since) {
			contacted++
		}
	}
	return contacted > len(*members)/2
}

// startTicker starts the raft clock of a multi-voter quorum. The returned function stops the clock
// and closes the peer connections.
//
// At most one tick is queued, so time spent in local disk I/O never counts as a peer's timeout.
// While the raft goroutine misses ticks, the clock's goroutine sends keepalives on its behalf.
func (r *replica) startTicker() (stop func()) {
	if r.raftMember == nil {
		return func() {}
	}

	r.disk.recordProgress()
	keepaliveTicks := int(min(r.opts.fetchTimeout(), r.opts.electionTimeout()) / 3 / tickInterval)
	quit := make(chan struct{})
	timer := r.opts.Clock.NewTimer(tickInterval)

	go func() {
		defer timer.Stop()
		missed := 0 // consecutive ticks that could not be queued
		for {
			select {
			case <-timer.C():
				timer.Reset(tickInterval)
			case <-quit:
				return
			}

			if r.queueTick() {
				missed = 0
				continue
			}
			if missed%keepaliveTicks == 0 {
				r.sendKeepalive()
			}
			missed++
		}
	}()
	return func() {
		close(quit)
		r.peers.close()
	}
}

// queueTick queues a raft tick. It returns false if the previous tick is still waiting or the queue
// is full.
func (r *replica) queueTick() bool {
	if wasQueued := r.tickQueued.Swap(true); wasQueued {
		return false
	}
	if !r.enqueue(r.tick) {
		r.tickQueued.Store(false)
		return false
	}
	return true
}

// sendKeepalive sends heartbeats (as leader) or a heartbeat response (as follower) on behalf of the
// raft goroutine while it waits for a slow disk. The messages carry no commit index and no
// ReadIndex context, so they acknowledge nothing that must be durable first.
func (r *replica) sendKeepalive() {
	status := r.keepaliveStatus.Load()
	if status == nil || status.Lead == raft.None || r.stalled() {
		return
	}
	kind := raftpb.MsgHeartbeatResp
	recipients := []uint64{status.Lead}
	if status.RaftState == raft.StateLeader {
		kind = raftpb.MsgHeartbeat
		recipients = r.members.Load().raftIDs()
	}
	for _, to := range recipients {
		r.peers.send([]*raftpb.Message{{
			Type: kind.Enum(),
			From: new(status.ID),
			To:   new(to),
			Term: new(status.GetTerm()),
		}})
	}
}
