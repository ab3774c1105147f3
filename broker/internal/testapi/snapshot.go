package testapi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/httpserver"
	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/groupcoord"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/replication"
)

// snapshot is an immutable in-memory copy of all topics with their configs and record batches, and
// of all committed offsets (see docs/guides/fault-injection.md).
type snapshot struct {
	topics       []kmsg.CreateTopicsRequestTopic
	logs         map[logstore.TopicPartition]*logstore.Contents
	offsets      []groupcoord.CommittedOffset
	schemas      []byte // Nil if the schema registry has no topic.
	clockHistory clock.OffsetHistory
	bytes        int64
}

const (
	// controllerTimeout is the timeout of CreateTopics and DeleteTopics requests.
	controllerTimeout = 10 * time.Second
	// restoreTimeout is a generous limit for a restore.
	restoreTimeout = time.Minute
	// openTxnTimeout is how long a snapshot waits for open transactions. Markers are written after
	// the commit has been acknowledged to the client.
	openTxnTimeout = 5 * time.Second
	// maxSnapshotPartitions is the number of partitions that one CreateTopics request can create.
	maxSnapshotPartitions = 10_000
	// snapshotOverheadBytes is the fixed size that each snapshot counts toward MaxSnapshotBytes. It
	// covers the longest possible snapshot name.
	snapshotOverheadBytes = httpserver.MaxHeaderBytes
	// snapshotBytesPerTopic and snapshotBytesPerPartition estimate the memory per topic and
	// partition, excluding records.
	snapshotBytesPerTopic, snapshotBytesPerPartition = 512, 128
	// maxRestoreAttempts limits the retries of a restore that races with topic creation by a
	// client.
	maxRestoreAttempts = 100
)

// SnapshotRequest names a snapshot. The name may be empty.
type SnapshotRequest struct {
	Name string `json:"name"`
}

// SnapshotSummary describes what a snapshot holds.
type SnapshotSummary struct {
	Bytes   int64  `json:"bytes"`
	Name    string `json:"name"`
	Offsets int    `json:"offsets"`
	Topics  int    `json:"topics"`
}

// serveSnapshot implements /snapshot: POST takes a named snapshot and DELETE removes all snapshots.
func (k *Kit) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodDelete {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.snapshots = nil
		w.WriteHeader(http.StatusNoContent)
		return
	}
	var summary SnapshotSummary
	succeeded := runOperation(k, w, r, func(ctx context.Context, req SnapshotRequest) (err error) {
		summary, err = k.Snapshot(ctx, req)
		return err
	})
	if succeeded {
		httpserver.WriteJSON(w, http.StatusCreated, summary)
	}
}

// Snapshot copies the topics, committed offsets and schemas of a single broker to memory.
func (k *Kit) Snapshot(ctx context.Context, req SnapshotRequest) (summary SnapshotSummary, err error) {
	if len(req.Name) > snapshotOverheadBytes {
		return summary, invalidError(fmt.Sprintf("name must have at most %d bytes", snapshotOverheadBytes))
	}
	err = k.runExclusive(ctx, func(ctx context.Context) error {
		n, err := k.latestBroker()
		if err != nil {
			return err
		}
		usedBytes := int64(0)
		for other, s := range k.snapshots {
			if other != req.Name {
				usedBytes += s.bytes
			}
		}
		s, err := n.takeSnapshot(ctx, n.MaxSnapshotBytes-usedBytes)
		if err != nil {
			return err
		}
		if k.snapshots == nil {
			k.snapshots = map[string]*snapshot{}
		}
		k.snapshots[req.Name] = s
		summary = SnapshotSummary{Name: req.Name, Topics: len(s.topics), Offsets: len(s.offsets), Bytes: s.bytes}
		return nil
	})
	return summary, err
}

