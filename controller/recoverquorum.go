package controller

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// RecoveryPlan describes the effects of making one controller the only voter.
type RecoveryPlan struct {
	Dir       string // metadata log directory of the survivor
	ClusterID string
	NodeID    int32
	// EndOffset, Epoch and LastChange locate the end of the survivor's log. Changes that the quorum
	// committed later are lost.
	EndOffset  int64
	Epoch      int32
	LastChange time.Time
	Topics     int
	// RemovedVoters lists the node IDs of the other voters.
	RemovedVoters []int32
	// Unreplicated lists the partitions whose replicas are all on removed voters, and OutOfSync
	// those whose other replicas are in neither the ISR nor the ELR. Both are sorted.
	Unreplicated, OutOfSync []string
	// Damage describes each defect of the survivor's metadata files that the recovery accepts, as a
	// sentence.
	Damage []string
	// Needed is false if the survivor already is a functioning sole voter.
	Needed bool
}

// RecoverQuorum plans the recovery of a quorum that has permanently lost its majority, from the
// stopped controller whose metadata log is in one of dirs. It changes nothing unless apply is set;
// it then makes that controller the only voter. It returns an error if the controller is running,
// or if another controller responds that has a leader or a more recent log.
func RecoverQuorum(ctx context.Context, opts Options, dirs []string, apply bool) (*RecoveryPlan, error) {
	i := slices.IndexFunc(dirs, func(dir string) bool {
		_, err := opts.FS.Stat(filepath.Join(dir, metadataLogName))
		return err == nil
	})
	if i < 0 {
		return nil, fmt.Errorf("no metadata log (%s) in %v: run this command on a controller that still has its disk",
			metadataLogName, dirs)
	}

	opts.Dir = dirs[i]
	lock, err := lockPredecessorDir(opts.FS, opts.Dir) // It fails if this controller is running.
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // The lock file is never written.

	clusterID, nodeID, directory, err := logstore.ReadDirIdentity(opts.FS, opts.Dir)
	if err != nil {
		return nil, fmt.Errorf("reading the identity of %s: %w", opts.Dir, err)
	}
	if nodeID != opts.NodeID {
		return nil, fmt.Errorf("%s belongs to node %d, but node.id is %d", opts.Dir, nodeID, opts.NodeID)
	}

	opts.ClusterID = clusterID
	opts.DirectoryID = metadata.UUID(directory)
	if len(opts.Endpoints) == 0 {
		opts.Endpoints, err = configuredEndpoints(opts.Config)
		if err != nil {
			return nil, err
		}
	}
	return recoverLockedDir(ctx, opts, apply)
}

// recoverLockedDir implements RecoverQuorum for the locked directory opts.Dir, whose identity is in
// opts. It replays the log and builds the plan. If a recovery is needed, the peers do not object
// and apply is set, it appends the records that fence the other voters' brokers and make this node
// the only voter.
func recoverLockedDir(ctx context.Context, opts Options, apply bool) (*RecoveryPlan, error) {
	dir := filepath.Join(opts.Dir, metadataLogName)
	opts.recoversQuorum = true
	inspection, replay, err := replayLog(opts, dir)
	if err != nil {
		return nil, fmt.Errorf("reading the metadata log: %w", err)
	}
	damage, err := inspection.acceptDamage(opts, dir)
	if err != nil {
		return nil, fmt.Errorf("reading the metadata log: %w", err)
	}

	image := replay.Image()
	voters := voterSet(inspection.image.Voters)
	if len(image.Features()) == 0 {
		return nil, fmt.Errorf("%s holds no cluster metadata: run this command on a controller that still has its disk",
			dir)
	}
	var state voterState
	if err := state.load(opts.FS, dir); err != nil {
		return nil, err
	}

	isIntactSoleVoter := inspection.isSoleVoter(opts) && len(damage) == 0
	needsNewVoterSet := voters != nil && !isIntactSoleVoter
	plan := &RecoveryPlan{
		Dir:           opts.Dir,
		ClusterID:     opts.ClusterID,
		NodeID:        opts.NodeID,
		EndOffset:     image.Offset + 1,
		Epoch:         image.Epoch,
		LastChange:    time.UnixMilli(image.Timestamp),
		RemovedVoters: voters.without(opts.NodeID).nodeIDs(),
		Damage:        damage,
		Needed:        needsNewVoterSet || state.isRecovering(),
	}
	plan.classifyPartitions(image)
	if !plan.Needed {
		return plan, nil
	}

	if err := plan.checkPeers(opts.probePeers(ctx, voters)); err != nil {
		return plan, err
	}
	if !apply {
		return plan, nil
	}

	batches, err := fenceRemovedVoters(opts, replay, plan.RemovedVoters)
	if err != nil {
		return plan, fmt.Errorf("writing the new voter set: %w", err)
	}
	// Brokers follow the highest epoch, and the lost voters may have reached a later one. The gap
	// also shows a returning voter that a recovery removed it (wasForcedOut).
	epoch := max(inspection.state.leaderEpoch, plan.Epoch) + takeoverEpochGap
	if err := appendSoleVoterSet(opts, dir, inspection, epoch, batches...); err != nil {
		return plan, fmt.Errorf("writing the new voter set: %w", err)
	}
	return plan, state.store(voterNormal)
}

