package handlers

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/clock"
	"minikafka/internal/testtier"
	"minikafka/internal/vfs"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/txncoord"
)

// dataNode is handlers over real partitions in memory. Topic t has one partition, topic id 7.
type dataNode struct {
	*Handlers
	t      testing.TB
	replay *metadata.Replay
}

func newDataNode(t testing.TB) *dataNode {
	t.Helper()
	properties := config.Dev("/d")
	properties["replica.lag.time.max.ms"] = "86400000" // there is no controller that could be told of a slow follower
	values, err := config.Static(properties)
	require.NoError(t, err)
	log := slog.New(slog.DiscardHandler)
	store, err := logstore.Open(context.Background(), logstore.Options{FS: vfs.NewMem(), Clock: clock.Real(), Logger: log, Dirs: []string{"/d"}, NodeID: 1})
	require.NoError(t, err)
	t.Cleanup(func() { _ = store.Close(-1) })
	n := &dataNode{t: t, replay: metadata.NewReplay(metadata.Empty("c"))}
	get := func() *config.Values { return values }
	n.Handlers = &Handlers{
		NodeID: 1, Logger: log, Clock: clock.Real(), Config: get, Image: func() *metadata.Image { return n.replay.Image() }, Store: store,
		Partitions: replication.NewManager(replication.Options{Store: store, NodeID: 1, Clock: clock.Real(), Logger: log, Config: get}),
	}
	n.apply(&metadata.TopicRecord{Name: "t", TopicID: metadata.UUID{7}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{7}, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: []metadata.UUID{metadata.UnassignedDirectory}})
	return n
}

func (n *dataNode) apply(records ...metadata.Record) {
	n.t.Helper()
	image, delta, err := n.replay.Batch(records, metadata.Position{Offset: n.replay.Image().Offset + int64(len(records)), Epoch: 1})
	require.NoError(n.t, err)
	n.Partitions.Apply(image, delta)
}

func dataBatch(t testing.TB, transactional bool) []byte {
	t.Helper()
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(time.Now().UnixMilli(), []byte("key"), []byte("value"), nil)
	out, err := b.AppendTo(nil)
	require.NoError(t, err)
	if transactional {
		out[22] |= 0x10
		protocol.Batch(out).SetCRC()
	}
	return out
}

func produceRequest(version, acks int16, topic string, partition int32, records []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = version, acks, 1000
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}},
	}}
	if version >= 13 {
		req.Topics[0].Topic, req.Topics[0].TopicID = "", [16]byte{topic[0]}
	}
	return req
}

func (n *dataNode) produced(req *kmsg.ProduceRequest) kmsg.ProduceResponseTopicPartition {
	n.t.Helper()
	resp := n.produce(context.Background(), &Request{}, req).Now
	return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

func TestProduceAnswersPerPartition(t *testing.T) {
	n := newDataNode(t)
	row := n.produced(produceRequest(9, -1, "t", 0, dataBatch(t, false)))
	require.Equal(t, []int64{0, 0, -1, 0}, []int64{int64(row.ErrorCode), row.BaseOffset, row.LogAppendTime, row.LogStartOffset})
	row = n.produced(produceRequest(13, 1, "\x07", 0, dataBatch(t, false)))
	require.Equal(t, []int64{0, 1}, []int64{int64(row.ErrorCode), row.BaseOffset})

	broken := dataBatch(t, false)
	broken[len(broken)-1] ^= 1
	for _, c := range []struct {
		req  *kmsg.ProduceRequest
		want *kerr.Error
	}{
		{produceRequest(9, 1, "u", 0, dataBatch(t, false)), kerr.UnknownTopicOrPartition},
		{produceRequest(9, 1, "..", 0, dataBatch(t, false)), kerr.UnknownTopicOrPartition},
		{produceRequest(9, 1, "t", 1, dataBatch(t, false)), kerr.UnknownTopicOrPartition},
		{produceRequest(13, 1, "\x08", 0, dataBatch(t, false)), kerr.UnknownTopicID},
		{produceRequest(9, 5, "t", 0, dataBatch(t, false)), kerr.InvalidRequiredAcks},
		{produceRequest(9, 5, "t", 0, nil), kerr.InvalidRecord},
		{produceRequest(9, 1, "t", 0, broken), kerr.CorruptMessage},
		{produceRequest(9, 1, "t", 0, dataBatch(t, true)), kerr.TransactionalIDAuthorizationFailed},
	} {
		row := n.produced(c.req)
		require.Equal(t, c.want.Code, row.ErrorCode, c.want.Message)
		require.Equal(t, []int64{-1, -1, -1}, []int64{row.BaseOffset, row.LogAppendTime, row.LogStartOffset})
	}
}

// TestRecordsOfADeletedTopicDoNotGoToTheNextOne: a topic is deleted, and made again under its name, while a request with its id
// waits for the transaction's coordinator.
func TestRecordsOfADeletedTopicDoNotGoToTheNextOne(t *testing.T) {
	n := newDataNode(t)
	before := n.replay.Image()
	n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}}, &metadata.TopicRecord{Name: "t", TopicID: metadata.UUID{8}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{8}, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: []metadata.UUID{metadata.UnassignedDirectory}})
	n.Image = func() *metadata.Image { return before }
	row := n.produced(produceRequest(13, 1, "\x07", 0, dataBatch(t, false)))
	require.Equal(t, kerr.UnknownTopicID.Code, row.ErrorCode)
	require.Zero(t, n.Partitions.Partition("t", 0).Log().LogEndOffset())
}