// Restore returns to a snapshot. It replaces all topics and groups, so clients must be created again.
// Once it has started, it ignores the end of ctx, which would leave the broker without its topics.
func (k *Kit) Restore(ctx context.Context, req SnapshotRequest) error {
	return k.runExclusive(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoreTimeout)
		defer cancel()
		s := k.snapshots[req.Name]
		if s == nil {
			return conflictError(fmt.Sprintf("snapshot %q not found; create it with POST /snapshot", req.Name))
		}
		if err := k.startStoppedNodes(ctx); err != nil {
			return err
		}
		n, err := k.latestBroker()
		if err != nil {
			return err
		}
		return k.restore(ctx, n, s)
	})
}

// takeSnapshot copies all topics and committed offsets. It fails if they exceed maxBytes.
func (n node) takeSnapshot(ctx context.Context, maxBytes int64) (*snapshot, error) {
	image := n.Cluster.Image()
	if err := n.checkSingleBroker(image); err != nil {
		return nil, err
	}
	s := &snapshot{logs: map[logstore.TopicPartition]*logstore.Contents{}, bytes: snapshotOverheadBytes}
	if offsetClock, ok := n.Clock.(*clock.OffsetClock); ok {
		s.clockHistory = offsetClock.History()
	}
	partitions, err := n.collectTopics(ctx, image, s)
	if err != nil {
		return nil, err
	}
	// Read offsets before records, so that no offset is beyond the copied log end.
	s.offsets, err = n.committedOffsets(ctx)
	if err != nil {
		return nil, err
	}
	for i := range s.offsets {
		s.bytes += int64(s.offsets[i].Size())
	}
	// The registry may take over a topic that it does not protect yet, so the snapshot then has both forms.
	if n.Registry != nil && image.HasSchemaRegistry() && image.TopicByName(topics.Schemas) != nil {
		s.schemas, err = n.Registry.Export(ctx)
		if err != nil {
			return nil, fmt.Errorf("copying the schemas: %w", err)
		}
		s.bytes += int64(len(s.schemas))
	}
	lastStableOffsets := make([]int64, len(partitions))
	for i, p := range partitions {
		_, _, lastStableOffsets[i], _ = p.Offsets()
		s.bytes += p.Log().SizeBytes()
	}
	if s.bytes > maxBytes {
		return nil, conflictError(fmt.Sprintf(
			"snapshot needs %d bytes but only %d are available; free memory with DELETE /snapshot",
			s.bytes, maxBytes))
	}
	for i, p := range partitions {
		s.logs[p.TopicPartition()], err = p.Log().Contents(lastStableOffsets[i])
		if err != nil {
			return nil, fmt.Errorf("copying %s: %w", p.TopicPartition(), err)
		}
	}
	return s, nil
}

// checkSingleBroker returns an error unless this node is the only broker, and so hosts every log.
func (n node) checkSingleBroker(image *metadata.Image) error {
	if image.BrokerCount() != 1 {
		return conflictError(fmt.Sprintf("snapshots require a single-broker cluster; this cluster has %d brokers",
			image.BrokerCount()))
	}
	return nil
}

