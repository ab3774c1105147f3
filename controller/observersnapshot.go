package controller

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
)

// install fetches a snapshot and goes on behind it: the log's beginning is gone where the active controller is. When it
// cannot be fetched, the next Fetch names one that can. again is the pause until then.
func (ob *Observer) install(ctx context.Context, wanted kmsg.FetchResponseTopicPartitionSnapshotID) (again time.Duration, _ error) {
	id := snapshotID{EndOffset: wanted.EndOffset, Epoch: wanted.Epoch}
	content, err := fetchSnapshot(ctx, &ob.client, ob.o, ob.state.leaderEpoch, id)
	if err != nil {
		ob.o.Logger.Warn("cannot fetch a snapshot of the metadata", "snapshot", id.name(), "error", err)
		if errors.Is(err, protocol.ErrCorrupt) {
			return damagedPause, nil
		}
		return ob.o.retryBackoff(), nil
	}
	if err := logstore.WriteAtomic(ob.o.FS, filepath.Join(ob.dir, id.name()+checkpointSuffix), content); err != nil {
		return 0, err
	}
	return ob.o.retryBackoff(), errors.Join(ob.snapshots.end(), ob.snapshots.install(ob.applier, id))
}

// damagedPause is how long a node waits for the active controller to have another snapshot than one that is damaged.
const damagedPause = 5 * time.Second

// install puts a snapshot, which is on disk, in the place of the log and of the image.
func (s *snapshots) install(into *applier, id snapshotID) error {
	content, err := readSnapshot(s.o.FS, s.dir, id)
	if err != nil {
		return err
	}
	image, _, err := metadata.Apply(metadata.Empty(s.o.ClusterID), content.records,
		metadata.Position{Offset: id.EndOffset - 1, Epoch: id.Epoch, Timestamp: content.lastTime})
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", id.name(), err)
	}
	if err := into.jump(image.WithQuorum(content.controls), id, func() error { return s.log.TruncateFullyAndStartAt(id.EndOffset) }); err != nil {
		return fmt.Errorf("starting the copy of the metadata log at its snapshot: %w", err)
	}
	s.latest.Store(&id)
	return removeSnapshotsBelow(s.o.FS, s.dir, id)
}

// fetchSnapshot is the whole content of a snapshot of the active controller, which leads in an epoch. One that is damaged there must not take the
// place of what is whole here.
func fetchSnapshot(ctx context.Context, from *protocol.Client, o Options, epoch int32, id snapshotID) (content []byte, err error) {
	for {
		part, size, err := fetchPart(ctx, from, o, epoch, id, int64(len(content)))
		if err != nil {
			return nil, err
		}
		content = append(content, part...)
		if int64(len(content)) < size {
			continue
		}
		complete, err := new(snapshot).decode("the snapshot at "+from.Address, content)
		if errors.Is(err, protocol.ErrCorrupt) || err == nil && !complete {
			return nil, errors.Join(err, fmt.Errorf("%w: the active controller's snapshot is damaged", protocol.ErrCorrupt))
		}
		return content, nil // whoever reads it ends at what a newer server wrote
	}
}

func fetchPart(ctx context.Context, from *protocol.Client, o Options, epoch int32, id snapshotID, position int64) (part []byte, size int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.requestTimeout())
	defer cancel()
	req := kmsg.NewPtrFetchSnapshotRequest()
	req.Version, req.ClusterID, req.ReplicaID, req.MaxBytes = 1, &o.ClusterID, o.NodeID, observerMax
	p := kmsg.NewFetchSnapshotRequestTopicPartition()
	p.CurrentLeaderEpoch, p.Position, p.ReplicaDirectoryID = epoch, position, o.DirectoryID
	p.SnapshotID.EndOffset, p.SnapshotID.Epoch = id.EndOffset, id.Epoch
	req.Topics = []kmsg.FetchSnapshotRequestTopic{{Topic: metadataTopicName, Partitions: []kmsg.FetchSnapshotRequestTopicPartition{p}}}
	do := from.Do
	if o.ask != nil {
		do = func(_ context.Context, req kmsg.Request) (kmsg.Response, error) { return o.ask(from.Address, req) }
	}
	answered, err := do(ctx, req)
	if err != nil {
		return nil, 0, err
	}
	resp := answered.(*kmsg.FetchSnapshotResponse)
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, 0, fmt.Errorf("the controller refuses it: %w", kerr.ErrorForCode(resp.ErrorCode))
	}
	answer := &resp.Topics[0].Partitions[0]
	switch {
	case answer.ErrorCode != 0:
		return nil, 0, kerr.ErrorForCode(answer.ErrorCode)
	case answer.Position != position || len(answer.Bytes) == 0:
		return nil, 0, fmt.Errorf("asked for position %d, got %d bytes at %d", position, len(answer.Bytes), answer.Position)
	}
	return answer.Bytes, answer.Size, nil
}
