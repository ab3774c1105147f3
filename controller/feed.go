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
	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

// feed gives the committed part of the metadata log to the brokers that follow it: batches by Fetch, snapshots by
// FetchSnapshot, as Apache Kafka's controllers do (KIP-595, KIP-630). A broker is never given what may be taken back.
type feed struct {
	config    *config.Values
	clusterID string
	nodeID    int32
	leader    *atomic.Pointer[leadership]
	members   *atomic.Pointer[voters] // of the quorum; nil: not known yet
	stalled   func() bool             // replica.stalled
	fs        vfs.FS
	dir       string // of the log
	log       metadataLog
	clock     clock.Clock
	committed *mark
	image     func() *metadata.Image
	snapshot  *atomic.Pointer[snapshotID] // the newest
	endpoints []metadata.Endpoint         // where this controller listens
	directory metadata.UUID               // of dir
	observers observers
}

// Fetch answers a broker that follows the log. It waits at most as long as the request says for something new. The
// checks are Kafka's, in Kafka's order. ctx ends with the connection. A new controller sees by it that the broker lives,
// until the first heartbeat, which may be seconds away.
func (c *Controller) Fetch(ctx context.Context, req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse {
	if b := c.Image().Broker(req.ReplicaState.ID); b != nil {
		c.watch(ctx, b.ID, b.Epoch, false)
	}
	return c.feed.fetch(ctx, req, listener)
}

func (f *feed) fetch(ctx context.Context, req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse {
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	if req.ClusterID != nil && *req.ClusterID != f.clusterID {
		resp.ErrorCode = kerr.InconsistentClusterID.Code
		return resp
	}
	if len(req.Topics) != 1 || req.Topics[0].TopicID != metadataTopicID || len(req.Topics[0].Partitions) != 1 {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}
	leader := f.leading()
	if e := f.endpoint(leader.id, listener); e != nil {
		resp.Brokers = []kmsg.FetchResponseBroker{{NodeID: leader.id, Host: e.Host, Port: int32(e.Port)}}
	}
	p := &req.Topics[0].Partitions[0]
	answer := kmsg.NewFetchResponseTopicPartition()
	answer.HighWatermark, answer.LastStableOffset, answer.RecordBatches = -1, -1, []byte{}
	answer.LogStartOffset = f.log.LogStartOffset()
	answer.CurrentLeader.LeaderID, answer.CurrentLeader.LeaderEpoch = leader.id, leader.epoch
	if code := f.serve(ctx, leader, req, p, &answer); code != nil {
		answer.ErrorCode = code.Code
	}
	resp.Topics = []kmsg.FetchResponseTopic{{TopicID: metadataTopicID, Partitions: []kmsg.FetchResponseTopicPartition{answer}}}
	return resp
}

// leading is who leads the quorum. One whose name is not in this node's log yet is nobody for brokers: they could not find it, and Apache Kafka's end then.
// A stalled controller does not know, and brokers look for another.
func (f *feed) leading() leadership {
	leader := *f.leader.Load()
	if members := f.members.Load(); f.stalled() || leader.id != f.nodeID && (members == nil || members.node(leader.id) == nil) {
		leader.id = -1
	}
	return leader
}

// endpoint is where a controller listens, on a listener by name; nil: that is not known.
func (f *feed) endpoint(id int32, listener string) *metadata.Endpoint {
	endpoints := f.endpoints
	if id != f.nodeID {
		endpoints = nil
		if v := f.voters().node(id); v != nil {
			endpoints = endpointsOf(v)
		}
	}
	for i, e := range endpoints {
		if e.Name == listener {
			return &endpoints[i]
		}
	}
	return nil
}

// leads says why a request that only the active controller answers is refused; nil: it is not.
func (f *feed) leads(leader leadership, epoch int32) *kerr.Error {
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

func (f *feed) serve(ctx context.Context, leader leadership, req *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition, answer *kmsg.FetchResponseTopicPartition) *kerr.Error {
	if req.MaxWaitMillis < 0 || p.FetchOffset < 0 || p.LastFetchedEpoch < 0 || p.LastFetchedEpoch > p.CurrentLeaderEpoch {
		return kerr.InvalidRequest
	}
	if code := f.leads(leader, p.CurrentLeaderEpoch); code != nil {
		return code
	}
	if !leader.knows { // others may have been told of more than this node knows to be committed
		f.pause(ctx, youngPause)
		return nil
	}
	if f.image().Broker(req.ReplicaState.ID) != nil {
		f.observers.fetched(req.ReplicaState.ID, p.ReplicaDirectoryID, p.FetchOffset, f.clock.Now())
	}
	if s := f.snapshot.Load(); s != nil && s.EndOffset > 0 && (p.FetchOffset == 0 || p.FetchOffset < answer.LogStartOffset) {
		answer.SnapshotID.EndOffset, answer.SnapshotID.Epoch = s.EndOffset, s.Epoch
		answer.HighWatermark, _ = f.committed.get()
		return nil
	}
	if p.FetchOffset > 0 && f.diverges(p, answer) {
		return nil
	}
	end := f.await(ctx, time.Duration(req.MaxWaitMillis)*time.Millisecond, p)
	answer.HighWatermark = end
	batches, err := f.read(p.FetchOffset, end, int(min(max(req.MaxBytes, 1), maxBatchBytes)))
	if err != nil {
		return kerr.UnknownServerError
	}
	answer.RecordBatches = batches
	return nil
}

// youngPause is how long a new leader, which does not know yet what is committed, has brokers wait before they ask again.
const youngPause = 10 * time.Millisecond

func (f *feed) pause(ctx context.Context, d time.Duration) {
	timer := f.clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	}
}

// diverges says whether the broker's log ends differently from this one: it has to go back then.
func (f *feed) diverges(p *kmsg.FetchRequestTopicPartition, answer *kmsg.FetchResponseTopicPartition) bool {
	epoch, end := f.log.EndOffsetForEpoch(p.LastFetchedEpoch)
	if epoch == p.LastFetchedEpoch && end >= p.FetchOffset || p.FetchOffset == f.log.LogStartOffset() {
		return false
	}
	answer.DivergingEpoch.Epoch, answer.DivergingEpoch.EndOffset = epoch, end
	answer.HighWatermark, _ = f.committed.get()
	return true
}

// await returns the end of what is committed: at once when the broker does not know it yet, else when it rises or the
// time is over.
func (f *feed) await(ctx context.Context, wait time.Duration, p *kmsg.FetchRequestTopicPartition) int64 {
	end, raised := f.committed.get()
	if end > p.FetchOffset || end > p.HighWatermark || wait == 0 {
		return end
	}
	timer := f.clock.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-raised:
	case <-timer.C():
	case <-ctx.Done():
	}
	end, _ = f.committed.get()
	return end
}

// read is whole batches from an offset on: at least one if there is any, and not more than maxBytes otherwise.
func (f *feed) read(from, end int64, maxBytes int) ([]byte, error) {
	out := []byte{}
	if from >= end {
		return out, nil
	}
	err := f.log.Batches(from, end, func(b protocol.Batch) error {
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			return errEnough
		}
		out = append(out, b...)
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, fmt.Errorf("reading the metadata log at offset %d: %w", from, err)
	}
	return out, nil
}

// FetchSnapshot answers with a part of a snapshot's file.
func (c *Controller) FetchSnapshot(req *kmsg.FetchSnapshotRequest, listener string) *kmsg.FetchSnapshotResponse {
	f := c.feed
	resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
	if req.ClusterID != nil && *req.ClusterID != f.clusterID {
		resp.ErrorCode = kerr.InconsistentClusterID.Code
		return resp
	}
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 { // each part in an answer may be large
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}
	leader := f.leading()
	if e := f.endpoint(leader.id, listener); e != nil {
		resp.NodeEndpoints = []kmsg.FetchSnapshotResponseNodeEndpoint{{NodeID: leader.id, Host: e.Host, Port: e.Port}}
	}
	topic, p := req.Topics[0].Topic, &req.Topics[0].Partitions[0]
	answer := kmsg.NewFetchSnapshotResponseTopicPartition()
	answer.Partition, answer.Bytes = p.Partition, []byte{}
	answer.CurrentLeader.LeaderID, answer.CurrentLeader.LeaderEpoch = leader.id, leader.epoch
	if code := f.readSnapshot(leader, topic, p, int64(req.MaxBytes), &answer); code != nil {
		answer.ErrorCode = code.Code
	}
	resp.Topics = []kmsg.FetchSnapshotResponseTopic{{Topic: topic, Partitions: []kmsg.FetchSnapshotResponseTopicPartition{answer}}}
	return resp
}

func (f *feed) readSnapshot(leader leadership, topic string, p *kmsg.FetchSnapshotRequestTopicPartition, maxBytes int64, answer *kmsg.FetchSnapshotResponseTopicPartition) *kerr.Error {
	if topic != metadataTopicName || p.Partition != 0 {
		return kerr.UnknownTopicOrPartition
	}
	if code := f.leads(leader, p.CurrentLeaderEpoch); code != nil {
		return code
	}
	id := snapshotID{EndOffset: p.SnapshotID.EndOffset, Epoch: p.SnapshotID.Epoch}
	content, size, err := f.readPart(filepath.Join(f.dir, id.name()+checkpointSuffix), p.Position, min(max(maxBytes, 1), maxBatchBytes))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return kerr.SnapshotNotFound
	case errors.Is(err, errPosition):
		return kerr.PositionOutOfRange
	case err != nil:
		return kerr.UnknownServerError
	}
	answer.SnapshotID.EndOffset, answer.SnapshotID.Epoch = id.EndOffset, id.Epoch
	answer.Size, answer.Position, answer.Bytes = size, p.Position, content
	return nil
}

