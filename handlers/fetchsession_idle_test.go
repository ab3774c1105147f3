package handlers

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/testutil/clocktest"
	"minikafka/protocol"
	"minikafka/replication"
)

const followedPartitions = 200

// sessionFollower simulates broker 2 following topic "many" in one fetch session. Its manual clock
// prevents periodic sweeps.
type sessionFollower struct {
	*testBroker
	time      *clocktest.Manual
	id, epoch int32
	logEnds   [followedPartitions]int64
	dirty     []int32
}

func newSessionFollower(t *testing.T) *sessionFollower {
	t.Helper()
	f := &sessionFollower{testBroker: newTestBroker(t), time: clocktest.NewManual(time.Now())}
	f.Clock = f.time
	b := metadata.Broker{ID: 2, Epoch: 5, Directories: []metadata.UUID{{2}}}
	records := []metadata.Record{b.Registration(), &metadata.TopicRecord{Name: "many", TopicID: metadata.UUID{9}}}
	for i := range int32(followedPartitions) {
		f.dirty = append(f.dirty, i)
		records = append(records, &metadata.PartitionRecord{
			TopicID:     metadata.UUID{9},
			PartitionID: i,
			Replicas:    []int32{1, 2},
			ISR:         []int32{1, 2},
			Leader:      1,
			Directories: make([]metadata.UUID, 2),
		})
	}
	f.apply(records...)
	require.Len(t, f.fetchOnce(), followedPartitions)
	require.Empty(t, f.fetchOnce())
	return f
}

func (f *sessionFollower) buildRequest(wait int32) *kmsg.FetchRequest {
	req := fetchRequest(0, wait)
	entry := req.Topics[0].Partitions[0]
	req.Version, req.ReplicaState.ID, req.ReplicaState.Epoch, req.SessionID, req.SessionEpoch = 18, 2, 5, f.id, f.epoch
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: metadata.UUID{9}}}
	for _, entry.Partition = range f.dirty {
		entry.FetchOffset = f.logEnds[entry.Partition]
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, entry)
	}
	f.dirty, f.epoch = nil, f.epoch+1
	return req
}

func (f *sessionFollower) applyResponse(result kmsg.Response) (entries []kmsg.FetchResponseTopicPartition) {
	resp := decodeFetchResponse(f.t, result)
	require.Zero(f.t, resp.ErrorCode)
	f.id = resp.SessionID
	for _, topic := range resp.Topics {
		entries = append(entries, topic.Partitions...)
	}
	for _, entry := range entries {
		if len(entry.RecordBatches) > 0 {
			// All batches have the same size and one record.
			f.logEnds[entry.Partition] += int64(len(entry.RecordBatches) / protocol.Batch(entry.RecordBatches).Size())
			f.dirty = append(f.dirty, entry.Partition)
		}
	}
	return entries
}

func (f *sessionFollower) fetchOnce() []kmsg.FetchResponseTopicPartition {
	return f.applyResponse(f.handleFetch(f.t.Context(), &Request{}, f.buildRequest(0)).Response)
}

func (f *sessionFollower) appendOnLeader(partition int32) {
	assert.Zero(f.t, f.produceOne(produceRequest(9, 1, "many", partition, newTestBatch(f.t, false))).ErrorCode)
}

func (f *sessionFollower) leaderReadCount() int64 {
	all, _ := f.Partitions.Stats()
	return all[replication.FetchRequests]
}

func TestFollowerFetchSkipsIdlePartitions(t *testing.T) {
	f := newSessionFollower(t)
	before := f.leaderReadCount()
	_, respCh := f.startDelayedFetch(f.buildRequest(500))
	require.Empty(t, respCh)
	f.appendOnLeader(7)
	entries := f.applyResponse(<-respCh)
	require.Len(t, entries, 1)
	require.NotEmpty(t, entries[0].RecordBatches)
	entries = f.fetchOnce()
	require.Len(t, entries, 1)
	require.EqualValues(t, 1, entries[0].HighWatermark)
	require.Empty(t, f.fetchOnce())
	require.LessOrEqual(t, f.leaderReadCount()-before, int64(4))
}

