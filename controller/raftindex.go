package controller

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"minikafka/logstore"
)

// A raft index counts record batches, but a snapshot written by a broker or by Apache Kafka does
// not record its index. A single voter may start from any index. Multiple voters must agree on the
// index, or they would match the wrong batches.

// ensureRaftIndex makes sure that the snapshot from which a controller starts has a valid raft
// index. If it has none, a single voter chooses one, one of several voters fails, and a non-voter
// discards its metadata.
func (in *Inspection) ensureRaftIndex(ctx context.Context, opts Options, dir string) error {
	members := voterSet(in.image.Voters)
	isMember := members == nil || members.byNodeID(opts.NodeID) != nil
	switch {
	case in.snapshot.hasRaftIndex || in.snapshot.id.EndOffset == 0:
		return nil
	case isMember && !members.isMultiVoter():
		// A single voter may choose any raft index. Persist it, because voters that join later must
		// use the same index.
		return raftIndexFile{Index: in.snapshot.index}.write(opts.FS, dir, in.snapshot.id)
	case members.byRaftID(raftID(opts.NodeID, opts.DirectoryID)) != nil:
		return fmt.Errorf("%s has a snapshot without a raft index, so controller %d cannot safely vote in quorum %v: "+
			"the %s file is lost, or a broker or Apache Kafka wrote the snapshot. "+
			"If the other voters run Mini Kafka, restart this node when they have an active controller, "+
			"or after `kafka-metadata-quorum remove-controller`. %s. "+
			"If all directories come from Apache Kafka, use `minikafka migrate controller`",
			dir, opts.NodeID, members.nodeIDs(), raftIndexSuffix, lostQuorumAdvice)
	}
	return in.discardMetadata(ctx, opts, dir)
}

// discardMetadata deletes the local metadata except for the voter set and the quorum state, so that
// the leader replicates it again. The latest snapshot is deleted last: after a crash the directory
// is still readable and the next startup repeats the operation.
func (in *Inspection) discardMetadata(ctx context.Context, opts Options, dir string) error {
	opts.Logger.Info("broker-only node became a controller; fetching the metadata log again")
	now := opts.Clock.Now().UnixMilli()
	bootstrap := snapshot{
		lastTimestamp:   now,
		controls:        in.image.QuorumRecords(),
		metadataVersion: in.image.MetadataVersion(),
	}
	content, err := bootstrap.encode(now)
	if err != nil {
		return err
	}

	if err := removeSnapshotsBelow(opts.FS, dir, in.snapshot.id); err != nil {
		return err
	}
	bootstrapPath := filepath.Join(dir, bootstrap.id.name()+checkpointSuffix)
	if err := logstore.WriteAtomic(opts.FS, bootstrapPath, content); err != nil {
		return err
	}

	log, err := openMetadataLog(ctx, opts, dir)
	if err != nil {
		return err
	}
	if err := errors.Join(log.TruncateFullyAndStartAt(0), log.Close()); err != nil {
		return err
	}
	latestPath := filepath.Join(dir, in.snapshot.id.name()+checkpointSuffix)
	if err := errors.Join(opts.FS.Remove(latestPath), opts.FS.SyncDir(dir)); err != nil {
		return err
	}

	next, err := inspectLogDir(opts, dir)
	if err != nil {
		return err
	}
	next.LogDirectories = in.LogDirectories
	next.credentials = in.credentials
	*in = *next
	return nil
}