// acceptDamage returns the damage that prevents a normal start but not a recovery, for
// RecoveryPlan.Damage. If no segment is left, it marks the log as stale, so that it restarts at the
// end of the snapshot.
func (in *Inspection) acceptDamage(opts Options, dir string) (damage []string, err error) {
	if _, err := readQuorumState(opts.FS, dir); errors.Is(err, protocol.ErrCorrupt) {
		damage = append(damage, "The quorum-state file is corrupt. The recovery rewrites it.")
	}
	if in.lacksRaftIndex(opts) {
		// The survivor chooses a new raft index, so the entries of an intact log would not match
		// its own.
		damage = append(damage, fmt.Sprintf("The snapshot has no %s file. If you choose this controller, "+
			"move %s out of the log directory of every other controller before you start it.",
			raftIndexSuffix, metadataLogName))
	}
	err = in.checkHasSegment(opts)
	if errors.Is(err, protocol.ErrCorrupt) {
		in.staleLog = true
		return append(damage, fmt.Sprintf("No log segment follows the snapshot, so the metadata from offset %d on "+
			"is lost unless another controller or a backup has it.", in.snapshot.id.EndOffset)), nil
	}
	return damage, err
}

// replayLog applies the entire log in dir, including any uncommitted batch.
func replayLog(opts Options, dir string) (*Inspection, *metadata.Replayer, error) {
	inspection, err := inspectLogDir(opts, dir)
	if err != nil {
		return nil, nil, err
	}
	loader := newMetadataLoader(nil, inspection.image, inspection.snapshot.id.EndOffset)
	if len(inspection.entries) > 0 {
		_, _, _, err = scanLog(opts.FS, dir, loader.nextOffset, loader.applyBatch)
	}
	return inspection, loader.replay, err
}

func (p *RecoveryPlan) classifyPartitions(image *metadata.Image) {
	remains := func(id int32) bool { return !slices.Contains(p.RemovedVoters, id) }
	for t := range image.Topics() {
		p.Topics++
		for i := range t.Partitions {
			switch state := &t.Partitions[i]; {
			case !slices.ContainsFunc(state.Replicas, remains):
				p.Unreplicated = append(p.Unreplicated, fmt.Sprintf("%s-%d", t.Name, i))
			case !slices.ContainsFunc(state.ISR, remains) && !slices.ContainsFunc(state.ELR, remains):
				p.OutOfSync = append(p.OutOfSync, fmt.Sprintf("%s-%d", t.Name, i))
			}
		}
	}
	slices.Sort(p.Unreplicated)
	slices.Sort(p.OutOfSync)
}

// checkPeers returns an error if recovery would create a second quorum or lose metadata needlessly.
func (p *RecoveryPlan) checkPeers(peers []peerHandshake) error {
	for _, other := range peers {
		switch {
		case other.HasLeader:
			return fmt.Errorf("controller %d reports an active controller, so the quorum is not lost and a recovery would split the cluster: "+
				"start this node normally", other.Node.VoterID)
		case other.compareLogs(peerHandshake{LastEpoch: p.Epoch, EndOffset: p.EndOffset}) > 0:
			return fmt.Errorf(
				"controller %d has a more recent metadata log (epoch %d and end offset %d, compared with %d and %d): "+
					"stop it and run this command there", other.Node.VoterID, other.LastEpoch, other.EndOffset, p.Epoch,
				p.EndOffset)
		}
	}
	return nil
}

// fenceRemovedVoters returns the batches that fence the brokers of the removed voters. Otherwise
// the survivor's broker would leave each ISR first, when it restarts, and only lost replicas would
// remain eligible to lead. The batches also raise all leader epochs, so that none is reused that
// only the lost voters recorded (docs/design/quorum.md).
func fenceRemovedVoters(
	opts Options, replay *metadata.Replayer, removed []int32,
) (batches []protocol.Batch, err error) {
	var all []metadata.Record
	add := func(records []metadata.Record) error {
		all = append(all, records...)
		_, _, err := replay.ApplyBatch(records, metadata.Position{
			Offset: replay.Image().Offset + int64(len(records)),
			Epoch:  replay.Image().Epoch,
		})
		return err
	}

	// The records below would otherwise become part of the unfinished transaction.
	if replay.InTransaction() {
		if err := add([]metadata.Record{&metadata.AbortTransactionRecord{}}); err != nil {
			return nil, err
		}
	}
	for _, id := range removed {
		image := replay.Image()
		b := image.Broker(id)
		if b == nil || b.Fenced {
			continue
		}
		view := fsm.View{Image: image, Config: fsm.BrokerConfig(opts.Config, image, opts.NodeID)}
		if err := add(fsm.FenceBroker(view, b)); err != nil {
			return nil, err
		}
	}
	if err := add(raiseLeaderEpochs(replay.Image())); err != nil {
		return nil, err
	}

	for records := range slices.Chunk(all, maxRecordsPerBatch) {
		batch, err := encodeRecords(records, replay.Image().MetadataVersion(), opts.Clock.Now().UnixMilli())
		if err != nil {
			return nil, err
		}
		batches = append(batches, batch)
	}
	return batches, nil
}

// raiseLeaderEpochs returns the records that keep the partitions from reusing a leader epoch that
// the survivor has not received. Replicas could not detect that their records from such an epoch
// differ (docs/design/quorum.md).
func raiseLeaderEpochs(image *metadata.Image) (records []metadata.Record) {
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			records = append(records, p.RaiseLeaderEpoch(t.ID, int32(i), p.LeaderEpoch))
		}
	}
	return records
}