// refusing is a transaction coordinator that adds no partition.
type refusing struct{ code *kerr.Error }

func (r refusing) AddPartitions(_ context.Context, add txncoord.Add) map[txncoord.TopicPartition]*kerr.Error {
	refused := map[txncoord.TopicPartition]*kerr.Error{}
	for _, tp := range add.Partitions {
		refused[tp] = r.code
	}
	return refused
}

func TestProducerIsToldOfItsTransactionInItsWords(t *testing.T) {
	n := newDataNode(t)
	for _, c := range []struct{ said, v10, v11, v12 *kerr.Error }{
		{kerr.NotCoordinator, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas},
		{kerr.CoordinatorLoadInProgress, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas},
		{kerr.CoordinatorNotAvailable, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas},
		{kerr.NetworkException, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas},
		{kerr.ConcurrentTransactions, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas, kerr.ConcurrentTransactions},
		{kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch},
		{kerr.TransactionAbortable, kerr.InvalidTxnState, kerr.TransactionAbortable, kerr.TransactionAbortable},
		{kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping},
	} {
		n.Adding = refusing{c.said}
		for version, want := range map[int16]*kerr.Error{10: c.v10, 11: c.v11, 12: c.v12} {
			req, id := produceRequest(version, 1, "t", 0, dataBatch(t, true)), "x"
			req.TransactionID = &id
			require.Equal(t, want.Code, n.produced(req).ErrorCode, "%s in version %d", c.said.Message, version)
		}
	}
}

func TestOnlyTheAdminClientProducesToInternalTopics(t *testing.T) {
	n := newDataNode(t)
	n.apply(&metadata.TopicRecord{Name: offsetsTopic, TopicID: metadata.UUID{9}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{9}, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: []metadata.UUID{{1}}})
	for client, want := range map[string]int16{"": kerr.InvalidTopicException.Code, adminClientID: 0} {
		req := produceRequest(9, 1, offsetsTopic, 0, dataBatch(t, false))
		resp := n.produce(context.Background(), &Request{Header: protocol.Header{ClientID: client}}, req).Now
		require.Equal(t, want, resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, "client id %q", client)
	}
}

func TestProduceWithoutAcksHasNoAnswer(t *testing.T) {
	n := newDataNode(t)
	require.Zero(t, n.produce(context.Background(), &Request{}, produceRequest(9, 0, "t", 0, dataBatch(t, false))))
	answer := n.produce(context.Background(), &Request{}, produceRequest(9, 0, "u", 0, dataBatch(t, false)))
	require.ErrorIs(t, answer.Close, ErrUnknownTopic)
}

