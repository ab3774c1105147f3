package controller

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// fetchAndInstallSnapshot replaces the local log with a snapshot when the leader no longer has the
// requested offset. If the download fails, the next Fetch response names a current snapshot. It
// returns the backoff before that fetch.
func (ob *Observer) fetchAndInstallSnapshot(
	ctx context.Context, wanted kmsg.FetchResponseTopicPartitionSnapshotID,
) (backoff time.Duration, _ error) {
	id := snapshotID{EndOffset: wanted.EndOffset, Epoch: wanted.Epoch}
	content, err := fetchSnapshot(ctx, &ob.client, ob.opts, ob.state.leaderEpoch, id)
	if err != nil {
		ob.opts.Logger.Warn("failed to fetch metadata snapshot", "snapshot", id.name(), "error", err)
		if errors.Is(err, protocol.ErrCorrupt) {
			return corruptSnapshotBackoff, nil
		}
		return ob.opts.retryBackoff(), nil
	}

	if err := logstore.WriteAtomic(ob.opts.FS, filepath.Join(ob.dir, id.name()+checkpointSuffix), content); err != nil {
		return 0, err
	}
	return ob.opts.retryBackoff(), errors.Join(ob.snapshots.waitForWrite(), ob.snapshots.install(ob.loader, id))
}

// corruptSnapshotBackoff is the retry delay after downloading a corrupt snapshot, which gives the
// leader time to write a new one.
const corruptSnapshotBackoff = 5 * time.Second

// install replaces the log and the image with a snapshot that is already on disk.
func (s *snapshotGenerator) install(loader *metadataLoader, id snapshotID) error {
	content, err := readSnapshot(s.opts.FS, s.dir, id)
	if err != nil {
		return err
	}

	image, _, err := metadata.Apply(metadata.Empty(s.opts.ClusterID), content.records,
		metadata.Position{Offset: id.EndOffset - 1, Epoch: id.Epoch, Timestamp: content.lastTimestamp})
	if err != nil {
		return fmt.Errorf("applying snapshot %s: %w", id.name(), err)
	}
	truncateLog := func() error { return s.log.TruncateFullyAndStartAt(id.EndOffset) }
	if err := loader.loadSnapshot(image.WithQuorum(content.controls), id, truncateLog); err != nil {
		return fmt.Errorf("resetting the metadata log to the snapshot's end offset: %w", err)
	}
	s.latest.Store(&id)
	return removeSnapshotsBelow(s.opts.FS, s.dir, id)
}

// fetchSnapshot downloads a snapshot from the leader of epoch and validates it, so that a corrupt
// snapshot never replaces intact local data.
func fetchSnapshot(
	ctx context.Context, client *protocol.Client, opts Options, epoch int32, id snapshotID,
) (content []byte, err error) {
	for {
		chunk, size, err := fetchSnapshotChunk(ctx, client, opts, epoch, id, int64(len(content)))
		if err != nil {
			return nil, err
		}
		content = append(content, chunk...)
		if int64(len(content)) < size {
			continue
		}

		complete, err := new(snapshot).decode("the snapshot at "+client.Address, content)
		isIncomplete := err == nil && !complete
		if isIncomplete || errors.Is(err, protocol.ErrCorrupt) {
			return nil, errors.Join(
				err, fmt.Errorf("%w: the active controller's snapshot is corrupt", protocol.ErrCorrupt),
			)
		}
		// Unsupported records cause a fatal error later, when the snapshot is loaded.
		return content, nil
	}
}

// fetchSnapshotChunk sends one FetchSnapshot request. It returns the non-empty chunk at position
// and the size of the entire snapshot in bytes.
func fetchSnapshotChunk(
	ctx context.Context, client *protocol.Client, opts Options, epoch int32, id snapshotID, position int64,
) (chunk []byte, size int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, opts.requestTimeout())
	defer cancel()

	req := kmsg.NewPtrFetchSnapshotRequest()
	req.Version = 1
	req.ClusterID = &opts.ClusterID
	req.ReplicaID = opts.NodeID
	req.MaxBytes = observerFetchMaxBytes
	p := kmsg.NewFetchSnapshotRequestTopicPartition()
	p.CurrentLeaderEpoch = epoch
	p.Position = position
	p.ReplicaDirectoryID = opts.DirectoryID
	p.SnapshotID.EndOffset = id.EndOffset
	p.SnapshotID.Epoch = id.Epoch
	req.Topics = []kmsg.FetchSnapshotRequestTopic{{
		Topic:      metadataTopicName,
		Partitions: []kmsg.FetchSnapshotRequestTopicPartition{p},
	}}

	rawResp, err := opts.sendRequest(ctx, client, req)
	if err != nil {
		return nil, 0, err
	}
	resp := rawResp.(*kmsg.FetchSnapshotResponse)
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, 0, fmt.Errorf("the controller rejected FetchSnapshot: %w", kerr.ErrorForCode(resp.ErrorCode))
	}
	partitionResp := &resp.Topics[0].Partitions[0]
	switch {
	case partitionResp.ErrorCode != 0:
		return nil, 0, kerr.ErrorForCode(partitionResp.ErrorCode)
	case partitionResp.Position != position || len(partitionResp.Bytes) == 0:
		return nil, 0, fmt.Errorf("requested snapshot position %d, got %d bytes at position %d",
			position, len(partitionResp.Bytes), partitionResp.Position)
	}
	return partitionResp.Bytes, partitionResp.Size, nil
}