// collectTopics adds the topic definitions to s, waits for open transactions and returns the
// partitions to copy. It excludes the coordinators' internal topics, whose group members and
// transactions would be stale after a restore.
func (n node) collectTopics(
	ctx context.Context, image *metadata.Image, s *snapshot,
) (list []*replication.Partition, err error) {
	ctx, cancel := context.WithTimeout(ctx, openTxnTimeout)
	defer cancel()
	total := 0
	for t := range image.Topics() {
		if t.Name == topics.Schemas && hasRegistryTopic(image) {
			continue
		}
		total += len(t.Partitions)
		s.bytes += snapshotBytesPerTopic + snapshotBytesPerPartition*int64(len(t.Partitions))
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic = t.Name
		topic.NumPartitions = int32(len(t.Partitions))
		topic.ReplicationFactor = 1
		// A mirror state describes the log at one moment, so topics are restored as ordinary topics.
		for name, value := range config.WithoutMirrorConfigs(config.TopicScope, image.Configs(metadata.Resource{
			Type: metadata.ResourceTopic,
			Name: t.Name,
		})) {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		s.topics = append(s.topics, topic)
		for i := range t.Partitions {
			if _, isNew := n.Partitions.Lookup(t.Name, int32(i)); isNew {
				continue
			}
			p := n.Partitions.Partition(t.Name, int32(i))
			if p == nil || p.Log() == nil || p.CheckEpoch(-1) != nil {
				return nil, fmt.Errorf("partition %d of topic %s is not readable", i, t.Name)
			}
			if err := awaitNoOpenTransactions(ctx, p); err != nil {
				return nil, err
			}
			if !topics.Lookup(t.Name).KafkaInternal {
				list = append(list, p)
			}
		}
	}
	if total > maxSnapshotPartitions {
		return nil, conflictError(fmt.Sprintf("too many partitions for a snapshot: %d (limit %d)",
			total, maxSnapshotPartitions))
	}
	return list, nil
}

func awaitNoOpenTransactions(ctx context.Context, p *replication.Partition) error {
	changed := make(chan struct{}, 1)
	defer p.Watch(changed)()
	for {
		_, highWatermark, lastStable, _ := p.Offsets()
		if lastStable == highWatermark {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return conflictError(fmt.Sprintf(
				"partition %s has an open transaction at offset %d; commit or abort it first",
				p.TopicPartition(), lastStable))
		}
	}
}

// committedOffsets returns the offsets of all groups, retrying while the coordinator is loading.
func (n node) committedOffsets(ctx context.Context) (all []groupcoord.CommittedOffset, err error) {
	err = await(ctx, "the committed offsets", func() error {
		offsets, failure := n.Groups.CommittedOffsets(ctx)
		if failure != nil {
			return unavailableError(failure.Error())
		}
		all = offsets
		return nil
	})
	return all, err
}

// initialLogs returns the logs of the restored partitions, including those with the committed offsets.
func (s *snapshot) initialLogs(now time.Time) (map[logstore.TopicPartition]*logstore.Contents, error) {
	copies := maps.Clone(s.logs)
	for _, t := range s.topics {
		if t.Topic != groupcoord.Topic {
			continue
		}
		batches, err := groupcoord.OffsetBatches(s.offsets, t.NumPartitions, now)
		if err != nil {
			return nil, err
		}
		for partition, records := range batches {
			copies[logstore.TopicPartition{Topic: t.Topic, Partition: partition}] = &logstore.Contents{Batches: records}
		}
	}
	return copies, nil
}

// restore deletes all topics and recreates them from s. The restored topics have new topic IDs.
func (k *Kit) restore(ctx context.Context, n node, s *snapshot) error {
	if err := n.checkSingleBroker(n.Cluster.Image()); err != nil {
		return err
	}
	copies, err := s.initialLogs(n.Clock.Now())
	if err != nil {
		return err
	}
	created := slices.Clone(s.topics)
	isSchemas := func(t kmsg.CreateTopicsRequestTopic) bool { return t.Topic == topics.Schemas }
	k.Faults.clear()
	defer k.clearActivity()
	defer n.Partitions.SetInitialLogs(nil)
	for attempt := 1; ; attempt++ {
		n.Partitions.SetInitialLogs(nil)
		if err := k.deleteAllTopics(ctx, n); err != nil {
			return err
		}
		if offsetClock, ok := n.Clock.(*clock.OffsetClock); ok {
			offsetClock.RestoreHistory(s.clockHistory)
		}
		if hasRegistryTopic(n.Cluster.Image()) { // It was not deleted.
			created = slices.DeleteFunc(created, isSchemas)
			maps.DeleteFunc(copies, func(tp logstore.TopicPartition, _ *logstore.Contents) bool {
				return tp.Topic == topics.Schemas
			})
		}
		n.Partitions.SetInitialLogs(copies)
		err := n.createTopics(ctx, created)
		if err == nil {
			break
		}
		// Retry only if a client has auto-created a topic.
		if !errors.Is(err, kerr.TopicAlreadyExists) || attempt == maxRestoreAttempts {
			return err
		}
	}
	for tp := range copies {
		if p := n.Partitions.Partition(tp.Topic, tp.Partition); p == nil || p.CheckEpoch(-1) != nil {
			return fmt.Errorf("failed to restore partition %s; see the broker log", tp)
		}
	}
	// A recreated topic already has the schemas, and replacing them would take it over from another registry.
	if _, err := n.committedOffsets(ctx); err != nil || slices.ContainsFunc(created, isSchemas) {
		return err
	}
	return n.replaceSchemas(ctx, s.schemas)
}

// createTopics creates the given topics. On error, some of them may have been created.
func (n node) createTopics(ctx context.Context, topics []kmsg.CreateTopicsRequestTopic) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis, req.Topics = 7, int32(controllerTimeout.Milliseconds()), topics
	resp, err := n.Cluster.Request(ctx, req)
	if err != nil {
		return fmt.Errorf("creating topics: %w", err)
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return fmt.Errorf("creating topic %s: %w", t.Topic, err)
		}
	}
	return nil
}

