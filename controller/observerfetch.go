package controller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// metadataFetchServer serves the metadata log to brokers through Fetch and FetchSnapshot, as Apache
// Kafka's controllers do (KIP-595, KIP-630). It never serves uncommitted records.
type metadataFetchServer struct {
	config    *config.Values
	clusterID string
	nodeID    int32
	leader    *atomic.Pointer[leaderAndEpoch]
	// members holds the voter set. It holds nil for a single controller or if the set is not yet
	// known.
	members   *atomic.Pointer[voterSet]
	stalled   func() bool // reports whether the raft goroutine is stalled
	fs        vfs.FS
	dir       string // directory of the metadata partition
	log       metadataLog
	clock     clock.Clock
	committed *watermark
	image     func() *metadata.Image
	snapshot  *atomic.Pointer[snapshotID] // latest snapshot
	endpoints []metadata.Endpoint         // this controller's listeners
	directory metadata.UUID               // directory ID of the metadata log directory
	replicas  replicaTracker
}

// Fetch handles a broker's Fetch request for the metadata log, waiting up to MaxWaitMillis for new
// records. It validates the request in the same order as Kafka.
//
// ctx must be canceled when the connection closes. A new controller uses it to detect a broker's
// exit before the first heartbeat, which may take seconds to arrive.
func (c *Controller) Fetch(ctx context.Context, req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse {
	if b := c.Image().Broker(req.ReplicaState.ID); b != nil {
		c.watchBrokerConn(ctx, b.ID, b.Epoch, false)
	} else {
		c.detectForeignBroker(req)
	}
	return c.fetchServer.fetch(ctx, req, listener)
}

// fetch validates the request as a whole, and wraps the result of fetchPartition in a response that also
// names the leader and its endpoint for listener.
func (f *metadataFetchServer) fetch(ctx context.Context, req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse {
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	if req.ClusterID != nil && *req.ClusterID != f.clusterID {
		resp.ErrorCode = kerr.InconsistentClusterID.Code
		return resp
	}
	if len(req.Topics) != 1 || req.Topics[0].TopicID != metadataTopicID || len(req.Topics[0].Partitions) != 1 {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}

	leader := f.advertisedLeader()
	if e := f.endpoint(leader.id, listener); e != nil {
		resp.Brokers = []kmsg.FetchResponseBroker{{NodeID: leader.id, Host: e.Host, Port: int32(e.Port)}}
	}

	p := &req.Topics[0].Partitions[0]
	partitionResp := kmsg.NewFetchResponseTopicPartition()
	partitionResp.HighWatermark = -1
	partitionResp.LastStableOffset = -1
	partitionResp.RecordBatches = []byte{}
	partitionResp.LogStartOffset = f.log.LogStartOffset()
	partitionResp.CurrentLeader.LeaderID = leader.id
	partitionResp.CurrentLeader.LeaderEpoch = leader.epoch
	if code := f.fetchPartition(ctx, leader, req, p, &partitionResp); code != nil {
		partitionResp.ErrorCode = code.Code
	}
	resp.Topics = []kmsg.FetchResponseTopic{{
		TopicID:    metadataTopicID,
		Partitions: []kmsg.FetchResponseTopicPartition{partitionResp},
	}}
	return resp
}

// advertisedLeader returns the leader to report to brokers. It reports no leader if the leader is
// not yet in the local voter set, because Apache Kafka brokers exit when a leader has no endpoint.
// A stalled controller also reports no leader, so that brokers try another controller.
func (f *metadataFetchServer) advertisedLeader() leaderAndEpoch {
	leader := *f.leader.Load()
	members := f.members.Load()
	isInVoterSet := members != nil && members.byNodeID(leader.id) != nil
	hasEndpoint := leader.id == f.nodeID || isInVoterSet
	if f.stalled() || !hasEndpoint {
		leader.id = -1
	}
	return leader
}

// endpoint returns a controller's endpoint for the named listener, or nil if it is unknown.
func (f *metadataFetchServer) endpoint(id int32, listener string) *metadata.Endpoint {
	endpoints := f.endpoints
	if id != f.nodeID {
		endpoints = nil
		if v := f.voters().byNodeID(id); v != nil {
			endpoints = voterEndpoints(v)
		}
	}
	for i, e := range endpoints {
		if e.Name == listener {
			return &endpoints[i]
		}
	}
	return nil
}

// validateLeaderEpoch returns the error for a leader-only request, or nil if this node is the
// leader of epoch.
func (f *metadataFetchServer) validateLeaderEpoch(leader leaderAndEpoch, epoch int32) *kerr.Error {
	switch {
	case epoch < leader.epoch:
		return kerr.FencedLeaderEpoch
	case epoch > leader.epoch:
		return kerr.UnknownLeaderEpoch
	case leader.id != f.nodeID:
		return kerr.NotLeaderForPartition
	}
	return nil
}

// fetchPartition fills in partitionResp or returns its error. A valid request to the leader receives the
// first of these that applies:
//
//   - Nothing, while the leader's high watermark is not established.
//   - The ID of a snapshot, if there is one and the broker's log is empty or ends below the log start.
//   - The diverging epoch, if the broker must truncate its log.
//   - The committed batches from the fetch offset on, after a wait if the broker is up to date.
func (f *metadataFetchServer) fetchPartition(
	ctx context.Context,
	leader leaderAndEpoch,
	req *kmsg.FetchRequest,
	p *kmsg.FetchRequestTopicPartition,
	partitionResp *kmsg.FetchResponseTopicPartition,
) *kerr.Error {
	hasValidEpoch := p.LastFetchedEpoch >= 0 && p.LastFetchedEpoch <= p.CurrentLeaderEpoch
	if req.MaxWaitMillis < 0 || p.FetchOffset < 0 || !hasValidEpoch {
		return kerr.InvalidRequest
	}
	if code := f.validateLeaderEpoch(leader, p.CurrentLeaderEpoch); code != nil {
		return code
	}
	// Return an empty response until this leader has committed an entry in its epoch, because the
	// previous leader may have reported a higher high watermark.
	if !leader.established {
		clock.Sleep(ctx, f.clock, newLeaderFetchDelay)
		return nil
	}
	if f.image().Broker(req.ReplicaState.ID) != nil {
		f.replicas.recordFetch(req.ReplicaState.ID, p.ReplicaDirectoryID, p.FetchOffset, f.clock.Now())
	}

	latest := f.snapshot.Load()
	hasSnapshot := latest != nil && latest.EndOffset > 0
	needsSnapshot := p.FetchOffset == 0 || p.FetchOffset < partitionResp.LogStartOffset
	if hasSnapshot && needsSnapshot {
		partitionResp.SnapshotID.EndOffset = latest.EndOffset
		partitionResp.SnapshotID.Epoch = latest.Epoch
		partitionResp.HighWatermark, _ = f.committed.get()
		return nil
	}
	if p.FetchOffset > 0 && f.checkDivergence(p, partitionResp) {
		return nil
	}

	end := f.awaitHighWatermark(ctx, time.Duration(req.MaxWaitMillis)*time.Millisecond, p)
	partitionResp.HighWatermark = end
	maxBytes := int(min(max(req.MaxBytes, 1), maxBatchBytes))
	batches, err := f.readBatches(p.FetchOffset, end, maxBytes)
	if err != nil {
		return kerr.UnknownServerError
	}
	partitionResp.RecordBatches = batches
	return nil
}

// newLeaderFetchDelay delays the empty fetch responses of a leader that has not yet established its
// high watermark.
const newLeaderFetchDelay = 10 * time.Millisecond

// checkDivergence reports whether the broker must truncate its log, and sets the diverging epoch in
// the response if so.
func (f *metadataFetchServer) checkDivergence(
	p *kmsg.FetchRequestTopicPartition, partitionResp *kmsg.FetchResponseTopicPartition,
) bool {
	epoch, end := f.log.EndOffsetForEpoch(p.LastFetchedEpoch)
	isPrefix := epoch == p.LastFetchedEpoch && end >= p.FetchOffset
	if isPrefix || p.FetchOffset == f.log.LogStartOffset() {
		return false
	}
	partitionResp.DivergingEpoch.Epoch = epoch
	partitionResp.DivergingEpoch.EndOffset = end
	partitionResp.HighWatermark, _ = f.committed.get()
	return true
}

// awaitHighWatermark returns the high watermark. If the broker is up to date, it first waits until
// the high watermark advances or maxWait elapses.
func (f *metadataFetchServer) awaitHighWatermark(
	ctx context.Context, maxWait time.Duration, p *kmsg.FetchRequestTopicPartition,
) int64 {
	end, advanced := f.committed.get()
	if end > p.FetchOffset || end > p.HighWatermark || maxWait == 0 {
		return end
	}
	timer := f.clock.NewTimer(maxWait)
	defer timer.Stop()
	select {
	case <-advanced:
	case <-timer.C():
	case <-ctx.Done():
	}
	end, _ = f.committed.get()
	return end
}

// readBatches returns complete batches in [from, end), up to maxBytes. The first batch is returned
// even if it is larger.
func (f *metadataFetchServer) readBatches(from, end int64, maxBytes int) ([]byte, error) {
	out := []byte{}
	if from >= end {
		return out, nil
	}
	err := f.log.Batches(from, end, func(b protocol.Batch) error {
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			return errSizeLimitReached
		}
		out = append(out, b...)
		return nil
	})
	if err != nil && !errors.Is(err, errSizeLimitReached) {
		return nil, fmt.Errorf("reading the metadata log at offset %d: %w", from, err)
	}
	return out, nil
}

// FetchSnapshot handles a FetchSnapshot request (KIP-630) by returning one chunk of a snapshot
// file.
func (c *Controller) FetchSnapshot(req *kmsg.FetchSnapshotRequest, listener string) *kmsg.FetchSnapshotResponse {
	f := c.fetchServer
	resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
	if req.ClusterID != nil && *req.ClusterID != f.clusterID {
		resp.ErrorCode = kerr.InconsistentClusterID.Code
		return resp
	}
	// Accept exactly one partition, because repeating it would multiply the response size.
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}

	leader := f.advertisedLeader()
	if e := f.endpoint(leader.id, listener); e != nil {
		resp.NodeEndpoints = []kmsg.FetchSnapshotResponseNodeEndpoint{{NodeID: leader.id, Host: e.Host, Port: e.Port}}
	}

	topic := req.Topics[0].Topic
	p := &req.Topics[0].Partitions[0]
	partitionResp := kmsg.NewFetchSnapshotResponseTopicPartition()
	partitionResp.Partition = p.Partition
	partitionResp.Bytes = []byte{}
	partitionResp.CurrentLeader.LeaderID = leader.id
	partitionResp.CurrentLeader.LeaderEpoch = leader.epoch
	if code := f.readSnapshot(leader, topic, p, int64(req.MaxBytes), &partitionResp); code != nil {
		partitionResp.ErrorCode = code.Code
	}
	resp.Topics = []kmsg.FetchSnapshotResponseTopic{{
		Topic:      topic,
		Partitions: []kmsg.FetchSnapshotResponseTopicPartition{partitionResp},
	}}
	return resp
}

