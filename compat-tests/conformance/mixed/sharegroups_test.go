package mixed

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

const (
	queueTopic      = "queue"
	shareStateTopic = "__share_group_state"
	offsetsTopic    = "__consumer_offsets"
)

// The partition leader, the share coordinator and the group coordinator each move between the two
// implementations under load, through all eight combinations. Then the broker with all three roles
// is killed.
func TestShareGroupRolesMoveBetweenImplementations(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	for name, controller := range map[string]brokerproc.Implementation{"minikafka": miniKafka, "apache": apacheKafka} {
		t.Run(name+" controller", func(t *testing.T) {
			c := startCluster(t, controller)
			c.createTopic(c.nodes[0], queueTopic, "1", []int32{1, 2})
			stopProducer := c.startQueueProducer()
			worker := c.startShareWorker("workers")
			worker.awaitProgress()
			for step := range 8 {
				roles := step ^ step>>1 // Gray code: one role moves per step.
				leader, shareCoordinator, groupCoordinator := c.nodes[roles&1], c.nodes[roles>>1&1], c.nodes[roles>>2]
				c.moveLeaders(queueTopic, leader)
				c.moveLeaders(shareStateTopic, shareCoordinator)
				c.moveLeaders(offsetsTopic, groupCoordinator)
				worker.awaitProgress()
				c.checkShareOffsetAdministration(fmt.Sprint("admin-", step))
				t.Logf("partition leader %s, share coordinator %s, group coordinator %s: %s",
					leader.Implementation, shareCoordinator.Implementation, groupCoordinator.Implementation, worker)
			}
			for _, topic := range []string{queueTopic, shareStateTopic} {
				c.moveLeaders(topic, c.nodes[1])
			}
			worker.awaitProgress()
			require.NoError(t, c.nodes[1].Kill())
			c.awaitLeader(queueTopic, c.nodes[0])
			worker.awaitProgress()
			require.NoError(t, c.nodes[1].Run())
			c.awaitInSync()
			worker.stopAndVerify(stopProducer())
			t.Logf("after kill -9 of %s: %s", c.nodes[1].Implementation, worker)
		})
	}
}

// moveLeaders makes n the leader of all partitions of a topic.
func (c *cluster) moveLeaders(topic string, n *node) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		ctx, cancel := c.timeoutContext()
		defer cancel()
		topics, err := c.admin.ListTopicsWithInternal(ctx, topic)
		if err != nil || len(topics[topic].Partitions) == 0 {
			return false
		}
		var assignments kadm.AlterPartitionAssignmentsReq
		var misplaced kadm.TopicsSet
		for _, p := range topics[topic].Partitions {
			if p.Leader != n.ID {
				assignments.Assign(topic, p.Partition, []int32{n.ID, c.otherNode(n).ID})
				misplaced.Add(topic, p.Partition)
			}
		}
		if len(misplaced) > 0 { // The next check detects a failure.
			_, _ = c.admin.AlterPartitionAssignments(ctx, assignments)
			_, _ = c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, misplaced)
		}
		return len(misplaced) == 0
	}, waitTimeout, 100*time.Millisecond, "%s did not become leader of %s", n.Implementation, topic)
}

// checkShareOffsetAdministration has the group coordinator initialize, read and delete state on the
// share coordinator, and read the high watermark from the partition leader.
func (c *cluster) checkShareOffsetAdministration(group string) {
	c.t.Helper()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	offsets := kadm.Offsets{}
	offsets.AddOffset(queueTopic, 0, 7, -1)
	describe := func() (kadm.ShareOffset, bool) {
		described, err := c.admin.DescribeShareGroupOffsets(ctx, group)
		o, ok := described[group].Offsets[queueTopic][0]
		return o, ok && err == nil && o.Err == nil
	}
	require.Eventually(c.t, func() bool {
		results, err := c.admin.AlterShareGroupOffsets(ctx, group, offsets)
		return err == nil && results.Ok()
	}, waitTimeout, 100*time.Millisecond, "failed to alter the offsets of %s", group)
	require.Eventually(c.t, func() bool {
		o, ok := describe()
		return ok && o.StartOffset == 7 && o.Lag > 0
	}, waitTimeout, 100*time.Millisecond, "failed to describe the offsets of %s", group)
	require.Eventually(c.t, func() bool {
		results, err := c.admin.DeleteGroups(ctx, group)
		return err == nil && results.Error() == nil
	}, waitTimeout, 100*time.Millisecond, "failed to delete %s", group)
}

