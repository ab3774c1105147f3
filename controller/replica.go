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
	opts   Options
	dir    string // directory of the metadata partition
	disk   *syncTrackingFS
	log    metadataLog
	store  *raftStore
	quorum *quorum // nil until the voter set is known
	loader *metadataLoader

	proposals chan proposal // batches from the active controller; closed on shutdown
	// proposalPermit is a semaphore that holds a token when the active controller may propose its
	// next batch. It is replaced whenever this node becomes the leader.
	proposalPermit chan struct{}
	// proposedEnd is the end offset of the last proposed batch. The next batch may be proposed once
	// this offset is committed.
	proposedEnd int64

	metrics    quorumMetrics
	proposedAt time.Time // time of the last proposal
	// countedOffset is the offset from which committed records are added to the metrics.
	countedOffset int64
	// electionStart is the time at which this node began to campaign, or zero outside an election.
	electionStart time.Time

	identities identityState
	voter      voterState
	// caughtUp is true once a multi-voter controller's log has reached a leader's commit index.
	caughtUp atomic.Bool

	snapshots *snapshotGenerator
	leader    atomic.Pointer[leaderAndEpoch]
	// members holds the voter set. It holds nil for a single controller or if the set is not yet
	// known.
	members atomic.Pointer[voterSet]
	// knownPeers holds the voters and learners with the addresses to dial. It holds nil whenever
	// members does.
	knownPeers atomic.Pointer[voterSet]

	*raftMember // raftMember is nil for a single controller.
}

// proposal is a record batch that the active controller submits to raft.
type proposal struct {
	epoch int32 // leader epoch in which the batch was generated
	batch []byte
}

// run processes proposals, raft events and snapshots until the proposal channel is closed. Any
// error, such as a failed fsync, is fatal because the on-disk state is then unknown.
func (r *replica) run() error {
	stopSnapshotTimer := r.snapshots.startTimer()
	defer stopSnapshotTimer()
	stopTicker := r.startTicker()
	defer stopTicker()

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
			// Ignore a snapshot write error, so that the error that stopped the loop is returned.
			_ = r.snapshots.waitForWrite()
			return err
		}
		r.snapshots.maybeSnapshotBySize()
	}
}

// propose submits a batch to raft. It drops a proposal from an earlier epoch, whose waiters fail
// when the next leader's records are applied.
func (r *replica) propose(p proposal) error {
	isMultiVoter := r.raftMember != nil
	isActiveEpoch := isMultiVoter && r.activeEpoch != nil && r.activeEpoch.epoch == p.epoch
	if isMultiVoter && !isActiveEpoch {
		return nil
	}

	err := r.quorum.propose(p.batch)
	if isMultiVoter && errors.Is(err, raft.ErrProposalDropped) {
		return r.transferLeadership() // Later events depend on the dropped batch, so resign.
	}
	if err != nil {
		return err
	}
	r.proposedEnd = protocol.Batch(p.batch).NextOffset()
	r.proposedAt = r.opts.Clock.Now()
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