func TestProduceTimesOutWhenFollowersDoNotFetch(t *testing.T) {
	n := newDataNode(t)
	n.apply(&metadata.TopicRecord{Name: "r", TopicID: metadata.UUID{9}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{9}, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1, Directories: []metadata.UUID{metadata.UnassignedDirectory, metadata.UnassignedDirectory}})
	req := produceRequest(9, -1, "r", 0, dataBatch(t, false))
	req.TimeoutMillis = 10
	row := (<-n.begin(n.produce(context.Background(), &Request{}, req))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	require.Equal(t, kerr.RequestTimedOut.Code, row.ErrorCode)
	require.Zero(t, row.BaseOffset, "the records stay")
}

// A producer that is told where to go on does not have to ask, which may take it a second while a broker stops.
func TestProducerThatWaitsIsToldOfTheNewLeader(t *testing.T) {
	n := newDataNode(t)
	n.apply(&metadata.TopicRecord{Name: "r", TopicID: metadata.UUID{9}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{9}, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1, Directories: make([]metadata.UUID, 2)})
	answered := n.begin(n.produce(context.Background(), &Request{}, produceRequest(10, -1, "r", 0, dataBatch(t, false))))
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{9}, Leader: new(int32(2))})
	row := (<-answered).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	require.Equal(t, kerr.NotLeaderForPartition.Code, row.ErrorCode)
	require.EqualValues(t, 2, row.CurrentLeader.LeaderID)
	require.EqualValues(t, 1, row.CurrentLeader.LeaderEpoch)
}

// Nobody's goroutine waits for replicas: the fetch that says that the last one has the records answers the producer.
func TestFollowerThatCommitsAnswersTheProducer(t *testing.T) {
	n := newDataNode(t)
	n.apply(&metadata.TopicRecord{Name: "r", TopicID: metadata.UUID{9}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{9}, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, Leader: 1, Directories: make([]metadata.UUID, 3)})
	answered := n.begin(n.produce(context.Background(), &Request{}, produceRequest(9, -1, "r", 0, dataBatch(t, false))))
	for _, replica := range []int32{2, 3} {
		require.Empty(t, answered, "before replica %d has the record", replica)
		req := fetchRequest(1, 60000)
		req.Topics[0].Topic, req.ReplicaID = "r", replica
		var woken replication.Woken
		require.NotNil(t, n.fetch(context.Background(), &Request{Woken: &woken}, req).Delayed)
		require.False(t, woken.Any(), "it is looked at before the follower is answered")
	}
	require.Len(t, answered, 1)
	require.Zero(t, (<-answered).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

// Whoever reaches the listener can say that it is a later life of a follower.
func TestLifeOfAFollowerThatNobodyKnowsCountsForNothing(t *testing.T) {
	n := newDataNode(t)
	second := metadata.Broker{ID: 2, Epoch: 5, Directories: []metadata.UUID{{8}}}
	n.apply(second.Registration(), &metadata.TopicRecord{Name: "r", TopicID: metadata.UUID{9}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{9}, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1, Directories: []metadata.UUID{metadata.UnassignedDirectory, metadata.UnassignedDirectory}})
	n.produced(produceRequest(9, 1, "r", 0, dataBatch(t, false)))
	for _, c := range []struct{ epoch, highWatermark int64 }{{99, 0}, {5, 1}} {
		req := fetchRequest(1, 0)
		req.Version, req.ReplicaState.ID, req.ReplicaState.Epoch, req.Topics[0].TopicID = 17, 2, c.epoch, [16]byte{9}
		row := n.fetch(context.Background(), &Request{}, req).Now.(*protocol.FetchResponse).Topics[0].Partitions[0]
		require.Zero(t, row.ErrorCode, "epoch %d", c.epoch)
		require.Equal(t, c.highWatermark, row.HighWatermark, "epoch %d", c.epoch)
	}
}

func fetchRequest(offset int64, wait int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 12, wait, 1, 1<<20
	row := kmsg.NewFetchRequestTopicPartition()
	row.FetchOffset, row.PartitionMaxBytes = offset, 1<<20
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{row}}}
	return req
}

