package controller

import (
	"errors"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"minikafka/protocol"
)

// replica is this node's copy of the metadata log: raft, the log's files and its snapshots. Its goroutine waits for
// nothing but the disk.
type replica struct {
	o       Options
	dir     string // of the log
	disk    *progressFS
	log     metadataLog
	store   *raftStore
	quorum  *quorum // nil before the voters are known
	applier *applier

	batches  chan proposal // from the active part; closed when there will be none any more
	idle     chan struct{} // has a token while the next batch may be sent; each tenure has its own
	proposed int64         // end of the last batch that was taken: with its commit, the next one may come

	counts      counts
	proposedAt  time.Time // of that batch
	counted     int64     // end of the log when it was counted last
	standsSince time.Time // this node stands for election; zero: it does not

	identities identityState

	snapshots *snapshots
	leader    atomic.Pointer[leadership]
	members   atomic.Pointer[voters] // nil: not known yet, or this node alone
	contacts  atomic.Pointer[voters] // where the members are, and other controllers that may speak; nil: as members

	*member // nil: this node is the only voter
}

// proposal is a batch of an active controller.
type proposal struct {
	epoch int32 // of its leadership
	batch []byte
}

// run stores what the active part decides, and writes snapshots, until the active part has ended. An error, such as
// one of fsync, is final: what is on disk is not known any more.
func (r *replica) run() error {
	defer r.snapshots.begin()()
	defer r.startTicker()()
	for {
		var err error
		select {
		case p, more := <-r.batches:
			if !more {
				return r.snapshots.end()
			}
			err = r.agree(p)
		case event := <-r.others():
			err = event()
		case done := <-r.snapshots.written:
			err = r.snapshots.complete(done)
		case <-r.snapshots.timer.C():
			r.snapshots.takeByTime()
		}
		if err != nil {
			_ = r.snapshots.end() // the first error says more
			return err
		}
		r.snapshots.takeIfLarge()
	}
}

// agree has a batch stored by the quorum. One of a leadership that is over is dropped: whoever waits for it learns that from the log.
func (r *replica) agree(p proposal) error {
	if r.member != nil && (r.tenure == nil || r.tenure.epoch != p.epoch) {
		return nil
	}
	if err := r.quorum.propose(p.batch); errors.Is(err, raft.ErrProposalDropped) && r.member != nil {
		return r.handOver() // what comes next builds on this batch
	} else if err != nil {
		return err
	}
	r.proposed, r.proposedAt = protocol.Batch(p.batch).NextOffset(), r.o.Clock.Now()
	return r.advance()
}

// ready lets the next batch come.
func (r *replica) ready() {
	select {
	case r.idle <- struct{}{}:
	default:
	}
}

// committed implements quorumOwner: the applier goes on.
func (r *replica) committed(end int64, bytes int) {
	r.countCommitted(end)
	r.snapshots.bytesSince += int64(bytes)
	r.applier.committed.raise(end)
	if end == r.proposed {
		r.ready()
	}
}

// send implements quorumOwner.
func (r *replica) send(messages []*raftpb.Message) {
	if r.member == nil {
		return
	}
	for _, m := range messages {
		if m.GetType() == raftpb.MsgSnap {
			r.offers = append(r.offers, m.GetTo())
		}
	}
	r.peers.send(messages)
}
