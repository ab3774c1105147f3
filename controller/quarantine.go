package controller

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore"
	"minikafka/protocol"
)

// A controller whose metadata files are damaged sets them aside and starts as if its metadata log
// were lost. It keeps its directory ID, so it does not vote until it has caught up (docs/design/quorum.md). It
// does so only if the other voters are known to have every committed record (docs/design/recovery.md).

const (
	// replacementWait limits how long a damaged controller waits for its peers, which may be
	// starting at the same time.
	replacementWait          = time.Minute
	replacementRetryInterval = 200 * time.Millisecond

	lostQuorumAdvice = "If the surviving voters elect no active controller, stop them and compare their logs, " +
		"including this one, with `minikafka storage recover-quorum` (see docs/operations/recovery.md)"
)

// InspectOrReplace is like Inspect, but quarantines metadata files that can be replaced:
//
//   - A damaged log, once the other controllers of the cluster can supply it again. On a controller
//     with peers, a missing segment also counts as damage.
//   - A log whose snapshot has no raft index, under the same condition.
//   - The only controller's damaged files, if they are redundant.
//
// Otherwise it changes nothing.
func InspectOrReplace(ctx context.Context, opts Options, clusterID string) (*Inspection, error) {
	inspection, err := inspectAndCheck(opts)
	if err == nil {
		if len(opts.peerAddresses(nil)) == 0 {
			return inspection, nil
		}
		err = inspection.checkHasSegment(opts)
	}

	// The peers' logs are compared with the readable part of the local one, so keep a partial
	// inspection.
	probe := opts
	probe.ClusterID = clusterID
	probe.Inspected = inspection
	if isDamaged(err) {
		if err := quarantineIfReplaceable(ctx, probe, err); err != nil {
			return nil, err
		}
		return Inspect(opts)
	}
	if err != nil {
		return nil, err
	}
	if !inspection.lacksRaftIndex(opts) {
		return inspection, nil
	}

	opts.Logger.Warn("latest metadata snapshot has no raft index; waiting for a controller that can replace the log",
		"snapshot", inspection.snapshot.id.name(), "timeout", replacementWait,
		"fix", "start the other voters; if all directories come from Apache Kafka, "+
			"use `minikafka migrate controller`")
	if !awaitReplacement(ctx, probe) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return inspection, nil // ensureRaftIndex decides whether the node can start.
	}
	if err := quarantineLog(opts, errors.New("the raft index of the latest snapshot is missing")); err != nil {
		return nil, err
	}
	return Inspect(opts)
}

// prepareOrReplace is like prepareController, but treats damage as InspectOrReplace does. Opening
// the log reads files that the inspection skips, such as the segments that the snapshot covers.
func prepareOrReplace(ctx context.Context, opts Options) (*Controller, *Inspection, error) {
	c, inspection, err := prepareController(ctx, opts)
	if !isDamaged(err) {
		return c, inspection, err
	}
	isReplaceable := inspection != nil && !inspection.isSoleVoter(opts)
	if !isReplaceable && len(opts.peerAddresses(nil)) > 0 {
		return c, inspection, err
	}

	if err := quarantineIfReplaceable(ctx, opts, err); err != nil {
		return nil, nil, err
	}
	opts.Inspected = nil
	return prepareController(ctx, opts)
}

// quarantineIfReplaceable quarantines a damaged log once another controller can replace it. If none
// can within replacementWait, it returns damage and changes nothing. Without peers, it calls
// quarantineRedundantFiles.
func quarantineIfReplaceable(ctx context.Context, opts Options, damage error) error {
	if len(opts.peerAddresses(nil)) == 0 {
		return quarantineRedundantFiles(opts, damage)
	}
	cause := damage
	if shrunk, ok := errors.AsType[shrunkLogError](damage); ok {
		cause = shrunk.error // The remedy discards metadata, so it applies only if the log cannot be replaced.
	}
	opts.Logger.Error("local metadata log is corrupt; waiting for another controller that can replace it",
		"error", cause)
	if awaitReplacement(ctx, opts) {
		return quarantineLog(opts, cause)
	}
	if err := ctx.Err(); err != nil {
		return errors.Join(damage, err)
	}
	return errors.Join(damage,
		errors.New("no active controller responded to replace it: start the other voters. "+lostQuorumAdvice))
}

// isDamaged reports whether err means that a file of the metadata log is corrupt or unreadable.
func isDamaged(err error) bool {
	_, failedRecovery := errors.AsType[*logstore.CorruptError](err)
	return failedRecovery || errors.Is(err, protocol.ErrCorrupt) || vfs.IsUnreadable(err)
}

// checkHasSegment returns protocol.ErrCorrupt if the log that continues the snapshot is missing. It
// may have held entries that this node has acknowledged.
func (in *Inspection) checkHasSegment(opts Options) error {
	if in.staleLog || in.snapshot.id.EndOffset == 0 {
		return nil
	}
	bases, err := segmentBaseOffsets(opts.FS, filepath.Join(opts.Dir, metadataLogName))
	if err == nil && len(bases) == 0 {
		err = fmt.Errorf("%w: no log segment follows snapshot %s", protocol.ErrCorrupt, in.snapshot.id.name())
	}
	return err
}

// lacksRaftIndex reports whether this node is one of several voters and cannot number its entries.
func (in *Inspection) lacksRaftIndex(opts Options) bool {
	members := voterSet(in.image.Voters)
	isOneOfSeveral := members.isMultiVoter() && members.byNodeID(opts.NodeID) != nil
	return isOneOfSeveral && !in.snapshot.hasRaftIndex && in.snapshot.id.EndOffset > 0
}

