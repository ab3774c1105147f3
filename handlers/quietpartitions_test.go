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

	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

const followedPartitions = 200

// sessionFollower is broker 2, which follows all partitions of the topic "many" in one session. Time stands still: no sweep comes by itself.
type sessionFollower struct {
	*dataNode
	time      *clock.Manual
	id, epoch int32
	ends      [followedPartitions]int64
	news      []int32
}

func newSessionFollower(t *testing.T) *sessionFollower {
	t.Helper()
	f := &sessionFollower{dataNode: newDataNode(t), time: clock.NewManual(time.Now())}
	f.Clock = f.time
	b := metadata.Broker{ID: 2, Epoch: 5, Directories: []metadata.UUID{{2}}}
	records := []metadata.Record{b.Registration(), &metadata.TopicRecord{Name: "many", TopicID: metadata.UUID{9}}}
	for i := range int32(followedPartitions) {
		f.news = append(f.news, i)
		records = append(records, &metadata.PartitionRecord{
			TopicID: metadata.UUID{9}, PartitionID: i, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1, Directories: make([]metadata.UUID, 2),
		})
	}
	f.apply(records...)
	require.Len(t, f.ask(), followedPartitions)
	require.Empty(t, f.ask())
	return f
}

func (f *sessionFollower) request(wait int32) *kmsg.FetchRequest {
	req := fetchRequest(0, wait)
	row := req.Topics[0].Partitions[0]
	req.Version, req.ReplicaState.ID, req.ReplicaState.Epoch, req.SessionID, req.SessionEpoch = 18, 2, 5, f.id, f.epoch
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: metadata.UUID{9}}}
	for _, row.Partition = range f.news {
		row.FetchOffset = f.ends[row.Partition]
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, row)
	}
	f.news, f.epoch = nil, f.epoch+1
	return req
}

func (f *sessionFollower) take(answer kmsg.Response) (rows []kmsg.FetchResponseTopicPartition) {
	resp := asReceived(f.t, answer)
	require.Zero(f.t, resp.ErrorCode)
	f.id = resp.SessionID
	for _, topic := range resp.Topics {
		rows = append(rows, topic.Partitions...)
	}
	for _, row := range rows {
		if len(row.RecordBatches) > 0 {
			f.ends[row.Partition] += int64(len(row.RecordBatches) / protocol.Batch(row.RecordBatches).Size()) // all batches are alike
			f.news = append(f.news, row.Partition)
		}
	}
	return rows
}

func (f *sessionFollower) ask() []kmsg.FetchResponseTopicPartition {
	return f.take(f.fetch(f.t.Context(), &Request{}, f.request(0)).Now)
}

func (f *sessionFollower) append(partition int32) {
	assert.Zero(f.t, f.produced(produceRequest(9, 1, "many", partition, dataBatch(f.t, false))).ErrorCode)
}

func (f *sessionFollower) reads() int64 {
	all, _ := f.Partitions.Totals()
	return all[replication.Fetches]
}

func TestARecordCostsAFollowersSessionOnlyItsPartition(t *testing.T) {
	f := newSessionFollower(t)
	before := f.reads()
	_, answered := f.delayed(f.request(500))
	require.Empty(t, answered)
	f.append(7)
	rows := f.take(<-answered)
	require.Len(t, rows, 1)
	require.NotEmpty(t, rows[0].RecordBatches)
	rows = f.ask()
	require.Len(t, rows, 1)
	require.EqualValues(t, 1, rows[0].HighWatermark)
	require.Empty(t, f.ask())
	require.LessOrEqual(t, f.reads()-before, int64(4))
}

func TestQuietPartitionsHearOfTheirFollowerNowAndThen(t *testing.T) {
	f := newSessionFollower(t)
	for _, cause := range []func(){
		func() { f.time.Advance(time.Second) },
		func() { f.apply(&metadata.UnfenceBrokerRecord{ID: 2, Epoch: 5}) },
	} {
		before := f.reads()
		cause()
		require.Empty(t, f.ask())
		require.Empty(t, f.ask())
		require.EqualValues(t, followedPartitions, f.reads()-before)
	}
}