func TestIdlePartitionsAreReadOnTimerAndMetadataChange(t *testing.T) {
	f := newSessionFollower(t)
	for _, cause := range []func(){
		func() { f.time.Advance(time.Second) },
		func() { f.apply(&metadata.UnfenceBrokerRecord{ID: 2, Epoch: 5}) },
	} {
		before := f.leaderReadCount()
		cause()
		require.Empty(t, f.fetchOnce())
		require.Empty(t, f.fetchOnce())
		require.EqualValues(t, followedPartitions, f.leaderReadCount()-before)
	}
}

func TestPartitionChangeRereadsOnlyThatPartitionForFollower(t *testing.T) {
	f := newSessionFollower(t)
	before := f.leaderReadCount()
	f.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{9}, PartitionID: 3, ISR: []int32{2, 1}})
	require.Empty(t, f.fetchOnce())
	require.Empty(t, f.fetchOnce())
	require.EqualValues(t, 1, f.leaderReadCount()-before)
}

func TestPartitionWithUnfetchedRecordsStaysActive(t *testing.T) {
	f := newSessionFollower(t)
	f.appendOnLeader(7)
	full := f.buildRequest(0)
	f.appendOnLeader(8)
	full.MaxBytes = 1
	require.Len(t, f.applyResponse(f.handleFetch(t.Context(), &Request{}, full).Response), 1)
	f.fetchOnce()
	require.Equal(t, []int64{1, 1}, f.logEnds[7:9])

	f.logEnds[7], f.dirty = 0, []int32{7} // Simulate a follower truncation.
	require.NotEmpty(t, f.fetchOnce()[0].RecordBatches)
}

func TestLeaderChangeOnIdlePartitionCompletesDelayedFetch(t *testing.T) {
	f := newSessionFollower(t)
	_, respCh := f.startDelayedFetch(f.buildRequest(500))
	f.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{9}, PartitionID: 3, Leader: new(int32(2))})
	entries := f.applyResponse(<-respCh)
	require.Len(t, entries, 1)
	require.Equal(t, kerr.NotLeaderForPartition.Code, entries[0].ErrorCode)
}

// Abandoned sessions stay cached until evicted, and every append would wake them.
func TestUnusedFetchSessionStopsWatchingPartitions(t *testing.T) {
	f := newSessionFollower(t)
	s, _ := f.fetchSessions.lookup(f.id)
	_, respCh := f.startDelayedFetch(f.buildRequest(int32(time.Hour.Milliseconds())))
	f.time.Advance(idleWatchTimeout)
	require.Empty(t, f.applyResponse(<-respCh), "the delayed fetch must complete when watching stops")
	for _, p := range s.partitions {
		require.Nil(t, p.watch)
	}
	f.appendOnLeader(7)
	require.Len(t, f.fetchOnce(), 1)
}

// The clock does not advance, so no timeout can hide a lost wake-up.
func TestAppendToIdlePartitionAlwaysWakesFetch(t *testing.T) {
	const producers, each = 4, 500
	f := newSessionFollower(t)
	var all sync.WaitGroup
	defer all.Wait()
	for range producers {
		all.Go(func() {
			for range each {
				f.appendOnLeader(rand.Int32N(followedPartitions))
				time.Sleep(rand.N(100 * time.Microsecond))
			}
		})
	}
	for have := int64(0); have < producers*each; {
		result := f.handleFetch(t.Context(), &Request{}, f.buildRequest(500))
		if result.Response == nil {
			select {
			case result.Response = <-f.startDelayed(result):
			case <-time.After(time.Minute):
				require.FailNow(t, "the follower's fetch was not woken", "replicated %d records", have)
			}
		}
		f.applyResponse(result.Response)
		have = 0
		for _, end := range f.logEnds {
			have += end
		}
	}
}

// The replica fetcher creates a new session for each topic that it starts following.
func TestClosedFetchSessionStopsWatchingPartitions(t *testing.T) {
	f := newSessionFollower(t)
	s, _ := f.fetchSessions.lookup(f.id)
	f.epoch, f.dirty = 0, []int32{0}
	f.fetchOnce()
	require.Eventually(t, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.idle == nil
	}, time.Minute, time.Millisecond)
}

