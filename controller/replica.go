package controller

import (
	"errors"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"minikafka/protocol"
)

// replica manages this node's copy of the metadata log: raft, log segments and snapshots. Its
// goroutine, the raft goroutine, blocks only on disk I/O.
type replica struct {
	o      Options
	dir    string // directory of the metadata partition
	disk   *progressFS
	log    metadataLog
	store  *raftStore
	quorum *quorum // nil until the voter set is known
	loader *metadataLoader

	proposals chan proposal // batches from the active controller; closed on shutdown
	// Holds a token when the next batch may be proposed; replaced in each active epoch.
	proposalPermit chan struct{}
	proposedEnd    int64 // end offset of the last proposal, whose commit releases the permit

	metrics       quorumMetrics
	proposedAt    time.Time // time of the last proposal
	countedOffset int64     // records below this offset are excluded from further metrics
	electionStart time.Time // zero unless this node is campaigning

	identities identityState

	snapshots *snapshotGenerator
	leader    atomic.Pointer[leaderAndEpoch]
	members   atomic.Pointer[voterSet] // voter set; nil if unknown or for a single controller
	// voters and learners with the addresses to dial; nil when members is nil.
	knownPeers atomic.Pointer[voterSet]

	*raftMember // nil for a single controller
}

// proposal is a record batch that the active controller submits to raft.
type proposal struct {
	epoch int32 // leader epoch in which the batch was generated
	batch []byte
}

// run processes proposals, raft events and snapshots until the proposal channel is closed. Any
// error, such as a failed fsync, is fatal because the on-disk state is then unknown.
func (r *replica) run() error {
	defer r.snapshots.startTimer()()
	defer r.startTicker()()
	for {
		var err error
		select {
		case p, ok := <-r.proposals:
			if !ok {
				return r.snapshots.waitForWrite()
			}
			err = r.propose(p)
		case event := <-r.eventQueue():
			err = event()
		case done := <-r.snapshots.written:
			err = r.snapshots.onWritten(done)
		case <-r.snapshots.timer.C():
			r.snapshots.onTimer()
		}
		if err != nil {
			_ = r.snapshots.waitForWrite() // Report the original error instead.
			return err
		}
		r.snapshots.maybeSnapshotBySize()
	}
}

// propose submits a batch to raft. It drops a proposal from an earlier epoch, whose waiters fail
// when the next leader's records are applied.
func (r *replica) propose(p proposal) error {
	if r.raftMember != nil && (r.activeEpoch == nil || r.activeEpoch.epoch != p.epoch) {
		return nil
	}
	if err := r.quorum.propose(p.batch); errors.Is(err, raft.ErrProposalDropped) && r.raftMember != nil {
		return r.transferLeadership() // Later events depend on the dropped batch, so resign.
	} else if err != nil {
		return err
	}
	r.proposedEnd, r.proposedAt = protocol.Batch(p.batch).NextOffset(), r.o.Clock.Now()
	return r.processReady()
}

// releaseProposalPermit allows the active controller to propose its next batch.
func (r *replica) releaseProposalPermit() {
	select {
	case r.proposalPermit <- struct{}{}:
	default:
	}
}

// onCommit implements quorumListener by advancing the loader's high watermark.
func (r *replica) onCommit(end int64, bytes int) {
	r.recordCommitMetrics(end)
	r.snapshots.bytesSinceSnapshot += int64(bytes)
	r.loader.committed.advance(end)
	if end == r.proposedEnd {
		r.releaseProposalPermit()
	}
}

// send implements quorumListener.
func (r *replica) send(messages []*raftpb.Message) {
	if r.raftMember == nil {
		return
	}
	for _, m := range messages {
		if m.GetType() == raftpb.MsgSnap {
			r.snapshotRecipients = append(r.snapshotRecipients, m.GetTo())
		}
	}
	r.peers.send(messages)
}