func TestRecordsThatAFollowerDidNotTakeComeAgain(t *testing.T) {
	f := newSessionFollower(t)
	f.append(7)
	full := f.request(0)
	f.append(8)
	full.MaxBytes = 1
	require.Len(t, f.take(f.fetch(t.Context(), &Request{}, full).Now), 1)
	f.ask()
	require.Equal(t, []int64{1, 1}, f.ends[7:9])

	f.ends[7], f.news = 0, []int32{7} // it has cut its log
	require.NotEmpty(t, f.ask()[0].RecordBatches)
}

func TestAFetchThatWaitsHearsThatAQuietPartitionHasAnotherLeader(t *testing.T) {
	f := newSessionFollower(t)
	_, answered := f.delayed(f.request(500))
	f.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{9}, PartitionID: 3, Leader: new(int32(2))})
	rows := f.take(<-answered)
	require.Len(t, rows, 1)
	require.Equal(t, kerr.NotLeaderForPartition.Code, rows[0].ErrorCode)
}

// Sessions of followers that are gone stay until their place is needed. Each append would wake all of them.
func TestASessionThatIsNotUsedStopsWatching(t *testing.T) {
	f := newSessionFollower(t)
	s, _ := f.fetchSessions.find(f.id)
	_, answered := f.delayed(f.request(int32(time.Hour.Milliseconds())))
	f.time.Advance(watchedFor)
	require.Empty(t, f.take(<-answered), "it would not be woken any more")
	for _, p := range s.partitions {
		require.Nil(t, p.watch)
	}
	f.append(7)
	require.Len(t, f.ask(), 1)
}

// No time passes here: a wake-up that is lost is lost for good.
func TestNoAppendToAQuietPartitionIsMissed(t *testing.T) {
	const producers, each = 4, 500
	f := newSessionFollower(t)
	var all sync.WaitGroup
	defer all.Wait()
	for range producers {
		all.Go(func() {
			for range each {
				f.append(rand.Int32N(followedPartitions))
				time.Sleep(rand.N(100 * time.Microsecond))
			}
		})
	}
	for have := int64(0); have < producers*each; {
		answer := f.fetch(t.Context(), &Request{}, f.request(500))
		if answer.Now == nil {
			select {
			case answer.Now = <-f.begin(answer):
			case <-time.After(time.Minute):
				require.FailNow(t, "the follower is not told", "it has %d records", have)
			}
		}
		f.take(answer.Now)
		have = 0
		for _, end := range f.ends {
			have += end
		}
	}
}

// Our follower begins a new session with each topic that it is to follow.
func TestASessionThatIsDroppedStopsWatchingAtOnce(t *testing.T) {
	f := newSessionFollower(t)
	s, _ := f.fetchSessions.find(f.id)
	f.epoch, f.news = 0, []int32{0}
	f.ask()
	require.Eventually(t, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.quiet == nil
	}, 10*time.Second, time.Millisecond)
}

func TestARecordOnAQuietPartitionDoesNotWaitBehindThoseThatAreCopied(t *testing.T) {
	f := newSessionFollower(t)
	one := func() int32 {
		req := f.request(0)
		req.MaxBytes = 1
		f.take(f.fetch(t.Context(), &Request{}, req).Now)
		return f.news[0]
	}
	for i := range int32(10) {
		f.append(i)
	}
	one()
	f.append(100)
	require.NotEqualValues(t, 100, one(), "the first keeps its turn")
	require.EqualValues(t, 100, one())
}

// A batch above its partition's limit is given only to the first partition that has records.
func TestALargeBatchIsNotPassedForEverByPartitionsThatWereQuiet(t *testing.T) {
	f := newSessionFollower(t)
	f.append(0)
	f.append(1)
	for i := range int32(4) {
		f.append(100 + i)
		f.news = append(f.news, 0, 1)
		req := f.request(0)
		for j := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[j].PartitionMaxBytes = 1
		}
		f.take(f.fetch(t.Context(), &Request{}, req).Now)
	}
	require.Equal(t, []int64{1, 1}, f.ends[:2])
}