// asReceived is a fetch's response as its client decodes it.
func asReceived(t testing.TB, resp kmsg.Response) *kmsg.FetchResponse {
	t.Helper()
	got := kmsg.NewPtrFetchResponse()
	got.Version = resp.GetVersion()
	require.NoError(t, got.ReadFrom(resp.AppendTo(nil)))
	return got
}

// delayed begins a fetch that has to wait; its response comes by the channel.
func (n *dataNode) delayed(req *kmsg.FetchRequest) (Delayed, <-chan kmsg.Response) {
	n.t.Helper()
	answer := n.fetch(context.Background(), &Request{}, req)
	return answer.Delayed, n.begin(answer)
}

// begin begins to wait for a response.
func (n *dataNode) begin(answer Answer) <-chan kmsg.Response {
	n.t.Helper()
	answered := make(chan kmsg.Response, 2)
	require.NotNil(n.t, answer.Delayed)
	answer.Delayed.Begin(func(look func() kmsg.Response) {
		if resp := look(); resp != nil {
			answered <- resp
		}
	})
	return answered
}

func TestFetchWaitsForRecordsAndForNothingElse(t *testing.T) {
	n := newDataNode(t)
	_, answered := n.delayed(fetchRequest(0, 60000))
	n.produced(produceRequest(9, 1, "t", 0, dataBatch(t, false)))
	got := (<-answered).(*protocol.FetchResponse)
	require.Len(t, got.Sources, 1)
	require.Equal(t, len(dataBatch(t, false)), got.Sources[0].Size())
	require.EqualValues(t, 1, got.Topics[0].Partitions[0].HighWatermark)
	got.Sources[0].Release()

	for name, c := range map[string]struct {
		change func(*kmsg.FetchRequest)
		want   *kerr.Error
	}{
		"beyond the end":       {func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].FetchOffset = 9 }, kerr.OffsetOutOfRange},
		"newer epoch":          {func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].CurrentLeaderEpoch = 3 }, kerr.UnknownLeaderEpoch},
		"not a follower":       {func(r *kmsg.FetchRequest) { r.ReplicaID = 5 }, kerr.NotLeaderForPartition},
		"with a leader epoch":  {func(r *kmsg.FetchRequest) { r.ReplicaID, r.Topics[0].Partitions[0].CurrentLeaderEpoch = 5, 0 }, kerr.UnknownLeaderEpoch},
		"unknown topic":        {func(r *kmsg.FetchRequest) { r.Topics[0].Topic = "u" }, kerr.UnknownTopicOrPartition},
		"unknown id":           {func(r *kmsg.FetchRequest) { r.Version = 13 }, kerr.UnknownTopicID},
		"epoch that ended ago": {func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].LastFetchedEpoch = 4 }, kerr.OffsetOutOfRange},
	} {
		req := fetchRequest(1, 60000)
		c.change(req)
		resp := n.fetch(context.Background(), &Request{}, req).Now
		row := asReceived(t, resp).Topics[0].Partitions[0]
		require.Equal(t, c.want.Code, row.ErrorCode, name)
		require.Equal(t, []int64{-1, -1, -1}, []int64{row.HighWatermark, row.LastStableOffset, row.LogStartOffset}, name)
	}
}

// TestLargeFetchesWaitBrieflyWhereOthersTakeAllRoom: partitions that are not there take memory as well.
func TestLargeFetchesWaitBrieflyWhereOthersTakeAllRoom(t *testing.T) {
	n := newDataNode(t)
	large := fetchRequest(0, 24*60*60*1000)
	for i := range int32(60_000) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = i
		large.Topics[0].Partitions = append(large.Topics[0].Partitions, p)
	}
	first, answered := n.delayed(large)
	_, brief := n.delayed(large)
	require.Len(t, asReceived(t, <-brief).Topics[0].Partitions, 60_000)
	select {
	case <-answered:
		t.Fatal("the first has room")
	default:
	}
	first.End()
	<-answered
	require.Eventually(t, func() bool { return n.waiting.partitions.Load() == 0 }, time.Minute, time.Millisecond)
}

func TestFetchThatWaitsIsToldOfDeletion(t *testing.T) {
	n := newDataNode(t)
	_, answered := n.delayed(fetchRequest(0, 60000))
	n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
	require.Equal(t, kerr.UnknownTopicOrPartition.Code, (<-answered).(*protocol.FetchResponse).Topics[0].Partitions[0].ErrorCode)
}