// readSnapshot fills in partitionResp with the requested chunk of a snapshot, or returns its error.
func (f *metadataFetchServer) readSnapshot(
	leader leaderAndEpoch,
	topic string,
	p *kmsg.FetchSnapshotRequestTopicPartition,
	maxBytes int64,
	partitionResp *kmsg.FetchSnapshotResponseTopicPartition,
) *kerr.Error {
	if topic != metadataTopicName || p.Partition != 0 {
		return kerr.UnknownTopicOrPartition
	}
	if code := f.validateLeaderEpoch(leader, p.CurrentLeaderEpoch); code != nil {
		return code
	}

	id := snapshotID{EndOffset: p.SnapshotID.EndOffset, Epoch: p.SnapshotID.Epoch}
	path := filepath.Join(f.dir, id.name()+checkpointSuffix)
	content, size, err := f.readSnapshotChunk(path, p.Position, min(max(maxBytes, 1), maxBatchBytes))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return kerr.SnapshotNotFound
	case errors.Is(err, errPositionOutOfRange):
		return kerr.PositionOutOfRange
	case err != nil:
		return kerr.UnknownServerError
	}

	partitionResp.SnapshotID.EndOffset = id.EndOffset
	partitionResp.SnapshotID.Epoch = id.Epoch
	partitionResp.Size = size
	partitionResp.Position = p.Position
	partitionResp.Bytes = content
	return nil
}

