package broker

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/replication"
)

// maxAssignmentsPerRequest limits the partitions in one AssignReplicasToDirs request.
const maxAssignmentsPerRequest = 10_000

// sendDirAssignments reports the log directories of local replicas to the controller (KIP-858).
// epoch is the broker epoch of the latest registration, which may be the previous incarnation's.
func (b *Broker) sendDirAssignments(ctx context.Context, epoch int64, assignments []replication.DirAssignment) error {
	for part := range slices.Chunk(assignments, maxAssignmentsPerRequest) {
		if err := b.sendDirAssignmentBatch(ctx, epoch, part); err != nil {
			return err
		}
	}
	return nil
}

func (b *Broker) sendDirAssignmentBatch(ctx context.Context, epoch int64, assignments []replication.DirAssignment) error {
	type topic struct{ directory, id metadata.UUID }
	partitions := map[topic][]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{}
	for _, p := range assignments {
		key := topic{p.Directory, p.Topic}
		partitions[key] = append(partitions[key], kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{Partition: p.Partition})
	}
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = b.nodeID, epoch
	for key, list := range partitions {
		req.Directories = append(req.Directories, kmsg.AssignReplicasToDirsRequestDirectory{
			ID: key.directory, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{TopicID: key.id, Partitions: list}},
		})
	}
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.AssignReplicasToDirsResponse).ErrorCode)
}

// pendingDirAssignments holds the directory assignments that the controller has not acknowledged
// yet, like Apache Kafka's AssignmentsManager. The zero value is ready to use.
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

// onDirsAssigned reports the directories of new logs, or the loss of a log, to the controller. It
// retries until ctx is done, because on a directory failure the controller moves leadership only
// for the partitions it knows to be in that directory.
func (b *Broker) onDirsAssigned(ctx context.Context, assignments []replication.DirAssignment) {
	if !b.dirAssignments.add(assignments) {
		return
	}
	for assignments = b.dirAssignments.nextBatch(); len(assignments) > 0; assignments = b.dirAssignments.nextBatch() {
		err := b.sendDirAssignments(ctx, b.brokerEpoch(), assignments)
		switch {
		case err == nil:
			b.dirAssignments.acknowledge(assignments)
			continue
		case ctx.Err() != nil:
			return
		}
		b.opts.Logger.Warn("failed to report log directory assignments to the controller; retrying", "logs", len(assignments), "error", err)
		timer := b.opts.Clock.NewTimer(dirAssignmentBackoff)
		select {
		case <-timer.C():
		case <-ctx.Done():
		}
		timer.Stop()
	}
}