// A session's next request ends the wait of the one before. Else each of them, of a few bytes, would keep room for all
// partitions of the session for as long as it may wait.
func TestSessionHasOneFetchThatWaits(t *testing.T) {
	n := newDataNode(t)
	first := fetchRequest(0, 0)
	first.SessionEpoch = 0
	id := n.fetch(context.Background(), &Request{}, first).Now.(*protocol.FetchResponse).SessionID
	require.NotZero(t, id)
	next := func(epoch int32) *kmsg.FetchRequest {
		req := fetchRequest(0, math.MaxInt32)
		req.SessionID, req.SessionEpoch, req.Topics = id, epoch, nil
		return req
	}
	begunLate := n.fetch(context.Background(), &Request{}, next(1)).Delayed
	_, second := n.delayed(next(2))
	answered := make(chan kmsg.Response, 1)
	begunLate.Begin(func(look func() kmsg.Response) { answered <- look() })
	_, third := n.delayed(next(3))
	for _, old := range []<-chan kmsg.Response{answered, second} {
		select {
		case resp := <-old:
			require.Equal(t, kerr.InvalidFetchSessionEpoch.Code, resp.(*protocol.FetchResponse).ErrorCode)
		default:
			t.Fatal("it waits on")
		}
	}
	n.produced(produceRequest(9, 1, "t", 0, dataBatch(t, false)))
	got := (<-third).(*protocol.FetchResponse)
	require.Zero(t, got.ErrorCode)
	got.Sources[0].Release()
	require.Nil(t, n.fetchSessions.byID[id].waiting, "nothing is kept of an answered one")
}

// An appender that answers waiting fetches itself does it when it looks, not while it appends.
func TestAppenderLooksAtTheFetchThatItWoke(t *testing.T) {
	n := newDataNode(t)
	_, answered := n.delayed(fetchRequest(0, 60000))
	var woken replication.Woken
	require.NotNil(t, n.produce(context.Background(), &Request{Woken: &woken}, produceRequest(9, -1, "t", 0, dataBatch(t, false))).Now)
	require.True(t, woken.Any())
	require.Empty(t, answered)
	woken.Look()
	require.False(t, woken.Any())
	got := (<-answered).(*protocol.FetchResponse)
	require.Len(t, got.Sources, 1)
	got.Sources[0].Release()
}

// Whatever wakes a fetch, and however often at once, it has one answer, and no partition remembers it.
func TestFetchThatManyWakeIsAnsweredOnce(t *testing.T) {
	n := newDataNode(t)
	for range 200 {
		_, _, _, end := n.Partitions.Partition("t", 0).Offsets()
		req := fetchRequest(end, 60000)
		d, answered := n.delayed(req)
		var wg sync.WaitGroup
		for i := range 4 {
			wg.Go(func() {
				if i == 0 {
					d.End()
					return
				}
				var woken replication.Woken
				n.produce(context.Background(), &Request{Woken: &woken}, produceRequest(9, 1, "t", 0, dataBatch(t, false)))
				woken.Look()
			})
		}
		wg.Wait()
		for _, source := range (<-answered).(*protocol.FetchResponse).Sources {
			if source != nil {
				source.Release()
			}
		}
		require.Empty(t, answered)
	}
}

func TestFetchSessionAnswersOnlyWhatIsNew(t *testing.T) {
	n := newDataNode(t)
	full := fetchRequest(0, 0)
	full.SessionEpoch = 0
	resp := n.fetch(context.Background(), &Request{}, full).Now
	first := resp.(*protocol.FetchResponse)
	require.Positive(t, first.SessionID)
	require.Len(t, first.Topics, 1)
	next := func(epoch int32) *protocol.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.MinBytes, req.MaxBytes, req.SessionID, req.SessionEpoch = 12, 1, 1<<20, first.SessionID, epoch
		resp := n.fetch(context.Background(), &Request{}, req).Now
		return resp.(*protocol.FetchResponse)
	}
	require.Empty(t, next(1).Topics)
	n.produced(produceRequest(9, 1, "t", 0, dataBatch(t, false)))
	got := next(2)
	require.Len(t, got.Topics, 1)
	got.Sources[0].Release()
	require.Equal(t, kerr.InvalidFetchSessionEpoch.Code, next(2).ErrorCode)
}