// awaitReplacement probes the other controllers until one can replace the local log, at least once
// and for up to replacementWait.
func awaitReplacement(ctx context.Context, opts Options) bool {
	var local peerHandshake
	if opts.Inspected != nil {
		local = opts.Inspected.logPosition()
	}
	return awaitPeers(ctx, opts, replacementWait, func(peers []peerHandshake) bool {
		return canReplaceLog(local, peers, opts.votesWithEmptyLog())
	})
}

// awaitPeers probes the other controllers until isSufficient accepts their responses, at least once
// and for up to timeout. It reports whether it did.
func awaitPeers(
	ctx context.Context, opts Options, timeout time.Duration, isSufficient func([]peerHandshake) bool,
) bool {
	deadline := time.Now().Add(timeout)
	for {
		if isSufficient(opts.probePeers(ctx, nil)) {
			return true
		}
		if !time.Now().Before(deadline) {
			return false
		}
		if !clock.Sleep(ctx, clock.Real(), replacementRetryInterval) {
			return false
		}
	}
}

// canReplaceLog reports whether the peers' handshakes show that the quorum has every committed
// record without this node. local describes the readable part of the local log.
//
// They do if a voter knows a leader. They also do if a peer is one of two voters and so in every
// majority. That peer needs this node's vote to become leader, so it counts only if
// votesWithEmptyLog is set, and only if there is no evidence that its voter set is not the
// committed one:
//   - A more recent log has other voters, so the peer has missed a change.
//   - The local log lists a voter that the peer does not. Its removal may be uncommitted, and the
//     damaged part of the local log may have held records that were committed with that voter.
func canReplaceLog(local peerHandshake, peers []peerHandshake, votesWithEmptyLog bool) bool {
	logs := append([]peerHandshake{local}, peers...)
	isInEveryMajority := func(peer peerHandshake) bool {
		missedChange := slices.ContainsFunc(logs, func(log peerHandshake) bool {
			hasSameVoters := len(log.Voters) == len(peer.Voters) && peer.Voters.containsAll(log.Voters)
			return log.Voters != nil && !hasSameVoters && log.compareLogs(peer) > 0
		})
		return len(peer.Voters) == 2 && !missedChange && peer.Voters.containsAll(local.Voters)
	}
	return slices.ContainsFunc(peers, func(peer peerHandshake) bool {
		if peer.EndOffset <= 0 || !peer.isVoter() {
			return false
		}
		if peer.HasLeader {
			return true
		}
		return votesWithEmptyLog && isInEveryMajority(peer)
	})
}

// quarantineLog renames the metadata partition's directory, which is never deleted automatically.
func quarantineLog(opts Options, cause error) error {
	dir := filepath.Join(opts.Dir, metadataLogName)
	quarantineDir := newQuarantinePath(opts)
	opts.Logger.Warn("local metadata log is corrupt; quarantining it and fetching it again",
		"quarantineDir", quarantineDir, "error", cause)
	return errors.Join(opts.FS.Rename(dir, quarantineDir), opts.FS.SyncDir(opts.Dir))
}

func newQuarantinePath(opts Options) string {
	return filepath.Join(opts.Dir, fmt.Sprintf("%s.%d.damaged", metadataLogName, opts.Clock.Now().UnixMilli()))
}

// quarantineRedundantFiles moves corrupt files of the only controller aside in two cases:
//
//   - The latest snapshot is corrupt, and the log has all of its records.
//   - The latest snapshot is intact, and the segments that it covers are corrupt.
//
// Otherwise it returns damage and changes nothing.
func quarantineRedundantFiles(opts Options, damage error) error {
	dir := filepath.Join(opts.Dir, metadataLogName)
	quarantineDir := newQuarantinePath(opts)
	ids, err := listSnapshots(opts.FS, dir)
	// Both cases need a snapshot that covers part of the log. The bootstrap snapshot (end offset 0)
	// covers none.
	if len(ids) == 0 || ids[len(ids)-1].EndOffset == 0 || vfs.IsUnreadable(damage) {
		return errors.Join(damage, err)
	}

	id := ids[len(ids)-1]
	var coveredBatches uint64
	scan := segmentScan{fsys: opts.FS, dir: dir, visit: func(b protocol.Batch) error {
		if b.LastOffset() < id.EndOffset {
			coveredBatches++
		}
		return nil
	}}
	start, scanErr := scan.run()
	// Voters that the config does not name may have joined, so a replay must not change the raft
	// indexes.
	indexFile, _ := readRaftIndex(opts.FS, dir, id)
	hasAllRecords := scanErr == nil && start == 0 && scan.end >= id.EndOffset
	canReplay := hasAllRecords && indexFile.Index == coveredBatches
	isCorruptBelowSnapshot := errors.Is(scanErr, protocol.ErrCorrupt) && scan.end < id.EndOffset

	latest, _ := readSnapshot(opts.FS, dir, id) // nil unless the snapshot is intact
	var paths []string
	switch {
	case latest == nil && canReplay:
		paths = []string{filepath.Join(dir, id.name()+checkpointSuffix)}
	case latest != nil && isCorruptBelowSnapshot:
		paths, err = scan.splitAt(id.EndOffset)
	}

	if len(paths) == 0 || err != nil {
		return errors.Join(damage, err)
	}

	opts.Logger.Warn("metadata files are corrupt; quarantining them and continuing, because other files have their "+
		"records. Check the disk", "files", paths, "quarantineDir", quarantineDir)
	err = errors.Join(opts.FS.MkdirAll(quarantineDir, 0o755), opts.FS.SyncDir(opts.Dir))
	for _, path := range paths {
		err = errors.Join(err, opts.FS.Rename(path, filepath.Join(quarantineDir, filepath.Base(path))))
	}
	return errors.Join(err, opts.FS.SyncDir(quarantineDir), opts.FS.SyncDir(dir))
}