func TestReactivatedPartitionIsServedBeforeBacklog(t *testing.T) {
	f := newSessionFollower(t)
	fetchOneBatch := func() int32 {
		req := f.buildRequest(0)
		req.MaxBytes = 1
		f.applyResponse(f.handleFetch(t.Context(), &Request{}, req).Response)
		return f.dirty[0]
	}
	for i := range int32(10) {
		f.appendOnLeader(i)
	}
	fetchOneBatch()
	f.appendOnLeader(100)
	require.NotEqualValues(t, 100, fetchOneBatch(), "the first active partition must keep its position")
	require.EqualValues(t, 100, fetchOneBatch())
}

// Only the first partition with records may return a batch above its size limit.
func TestAppendsToIdlePartitionsDoNotStarveOversizedBatch(t *testing.T) {
	f := newSessionFollower(t)
	f.appendOnLeader(0)
	f.appendOnLeader(1)
	for i := range int32(4) {
		f.appendOnLeader(100 + i)
		f.dirty = append(f.dirty, 0, 1)
		req := f.buildRequest(0)
		for j := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[j].PartitionMaxBytes = 1
		}
		f.applyResponse(f.handleFetch(t.Context(), &Request{}, req).Response)
	}
	require.Equal(t, []int64{1, 1}, f.logEnds[:2])
}

// Completing the fetch after the whole request saves the follower a round trip.
func TestProduceToSeveralIdlePartitionsCompletesOneFetch(t *testing.T) {
	f := newSessionFollower(t)
	_, respCh := f.startDelayedFetch(f.buildRequest(500))
	var actions replication.ActionQueue
	for partition := range int32(3) {
		req := produceRequest(9, 1, "many", partition, newTestBatch(t, false))
		f.handleProduce(t.Context(), &Request{Actions: &actions}, req)
	}
	require.Empty(t, respCh)
	actions.TryCompleteAll()
	require.Len(t, respCh, 1)
	require.Len(t, f.applyResponse(<-respCh), 3)
}

// sessionConsumer is a consumer of all partitions of a sessionFollower's topic, in its own session.
type sessionConsumer struct{ *sessionFollower }

func newSessionConsumer(t *testing.T, f *sessionFollower) sessionConsumer {
	t.Helper()
	c := sessionConsumer{&sessionFollower{testBroker: f.testBroker}}
	for i := range int32(followedPartitions) {
		c.dirty = append(c.dirty, i)
	}
	for _, want := range []int{followedPartitions, 0} {
		require.Len(t, c.applyResponse(c.handleFetch(t.Context(), &Request{}, c.buildRequest(0)).Response), want)
	}
	return c
}

func (c sessionConsumer) buildRequest(wait int32) *kmsg.FetchRequest {
	req := c.sessionFollower.buildRequest(wait)
	req.ReplicaState.Default()
	return req
}

func TestConsumerFetchReadsOnlyPartitionsWithCommittedRecords(t *testing.T) {
	f := newSessionFollower(t)
	c := newSessionConsumer(t, f)
	before := f.leaderReadCount()
	_, respCh := c.startDelayedFetch(c.buildRequest(500))
	f.appendOnLeader(7)
	require.Equal(t, before, f.leaderReadCount(), "an uncommitted record must not wake the consumer")
	f.fetchOnce()
	f.fetchOnce()
	entries := c.applyResponse(<-respCh)
	require.Len(t, entries, 1)
	require.NotEmpty(t, entries[0].RecordBatches)
	require.LessOrEqual(t, f.leaderReadCount()-before, int64(3))
	require.Zero(t, f.largeFetches.partitions.Load())
}

func TestUnauthorizedClientCannotWaitOnTheIdlePartitionsOfAnotherSession(t *testing.T) {
	f := newSessionFollower(t)
	c := newSessionConsumer(t, f)
	authorizer, err := security.NewAuthorizer(config.New(map[string]string{
		"authorizer.class.name": security.StandardAuthorizer,
	}))
	require.NoError(t, err)
	f.Authorizer = authorizer
	f.Audit = security.NewAuditLogger(f.Logger, time.Now)
	r := &Request{Principal: "User:other"}
	r.auth = f.newAuthContext(API{}, r)
	result := c.handleFetch(t.Context(), r, c.buildRequest(500))
	require.Nil(t, result.Delayed)
	entries := c.applyResponse(result.Response)
	require.Len(t, entries, followedPartitions)
	require.Equal(t, kerr.TopicAuthorizationFailed.Code, entries[0].ErrorCode)
}