// TestSessionHoldsLittleOfWhatThereIsNot: a client may wait for topics that are to come, but not for tens of thousands: it goes on
// without a session.
func TestSessionHoldsLittleOfWhatThereIsNot(t *testing.T) {
	n := newDataNode(t)
	ask := func(id, epoch int32, unknown int) *kmsg.FetchResponse {
		req := fetchRequest(0, 0)
		req.SessionID, req.SessionEpoch = id, epoch
		for i := range unknown {
			topic := req.Topics[0]
			topic.Topic = "u" + strconv.Itoa(i)
			req.Topics = append(req.Topics, topic)
		}
		return asReceived(t, n.fetch(context.Background(), &Request{}, req).Now)
	}
	first := ask(0, 0, mostRefusedInSession)
	require.Len(t, first.Topics, 1+mostRefusedInSession)
	require.NotZero(t, first.SessionID)
	n.apply(&metadata.TopicRecord{Name: "u5", TopicID: metadata.UUID{9}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{9}, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: make([]metadata.UUID, 1)})
	n.produced(produceRequest(9, 1, "u5", 0, dataBatch(t, false)))
	next := ask(first.SessionID, 1, 0)
	require.Equal(t, "u5", next.Topics[0].Topic, "it is there now")
	require.NotEmpty(t, next.Topics[0].Partitions[0].RecordBatches)
	require.Len(t, next.Topics, mostRefusedInSession, "errors are told each time")

	require.Equal(t, kerr.FetchSessionIDNotFound.Code, ask(first.SessionID, 2, mostRefusedInSession+2).ErrorCode)
	require.Empty(t, n.fetchSessions.byID)
	full := ask(0, 0, mostRefusedInSession+2)
	require.Len(t, full.Topics, 3+mostRefusedInSession)
	require.Zero(t, full.SessionID)
}

// TestLookupsByTimeDecompressWithinOneLimit: a request of a kilobyte took five seconds of processor time. A client that asks for the rest
// again gets it, also one that asks for everything again.
func TestLookupsByTimeDecompressWithinOneLimit(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	n := newDataNode(t)
	var b protocol.Builder
	o := protocol.NoProducer()
	o.Codec = protocol.CodecZstd
	b.Reset(o)
	now := time.Now().UnixMilli()
	b.Append(now-1, nil, make([]byte, 130<<20), nil)
	b.Append(now, nil, nil, nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 4
	for i, topic := range []string{"x", "y", "z"} {
		id := metadata.UUID{byte(20 + i)}
		n.apply(&metadata.TopicRecord{Name: topic, TopicID: id},
			&metadata.PartitionRecord{TopicID: id, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: make([]metadata.UUID, 1)})
		require.Zero(t, n.produced(produceRequest(9, 1, topic, 0, slices.Clone(batch))).ErrorCode)
		row := kmsg.NewListOffsetsRequestTopicPartition()
		row.Timestamp = now
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{row}})
	}
	for _, last := range [][]int64{{int64(kerr.LeaderNotAvailable.Code), -1}, {0, 1}} {
		resp := n.listOffsets(context.Background(), &Request{}, req).Now.(*kmsg.ListOffsetsResponse)
		for i, want := range [][]int64{{0, 1}, {0, 1}, last} {
			row := resp.Topics[i].Partitions[0]
			require.Equal(t, want, []int64{int64(row.ErrorCode), row.Offset}, "topic %d", i)
		}
	}
}