var errPosition = errors.New("the file has no such position")

// readPart is at most maxBytes of a file, which stays the same once it is there.
func (f *feed) readPart(path string, position, maxBytes int64) (part []byte, size int64, err error) {
	file, err := f.fs.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, 0, fmt.Errorf("reading a snapshot: %w", err)
	}
	defer func() { _ = file.Close() }()
	if size, err = file.Size(); err != nil {
		return nil, 0, fmt.Errorf("reading a snapshot: %w", err)
	}
	if position < 0 || position >= size {
		return nil, 0, errPosition
	}
	part = make([]byte, min(maxBytes, size-position))
	if _, err := file.ReadAt(part, position); err != nil {
		return nil, 0, fmt.Errorf("reading a snapshot: %w", err)
	}
	return part, size, nil
}

// awaitBrokers returns when every live broker has what is committed now, but waits for none that is silent: the change
// is made, after all. A broker fetches again when it has applied what it got.
func (f *feed) awaitBrokers(ctx context.Context) {
	end := f.image().Offset + 1
	var expired <-chan time.Time
	for {
		moved := f.observers.behind(f.image(), end)
		if moved == nil {
			return
		}
		if expired == nil {
			timer := f.clock.NewTimer(appliedWithin)
			defer timer.Stop()
			expired = timer.C()
		}
		select {
		case <-moved:
		case <-expired:
			return
		case <-ctx.Done():
			return
		}
	}
}

