package logdirs

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/replication"
)

// maxAssignmentsPerRequest limits the partitions in one AssignReplicasToDirs request.
const maxAssignmentsPerRequest = 10_000

// AssignmentOptions configures an AssignmentsManager.
type AssignmentOptions struct {
	NodeID int32
	// Request sends a request to the active controller.
	Request func(context.Context, kmsg.Request) (kmsg.Response, error)
	// BrokerEpoch returns the current broker epoch, or -1 before registration.
	BrokerEpoch func() int64
	Clock       clock.Clock
	Logger      *slog.Logger
}

// AssignmentsManager reports the log directories of local replicas to the controller (KIP-858), like
// Apache Kafka's class of the same name. Its methods are safe for concurrent use.
type AssignmentsManager struct {
	opts   AssignmentOptions
	ctx    context.Context //nolint:containedctx // canceled by Close
	cancel context.CancelFunc
	sender sync.WaitGroup
	wake   chan struct{} // Ends the sender's backoff; capacity 1.

	mu sync.Mutex
	// pending holds each replica's latest assignment that has not been sent yet.
	pending   map[replicaID]replication.DirAssignment
	isSending bool
}

type replicaID struct {
	topic     metadata.UUID
	partition int32
}

// NewAssignmentsManager returns an AssignmentsManager. It has a goroutine only while assignments are pending.
func NewAssignmentsManager(opts AssignmentOptions) *AssignmentsManager {
	m := &AssignmentsManager{
		opts: opts, wake: make(chan struct{}, 1), pending: map[replicaID]replication.DirAssignment{},
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// Close drops the pending assignments and waits for the sender.
func (m *AssignmentsManager) Close() {
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()
	m.sender.Wait()
}

// Send reports assignments to the controller, without retrying.
// epoch is the broker epoch of the latest registration, which may be the previous incarnation's.
func (m *AssignmentsManager) Send(ctx context.Context, epoch int64, assignments []replication.DirAssignment) error {
	for part := range slices.Chunk(assignments, maxAssignmentsPerRequest) {
		if err := m.sendBatch(ctx, epoch, part); err != nil {
			return err
		}
	}
	return nil
}

func (m *AssignmentsManager) sendBatch(
	ctx context.Context, epoch int64, assignments []replication.DirAssignment,
) error {
	type topic struct{ directory, id metadata.UUID }
	partitions := map[topic][]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{}
	for _, p := range assignments {
		key := topic{p.Directory, p.Topic}
		partitions[key] = append(partitions[key], kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{
			Partition: p.Partition,
		})
	}
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID = m.opts.NodeID
	req.BrokerEpoch = epoch
	for key, list := range partitions {
		req.Directories = append(req.Directories, kmsg.AssignReplicasToDirsRequestDirectory{
			ID:     key.directory,
			Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{TopicID: key.id, Partitions: list}},
		})
	}
	resp, err := m.opts.Request(ctx, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.AssignReplicasToDirsResponse).ErrorCode)
}

// dirAssignmentBackoff is the longest delay before a failed AssignReplicasToDirs request is retried.
const dirAssignmentBackoff = 5 * time.Second

// Enqueue implements replication.Options.AssignDirs. One goroutine sends the assignments, so those of a replica are not
// reordered. It retries until Close, because on a directory failure the controller moves leadership only for the
// partitions that it knows to be in that directory.
func (m *AssignmentsManager) Enqueue(assignments []replication.DirAssignment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range assignments {
		m.pending[replicaID{a.Topic, a.Partition}] = a
	}
	select {
	case m.wake <- struct{}{}:
	default:
	}
	if !m.isSending && m.ctx.Err() == nil {
		m.isSending = true
		m.sender.Go(m.sendPending)
	}
}

func (m *AssignmentsManager) sendPending() {
	for batch := m.takePending(); len(batch) > 0; batch = m.takePending() {
		err := m.Send(m.ctx, m.opts.BrokerEpoch(), batch)
		switch {
		case m.ctx.Err() != nil:
			return
		case err == nil:
			m.logAvailability(batch)
			continue
		}
		m.opts.Logger.Warn("failed to report log directory assignments to the controller; retrying",
			"logs", len(batch), "error", err)
		m.requeue(batch)
		timer := m.opts.Clock.NewTimer(dirAssignmentBackoff)
		select {
		case <-timer.C():
		case <-m.wake:
		case <-m.ctx.Done():
		}
		timer.Stop()
	}
}

// takePending removes and returns the pending assignments. If there are none, the caller must stop sending.
func (m *AssignmentsManager) takePending() []replication.DirAssignment {
	m.mu.Lock()
	defer m.mu.Unlock()
	batch := slices.Collect(maps.Values(m.pending))
	clear(m.pending)
	select {
	case <-m.wake:
	default:
	}
	m.isSending = len(batch) > 0
	return batch
}

// requeue restores the assignments of a failed request that have not been replaced and will not be repeated.
func (m *AssignmentsManager) requeue(batch []replication.DirAssignment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range batch {
		id := replicaID{a.Topic, a.Partition}
		if _, isReplaced := m.pending[id]; !isReplaced && !a.IsRepeated {
			m.pending[id] = a
		}
	}
}

// logAvailability logs the replicas of a successful request that a periodic check has resigned or returned.
func (m *AssignmentsManager) logAvailability(batch []replication.DirAssignment) {
	resigned := 0
	returned := 0
	unavailable := []metadata.UUID{metadata.ResignedDirectory, metadata.DegradedDirectory, metadata.LostDirectory}
	for _, a := range batch {
		switch {
		case !a.IsRepeated:
		case slices.Contains(unavailable, a.Directory):
			resigned++
		default:
			returned++
		}
	}
	if resigned+returned > 0 {
		m.opts.Logger.Info("reported replica availability to the controller",
			"resigned", resigned, "returned", returned)
	}
}