func TestListOffsetsAndDeleteRecords(t *testing.T) {
	n := newDataNode(t)
	for range 3 {
		n.produced(produceRequest(9, 1, "t", 0, dataBatch(t, false)))
	}
	list := func(version int16, timestamp int64) (code int16, offset int64) {
		req := kmsg.NewPtrListOffsetsRequest()
		req.Version = version
		row := kmsg.NewListOffsetsRequestTopicPartition()
		row.Timestamp = timestamp
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{row}}}
		resp := n.listOffsets(context.Background(), &Request{}, req).Now
		got := resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		return got.ErrorCode, got.Offset
	}
	for _, c := range []struct {
		version         int16
		timestamp, want int64
		code            int16
	}{
		{1, -1, 3, 0}, {1, -2, 0, 0}, {6, -3, -1, 35}, {8, -4, 0, 0}, {9, -5, -1, 0}, {11, -6, -1, 0}, {10, -6, -1, 35},
		{11, -7, -1, 35}, {5, time.Now().Add(time.Hour).UnixMilli(), -1, 0}, {5, 0, 0, 0},
	} {
		code, offset := list(c.version, c.timestamp)
		require.Equal(t, []int64{int64(c.code), c.want}, []int64{int64(code), offset}, "%v", c)
	}
	for _, c := range [][3]int64{{2, 0, 2}, {-2, 1, -1}, {-1, 0, 3}, {1, 0, 3}} { // offset, code, low watermark
		req := kmsg.NewPtrDeleteRecordsRequest()
		twice := []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 99}, {Offset: c[0]}} // the last row counts
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: twice}}
		resp := n.deleteRecords(context.Background(), &Request{}, req).Now
		rows := resp.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions
		require.Len(t, rows, 1)
		require.Equal(t, c[1:], []int64{int64(rows[0].ErrorCode), rows[0].LowWatermark})
	}
	_, offset := list(1, -2)
	require.EqualValues(t, 3, offset)
}

func TestDeleteRecordsWaitsForTheLiveReplicas(t *testing.T) {
	n := newDataNode(t)
	n.apply(&metadata.RegisterBrokerRecord{BrokerID: 2, BrokerEpoch: 5})
	n.apply(&metadata.TopicRecord{Name: "r", TopicID: metadata.UUID{9}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{9}, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1, Directories: []metadata.UUID{metadata.UnassignedDirectory, metadata.UnassignedDirectory}})
	n.produced(produceRequest(9, 1, "r", 0, dataBatch(t, false)))
	p := n.Partitions.Partition("r", 0)
	ask := func(timeout int32) Answer {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = timeout
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "r", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}}
		return n.deleteRecords(context.Background(), &Request{}, req)
	}
	answered := func(resp kmsg.Response) []int64 {
		row := resp.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
		return []int64{int64(row.ErrorCode), row.LowWatermark}
	}
	fetched := func(logStart int64) {
		f := replication.FollowerFetch{Replica: 2, BrokerEpoch: 5, Offset: 1, LastEpoch: 0, LogStart: logStart, Eligible: true}
		require.NoError(t, p.Fetched(f, 0))
	}
	fetched(0)
	require.Equal(t, []int64{int64(kerr.RequestTimedOut.Code), 0}, answered(ask(10).Later(context.Background())))
	waiting := ask(60_000).Later
	done := make(chan kmsg.Response, 1)
	go func() { done <- waiting(context.Background()) }()
	fetched(0)
	require.Empty(t, done)
	fetched(1)
	require.Equal(t, []int64{0, 1}, answered(<-done))
	require.Equal(t, []int64{0, 1}, answered(ask(10).Now))
}

func BenchmarkProduceHandler(b *testing.B) {
	n := newDataNode(b)
	batch, r, ctx := dataBatch(b, false), &Request{}, context.Background()
	req := produceRequest(9, -1, "t", 0, batch)
	b.ReportAllocs()
	for b.Loop() {
		protocol.Batch(batch).SetBaseOffset(0)
		if resp := n.produce(ctx, r, req).Now; resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode != 0 {
			b.Fatal("refused")
		}
	}
}

func BenchmarkFetchHandler(b *testing.B) {
	n := newDataNode(b)
	n.produced(produceRequest(9, 1, "t", 0, dataBatch(b, false)))
	req, r, ctx := fetchRequest(0, 0), &Request{}, context.Background()
	b.ReportAllocs()
	for b.Loop() {
		resp := n.fetch(ctx, r, req).Now
		resp.(*protocol.FetchResponse).Sources[0].Release()
	}
}