var errPositionOutOfRange = errors.New("snapshot position out of range")

// readSnapshotChunk reads up to maxBytes of an immutable snapshot file and also returns the file's
// size.
func (f *metadataFetchServer) readSnapshotChunk(
	path string, position, maxBytes int64,
) (chunk []byte, size int64, err error) {
	file, err := f.fs.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, 0, fmt.Errorf("reading a snapshot: %w", err)
	}
	defer func() { _ = file.Close() }()

	size, err = file.Size()
	if err != nil {
		return nil, 0, fmt.Errorf("reading a snapshot: %w", err)
	}
	if position < 0 || position >= size {
		return nil, 0, errPositionOutOfRange
	}
	chunk = make([]byte, min(maxBytes, size-position))
	if _, err := file.ReadAt(chunk, position); err != nil {
		return nil, 0, fmt.Errorf("reading a snapshot: %w", err)
	}
	return chunk, size, nil
}

// awaitBrokers waits until every unfenced broker has applied the current image, which a broker
// signals with its next fetch. A timeout is not an error because the change is already committed.
func (f *metadataFetchServer) awaitBrokers(ctx context.Context) {
	end := f.image().Offset + 1
	var expired <-chan time.Time
	for {
		progressed := f.replicas.watchLaggingBrokers(f.image(), end)
		if progressed == nil {
			return
		}
		if expired == nil {
			timer := f.clock.NewTimer(metadataPropagationTimeout)
			defer timer.Stop()
			expired = timer.C()
		}
		select {
		case <-progressed:
		case <-expired:
			return
		case <-ctx.Done():
			return
		}
	}
}