// observers are the nodes that follow the log, as DescribeQuorum shows them.
type observers struct {
	mu    sync.Mutex
	nodes map[int32]observed
	moved chan struct{} // closed when a node has fetched; nil: nobody waits for that
}

type observed struct {
	directory metadata.UUID
	end       int64 // of its log
	fetched   time.Time
}

func (o *observers) fetched(id int32, directory metadata.UUID, end int64, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.nodes == nil {
		o.nodes = map[int32]observed{}
	}
	o.nodes[id] = observed{directory: directory, end: end, fetched: now}
	if o.moved != nil {
		close(o.moved)
		o.moved = nil
	}
}

// expect has changes wait for a broker that a new leader has not heard of.
func (o *observers) expect(id int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.nodes == nil {
		o.nodes = map[int32]observed{}
	}
	if _, known := o.nodes[id]; !known {
		o.nodes[id] = observed{}
	}
}

// behind is nil when no live broker that follows the log lacks a part of it before end; else it is closed when that may
// have changed.
func (o *observers) behind(image *metadata.Image, end int64) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, n := range o.nodes {
		if b := image.Broker(id); b == nil || b.Fenced || n.end >= end {
			continue
		}
		if o.moved == nil {
			o.moved = make(chan struct{})
		}
		return o.moved
	}
	return nil
}

// end is where an observer's log ends, as far as is known; 0 if it never fetched.
func (o *observers) end(id int32) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.nodes[id].end
}

func newFeed(o Options, r *replica) *feed {
	return &feed{
		config: o.Config, clusterID: o.ClusterID, nodeID: o.NodeID, leader: &r.leader, members: &r.members, stalled: r.stalled, fs: o.FS, dir: r.dir, log: r.log,
		clock: o.Clock, committed: r.applier.committed, image: r.applier.publisher.Image, snapshot: &r.snapshots.latest, endpoints: o.Endpoints, directory: o.DirectoryID,
	}
}
