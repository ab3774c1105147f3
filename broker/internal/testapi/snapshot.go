package testapi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/httpserver"
	"minikafka/groupcoord"
	"minikafka/internal/clock"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/replication"
	"minikafka/txncoord"
)

// snapshot is all that a test begins with (docs/guides/fault-injection.md): topics with their configurations, their records as they were on disk,
// and what groups had committed. It is in memory, and never changes.
type snapshot struct {
	topics  []kmsg.CreateTopicsRequestTopic
	logs    map[logstore.TopicPartition]*logstore.Copy
	offsets []groupcoord.Committed
	era     clock.Era
	bytes   int64
}

// refusal is why something cannot be done for a test, and not the broker's fault.
type refusal string

func (r refusal) Error() string { return string(r) }

const (
	// endOfTransactions is how long a snapshot waits for them: the markers are written after the client was told that it has committed.
	endOfTransactions = 5 * time.Second
	// mostCopied is how many partitions can be made at once.
	mostCopied = 10_000
	// emptyBytes is what a snapshot of nothing counts for: its name may be so long.
	emptyBytes = httpserver.MaxHeaderBytes
	// topicBytes and partitionBytes are about what they take without records.
	topicBytes, partitionBytes = 512, 128
	// mostRestores is how often a restore begins anew because a client has made a topic meanwhile.
	mostRestores = 100
)

// serveSnapshot keeps all topics and groups under a name, or forgets all snapshots.
func (a *API) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodDelete {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.snapshots = nil
		w.WriteHeader(http.StatusNoContent)
		return
	}
	a.serveInTurn(w, r, func(ctx context.Context, name string) (any, error) {
		others := int64(0)
		for other, s := range a.snapshots {
			if other != name {
				others += s.bytes
			}
		}
		s, err := a.snapshot(ctx, a.opts.MaxSnapshotBytes-others)
		if err != nil {
			return nil, err
		}
		if a.snapshots == nil {
			a.snapshots = map[string]*snapshot{}
		}
		a.snapshots[name] = s
		return map[string]any{"name": name, "topics": len(s.topics), "offsets": len(s.offsets), "bytes": s.bytes}, nil
	})
}

// serveRestore has the broker be as it was when a snapshot was taken.
func (a *API) serveRestore(w http.ResponseWriter, r *http.Request) {
	a.serveInTurn(w, r, func(ctx context.Context, name string) (any, error) {
		s := a.snapshots[name]
		if s == nil {
			return nil, refusal(fmt.Sprintf("there is no snapshot %q: POST /snapshot takes one", name))
		}
		return nil, a.restore(ctx, s)
	})
}

// snapshot copies everything, if there is room for it.
func (a *API) snapshot(ctx context.Context, room int64) (*snapshot, error) {
	image := a.node.Cluster.Image()
	if err := a.isAlone(image); err != nil {
		return nil, err
	}
	s := &snapshot{logs: map[logstore.TopicPartition]*logstore.Copy{}, bytes: emptyBytes}
	if movable, ok := a.opts.Clock.(*clock.Movable); ok {
		s.era = movable.Era()
	}
	partitions, err := a.copied(ctx, image, s)
	if err != nil {
		return nil, err
	}
	if s.offsets, err = a.committedOffsets(ctx); err != nil { // before the records: a group has read what it commits
		return nil, err
	}
	for i := range s.offsets {
		s.bytes += int64(s.offsets[i].Size())
	}
	ends := make([]int64, len(partitions))
	for i, p := range partitions {
		_, _, ends[i], _ = p.Offsets()
		s.bytes += p.Log().SizeBytes()
	}
	if s.bytes > room {
		return nil, refusal(fmt.Sprintf("a snapshot would take %d bytes, and there is room for %d: DELETE /snapshot forgets all others", s.bytes, room))
	}
	for i, p := range partitions {
		if s.logs[p.TopicPartition()], err = p.Log().Copy(ends[i]); err != nil {
			return nil, fmt.Errorf("copying %s: %w", p.TopicPartition(), err)
		}
	}
	return s, nil
}

// isAlone: other brokers' logs are not here.
func (a *API) isAlone(image *metadata.Image) error {
	switch {
	case a.node.Partitions == nil:
		return refusal("this node is a controller, and has no topics")
	case image.BrokerCount() != 1:
		return refusal(fmt.Sprintf("this cluster has %d brokers: only one that is alone can be copied", image.BrokerCount()))
	}
	return nil
}