// replicaTracker tracks the progress of the voters and observers that replicate the metadata log.
type replicaTracker struct {
	mu    sync.Mutex
	nodes map[int32]replicaProgress
	// displaced holds a node's latest progress with a directory ID other than the one in nodes, so
	// that a duplicate process does not hide the original.
	displaced map[int32]replicaProgress
	// highWatermark is this node's high watermark, against which a replica is caught up.
	highWatermark *watermark
	// progressed is closed when any replica next reports its offset. It is nil if no goroutine is
	// waiting.
	progressed chan struct{}
}

func newReplicaTracker(highWatermark *watermark) replicaTracker {
	return replicaTracker{
		nodes:         map[int32]replicaProgress{},
		displaced:     map[int32]replicaProgress{},
		highWatermark: highWatermark,
	}
}

type replicaProgress struct {
	directory metadata.UUID
	endOffset int64 // log end offset reported by the replica
	lastFetch time.Time
	// lastCaughtUp is the latest time at which the high watermark was at most endOffset.
	lastCaughtUp time.Time
	// highWatermark is the local high watermark at lastFetch.
	highWatermark int64
}

// lookup returns a node's progress with the given or an unknown directory ID, or the zero value.
// The caller must hold mu.
func (o *replicaTracker) lookup(id int32, directory metadata.UUID) replicaProgress {
	for _, progress := range []replicaProgress{o.nodes[id], o.displaced[id]} {
		matches := progress.directory == directory || progress.directory == metadata.UUID{}
		if matches && !progress.lastFetch.IsZero() {
			return progress
		}
	}
	return replicaProgress{}
}

// recordFetch records that a replica has reached offset end. The replica is caught up now if it has
// reached the high watermark, or as of its previous fetch if it has reached the high watermark of that
// time.
func (o *replicaTracker) recordFetch(id int32, directory metadata.UUID, end int64, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	previous := o.lookup(id, directory)
	next := replicaProgress{directory: directory, endOffset: end, lastFetch: now, lastCaughtUp: previous.lastCaughtUp}
	next.highWatermark, _ = o.highWatermark.get()
	if end >= next.highWatermark {
		next.lastCaughtUp = now
	} else if end >= previous.highWatermark {
		next.lastCaughtUp = previous.lastFetch
	}

	if latest := o.nodes[id]; latest.directory != directory {
		o.displaced[id] = latest
	}
	o.nodes[id] = next
	if o.progressed != nil {
		close(o.progressed)
		o.progressed = nil
	}
}

// expectBroker makes awaitBrokers wait for a broker that has not yet contacted a new leader.
func (o *replicaTracker) expectBroker(id int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, known := o.nodes[id]; !known {
		o.nodes[id] = replicaProgress{}
	}
}

// watchLaggingBrokers returns nil if all tracked, unfenced brokers have reached offset end.
// Otherwise it returns a channel that is closed on the next fetch.
func (o *replicaTracker) watchLaggingBrokers(image *metadata.Image, end int64) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, progress := range o.nodes {
		if b := image.Broker(id); b == nil || b.Fenced || progress.endOffset >= end {
			continue
		}
		if o.progressed == nil {
			o.progressed = make(chan struct{})
		}
		return o.progressed
	}
	return nil
}

// endOffset returns a replica's last reported log end offset, or 0 if it has never fetched.
func (o *replicaTracker) endOffset(id int32) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.nodes[id].endOffset
}

func newMetadataFetchServer(o Options, r *replica) *metadataFetchServer {
	return &metadataFetchServer{
		config:    o.Config,
		clusterID: o.ClusterID,
		nodeID:    o.NodeID,
		leader:    &r.leader,
		members:   &r.members,
		stalled:   r.stalled,
		fs:        o.FS,
		dir:       r.dir,
		log:       r.log,
		clock:     o.Clock,
		committed: r.loader.committed,
		image:     r.loader.publisher.Image,
		snapshot:  &r.snapshots.latest,
		endpoints: o.Endpoints,
		directory: o.DirectoryID,
		replicas:  newReplicaTracker(r.loader.committed),
	}
}