// startQueueProducer produces until stop is called. stop returns the number of records.
func (c *cluster) startQueueProducer() (stop func() int) {
	cl, records := c.Client(kgo.DefaultProduceTopic(queueTopic)), 0
	var stopping atomic.Bool
	done := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && !stopping.Load(); time.Sleep(10 * time.Millisecond) {
			var batch []*kgo.Record
			for range 10 {
				batch = append(batch, kgo.StringRecord("task"))
			}
			err, records = cl.ProduceSync(c.t.Context(), batch...).FirstErr(), records+len(batch)
		}
		done <- err
	}()
	return func() int {
		stopping.Store(true)
		require.NoError(c.t, <-done)
		return records
	}
}

// shareWorker is the only member of a share group. It releases every seventh record once and
// accepts the others, so the persisted state always has gaps.
type shareWorker struct {
	c         *cluster
	group     string
	stop      func()
	ackErrors atomic.Int64

	mu sync.Mutex
	// accepted holds the offsets that the worker has accepted. The value is true once the broker has
	// confirmed that.
	accepted              map[int64]bool
	deliveries, confirmed int
	redelivered           []int64 // Offsets delivered after a confirmed accept.
}

func (c *cluster) startShareWorker(group string) *shareWorker {
	for _, n := range c.nodes {
		req := kmsg.NewPtrAlterConfigsRequest()
		req.Resources = []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: group,
			Configs: []kmsg.AlterConfigsRequestResourceConfig{
				{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")},
				{Name: "share.delivery.count.limit", Value: kmsg.StringPtr("10")},
			},
		}}
		require.Zero(c.t, c.sendRequest(n, req).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode)
	}
	w := &shareWorker{c: c, group: group, accepted: map[int64]bool{}}
	cl := c.Client(kgo.ShareGroup(group), kgo.ConsumeTopics(queueTopic), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, r := range results {
				if r.Err != nil {
					w.ackErrors.Add(1)
				}
			}
		}))
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			w.process(ctx, cl)
		}
	})
	w.stop = func() { cancel(); running.Wait() }
	return w
}

// process polls once, acknowledges the records and waits for the result.
func (w *shareWorker) process(ctx context.Context, cl *kgo.Client) {
	records := cl.PollFetches(ctx).Records()
	errorsBefore := w.ackErrors.Load()
	var accepted []int64
	for _, r := range records {
		if r.Offset%7 == 0 && r.DeliveryCount() == 1 {
			r.Ack(kgo.AckRelease)
		} else {
			r.Ack(kgo.AckAccept)
			accepted = append(accepted, r.Offset)
		}
	}
	confirmed := cl.FlushAcks(ctx) == nil && w.ackErrors.Load() == errorsBefore
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deliveries += len(records)
	for _, r := range records {
		if w.accepted[r.Offset] {
			w.redelivered = append(w.redelivered, r.Offset)
		}
	}
	for _, offset := range accepted {
		if w.accepted[offset] = confirmed; confirmed {
			w.confirmed++
		}
	}
}

// String returns the worker's statistics.
func (w *shareWorker) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return fmt.Sprintf("%d deliveries, %d records accepted, %d failed acknowledgements",
		w.deliveries, len(w.accepted), w.ackErrors.Load())
}

func (w *shareWorker) counts() (accepted, confirmed int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.accepted), w.confirmed
}

// awaitProgress waits for 1,000 further confirmed accepts.
func (w *shareWorker) awaitProgress() {
	w.c.t.Helper()
	_, before := w.counts()
	require.Eventually(w.c.t, func() bool {
		_, confirmed := w.counts()
		return confirmed >= before+1000
	}, waitTimeout, 20*time.Millisecond, "the share group made no progress: %s", w)
}

// stopAndVerify checks that every record is accepted and that none was delivered after a confirmed
// accept.
func (w *shareWorker) stopAndVerify(produced int) {
	w.c.t.Helper()
	require.Eventually(w.c.t, func() bool {
		accepted, _ := w.counts()
		return accepted == produced
	}, waitTimeout, 20*time.Millisecond, "not all %d records were accepted: %s", produced, w)
	require.Eventually(w.c.t, func() bool {
		described, err := w.c.admin.DescribeShareGroupOffsets(w.c.t.Context(), w.group)
		o, ok := described[w.group].Offsets[queueTopic][0]
		return err == nil && ok && o.Lag == 0
	}, waitTimeout, 100*time.Millisecond, "the lag did not reach 0")
	w.stop()
	require.Empty(w.c.t, w.redelivered, "offsets delivered after a confirmed accept")
}