// copied notes the topics, and returns the partitions whose records are to be copied, when no transaction is open. Those of the
// coordinators are not: their members and transactions would be nobody's.
func (a *API) copied(ctx context.Context, image *metadata.Image, s *snapshot) (list []*replication.Partition, err error) {
	ctx, cancel := context.WithTimeout(ctx, endOfTransactions)
	defer cancel()
	total := 0
	for t := range image.Topics() {
		total += len(t.Partitions)
		s.bytes += topicBytes + partitionBytes*int64(len(t.Partitions))
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = t.Name, int32(len(t.Partitions)), 1
		for name, value := range image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}) {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		s.topics = append(s.topics, topic)
		for i := range t.Partitions {
			if _, isNew := a.node.Partitions.Hosted(t.Name, int32(i)); isNew {
				continue
			}
			p := a.node.Partitions.Partition(t.Name, int32(i))
			if p == nil || p.Log() == nil || p.CheckEpoch(-1) != nil {
				return nil, fmt.Errorf("partition %d of %s cannot be read", i, t.Name)
			}
			if err := transactionsEnded(ctx, p); err != nil {
				return nil, err
			}
			if t.Name != groupcoord.Topic && t.Name != txncoord.Topic {
				list = append(list, p)
			}
		}
	}
	if total > mostCopied {
		return nil, refusal(fmt.Sprintf("there are %d partitions: %d are the most that can be made again at once", total, mostCopied))
	}
	return list, nil
}

func transactionsEnded(ctx context.Context, p *replication.Partition) error {
	changed := make(chan struct{}, 1)
	defer p.Watch(changed)()
	for {
		_, end, stable, _ := p.Offsets()
		if stable == end {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return refusal(fmt.Sprintf("a transaction is open in %s since offset %d: end it before", p.TopicPartition(), stable))
		}
	}
}

// committedOffsets are those of all groups, when all are loaded.
func (a *API) committedOffsets(ctx context.Context) ([]groupcoord.Committed, error) {
	for {
		all, failure := a.node.Groups.Committed(ctx)
		if failure == nil {
			return all, nil
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return nil, fmt.Errorf("reading the offsets of groups: %w", failure)
		}
	}
}

// restore makes all topics again. For clients they are others: they were deleted, and have new ids.
func (a *API) restore(ctx context.Context, s *snapshot) error {
	if err := a.isAlone(a.node.Cluster.Image()); err != nil {
		return err
	}
	copies := maps.Clone(s.logs)
	for _, t := range s.topics {
		if t.Topic != groupcoord.Topic {
			continue
		}
		batches, err := groupcoord.Batches(s.offsets, t.NumPartitions, a.opts.Clock.Now())
		if err != nil {
			return err
		}
		for partition, records := range batches {
			copies[logstore.TopicPartition{Topic: t.Topic, Partition: partition}] = &logstore.Copy{Batches: records}
		}
	}
	a.faults.clear()
	defer a.node.Partitions.Fill(nil)
	for try := 1; ; try++ {
		a.node.Partitions.Fill(nil)
		if err := a.deleteTopics(ctx); err != nil {
			return err
		}
		if movable, ok := a.opts.Clock.(*clock.Movable); ok {
			movable.Relive(s.era)
		}
		a.node.Partitions.Fill(copies)
		err := a.makeAgain(ctx, s.topics)
		if err == nil {
			break
		}
		if !errors.Is(err, kerr.TopicAlreadyExists) || try == mostRestores { // a client may have asked for a topic, which makes it
			return err
		}
	}
	for tp := range copies {
		if p := a.node.Partitions.Partition(tp.Topic, tp.Partition); p == nil || p.CheckEpoch(-1) != nil {
			return fmt.Errorf("%s was not written: the broker's log says why", tp)
		}
	}
	_, err := a.committedOffsets(ctx)
	return err
}

// makeAgain creates topics. After an error some of them may be there.
func (a *API) makeAgain(ctx context.Context, topics []kmsg.CreateTopicsRequestTopic) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis, req.Topics = 7, int32(controllerTimeout.Milliseconds()), topics
	resp, err := a.node.Cluster.Request(ctx, req)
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
