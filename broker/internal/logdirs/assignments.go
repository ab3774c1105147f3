package logdirs

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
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
	opts    AssignmentOptions
	pending pendingDirAssignments
}

// NewAssignmentsManager returns an AssignmentsManager. It has no goroutine of its own.
func NewAssignmentsManager(opts AssignmentOptions) *AssignmentsManager {
	return &AssignmentsManager{opts: opts}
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
	privatetag.KnowsDegraded.Set(&req.UnknownTags)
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

// pendingDirAssignments holds the directory assignments that the controller has not acknowledged
// yet. The zero value is ready to use.
type pendingDirAssignments struct {
	mu sync.Mutex
	// dirs maps each partition to the ID of its latest log directory. The keys leave their
	// Directory field unset.
	dirs    map[replication.DirAssignment]metadata.UUID
	sending bool // A goroutine is sending the pending assignments.
}

// add queues directory assignments. It returns true if no goroutine is sending them to the
// controller, in which case the caller must do so.
func (d *pendingDirAssignments) add(assignments []replication.DirAssignment) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dirs == nil {
		d.dirs = map[replication.DirAssignment]metadata.UUID{}
	}
	for _, p := range assignments {
		d.dirs[replication.DirAssignment{Topic: p.Topic, Partition: p.Partition}] = p.Directory
	}
	mustSend := !d.sending
	d.sending = true
	return mustSend
}

// nextBatch returns all pending directory assignments. If there are none, it clears the sending
// flag and the calling goroutine must stop sending.
func (d *pendingDirAssignments) nextBatch() (assignments []replication.DirAssignment) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for p, directory := range d.dirs {
		p.Directory = directory
		assignments = append(assignments, p)
	}
	d.sending = len(assignments) > 0
	return assignments
}

// acknowledge removes the given assignments, unless the replica has since moved to another
// directory.
func (d *pendingDirAssignments) acknowledge(assignments []replication.DirAssignment) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range assignments {
		if key := (replication.DirAssignment{Topic: p.Topic, Partition: p.Partition}); d.dirs[key] == p.Directory {
			delete(d.dirs, key)
		}
	}
}

// dirAssignmentBackoff is the delay before a failed AssignReplicasToDirs request is retried.
const dirAssignmentBackoff = 5 * time.Second

// OnDirsAssigned reports the directories of new logs, or the loss of a log, to the controller. It
// retries until ctx is done, because on a directory failure the controller moves leadership only
// for the partitions it knows to be in that directory.
func (m *AssignmentsManager) OnDirsAssigned(ctx context.Context, assignments []replication.DirAssignment) {
	if !m.pending.add(assignments) {
		return
	}
	for assignments = m.pending.nextBatch(); len(assignments) > 0; assignments = m.pending.nextBatch() {
		err := m.Send(ctx, m.opts.BrokerEpoch(), assignments)
		switch {
		case err == nil:
			m.pending.acknowledge(assignments)
			continue
		case ctx.Err() != nil:
			return
		}
		m.opts.Logger.Warn("failed to report log directory assignments to the controller; retrying",
			"logs", len(assignments), "error", err)
		timer := m.opts.Clock.NewTimer(dirAssignmentBackoff)
		select {
		case <-timer.C():
		case <-ctx.Done():
		}
		timer.Stop()
	}
}