// hasRegistryTopic reports whether the schema registry is enabled and protects its topic. The test API then changes
// the schemas through the registry, which never issues an ID again: clients cache them between tests.
func hasRegistryTopic(image *metadata.Image) bool {
	return fsm.CheckSchemasDeletion(image, image.TopicByName(topics.Schemas)) != nil
}

// replaceSchemas replaces the registry's contents by a result of schemaregistry.Service.Export, or by nothing.
func (n node) replaceSchemas(ctx context.Context, state []byte) error {
	switch {
	case !hasRegistryTopic(n.Cluster.Image()) && state == nil:
		return nil
	case n.Registry == nil:
		return conflictError("this broker does not link the schema registry; send the request to another broker")
	}
	if err := n.Registry.Replace(ctx, state); err != nil {
		return fmt.Errorf("replacing the schemas: %w", err)
	}
	return nil
}

// deleteAllTopics deletes every topic but the registry's, and clears the handlers' record of recently deleted topics.
func (k *Kit) deleteAllTopics(ctx context.Context, n node) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version, req.TimeoutMillis = 6, int32(controllerTimeout.Milliseconds())
	image := n.Cluster.Image()
	for t := range image.Topics() {
		if t.Name == topics.Schemas && hasRegistryTopic(image) {
			continue
		}
		topic := kmsg.NewDeleteTopicsRequestTopic()
		topic.TopicID = t.ID
		req.Topics = append(req.Topics, topic)
	}
	resp, err := n.Cluster.Request(ctx, req)
	if err != nil {
		return fmt.Errorf("deleting all topics: %w", err)
	}
	for _, t := range resp.(*kmsg.DeleteTopicsResponse).Topics {
		// The topic may have been deleted concurrently.
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicID) {
			return fmt.Errorf("deleting topic %s: %w", metadata.UUID(t.TopicID), err)
		}
	}
	for _, node := range k.runningNodes() {
		isKnown := func(t kmsg.DeleteTopicsRequestTopic) bool {
			return node.Cluster.Image().TopicByID(t.TopicID) != nil
		}
		err := await(ctx, "the deletion of all topics", func() error {
			if slices.ContainsFunc(req.Topics, isKnown) {
				return unavailableError(fmt.Sprintf("node %d still has some of them", node.ID))
			}
			return nil
		})
		if err != nil {
			return err
		}
		if node.Handlers != nil {
			node.Handlers.ClearDeletedTopics()
		}
	}
	k.deletedAt = time.Now()
	return nil
}
