package handlers

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/history"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// enableActivity starts an empty history. Its clock is stopped, so all consecutive actions merge.
func (n *testBroker) enableActivity() {
	now := time.Now()
	n.Activity = activity.NewStore(1, func() time.Time { return now })
}

func (n *testBroker) recordedEvents() (list []string) {
	for _, e := range n.Activity.Snapshot().Events {
		list = append(list, fmt.Sprintf("%s %s-%d %d..%d", e.Kind, e.Topic, e.Partition, e.Offset, e.End))
	}
	return list
}

// buildBatch returns a batch of three records with values of the given size.
func buildBatch(t testing.TB, o protocol.BuilderOptions, valueBytes int) []byte {
	var b protocol.Builder
	b.Reset(o)
	for range 3 {
		b.Append(time.Now().UnixMilli(), nil, make([]byte, valueBytes), nil)
	}
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	return batch
}

func TestProduceRecordsAppendsAndDuplicates(t *testing.T) {
	n := newTestBroker(t)
	n.enableActivity()
	for range 2 { // The second batch is a duplicate.
		batch := buildBatch(t, protocol.BuilderOptions{ProducerID: 5}, 1)
		require.Zero(t, n.produceOne(produceRequest(9, -1, "t", 0, batch)).ErrorCode)
	}
	n.handleProduce(t.Context(), &Request{}, produceRequest(9, 0, "t", 0, newTestBatch(t, false)))
	require.NotZero(t, n.produceOne(produceRequest(9, 1, "t", 0, []byte("corrupt"))).ErrorCode)
	require.Equal(t, []string{"produced t-0 0..4", "deduplicated t-0 0..3"}, n.recordedEvents())
	require.EqualValues(t, 4, n.Activity.Snapshot().Events[0].Records)
}

func TestProduceRecordsRetriesAndExpiredBatches(t *testing.T) {
	n := newTestBroker(t)
	now := time.Now()
	n.Activity = activity.NewStore(1, func() time.Time { return now })
	send := func(connection uint64, value string, createdAt time.Time) activity.Cause {
		var b protocol.Builder
		b.Reset(protocol.NoProducer())
		b.Append(createdAt.UnixMilli(), nil, []byte(value), nil)
		batch, err := b.AppendTo(nil)
		require.NoError(t, err)
		n.handleProduce(t.Context(), &Request{ConnectionID: connection}, produceRequest(9, 1, "t", 0, batch))
		events := n.Activity.Snapshot().Events
		return events[len(events)-1].Cause
	}
	createdAt := now.Add(time.Second)
	for connection := range uint64(2) {
		n.Activity.Record(activity.Event{Kind: activity.Connected, Connection: connection + 1})
		now = now.Add(time.Minute)
	}
	require.Empty(t, send(1, "tea", createdAt))
	require.Empty(t, send(1, "tea", createdAt))
	require.Empty(t, send(2, "mate", createdAt))
	require.Equal(t, activity.CauseRetry, send(2, "tea", createdAt))
	require.Empty(t, send(2, "tea", now.AddDate(0, 0, -6)))
	require.Equal(t, activity.CauseExpired, send(2, "tea", now.AddDate(0, 0, -8)))
}

func TestFetchedEndsAfterLastCompleteBatch(t *testing.T) {
	n := newTestBroker(t)
	for _, valueBytes := range []int{10, 2000, 40_000, 10} {
		for range 15 {
			n.produceOne(produceRequest(9, 1, "t", 0, buildBatch(t, protocol.NoProducer(), valueBytes)))
		}
	}
	for _, offset := range []int64{0, 4, 50, 100, 179} {
		for _, maxBytes := range []int32{1, 500, 70_000, 90_000, 200_000, 260_000, 10 << 20} {
			n.enableActivity()
			req := fetchRequest(offset, 0)
			req.MaxBytes = maxBytes
			req.Topics[0].Partitions[0].PartitionMaxBytes = maxBytes
			resp := decodeFetchResponse(t, n.handleFetch(t.Context(), &Request{}, req).Response)

			var end int64
			batch, rest, err := protocol.NextBatch(resp.Topics[0].Partitions[0].RecordBatches)
			for err == nil {
				end = batch.NextOffset()
				batch, rest, err = protocol.NextBatch(rest)
			}
			require.Equal(t, []string{fmt.Sprintf("fetched t-0 %d..%d", offset, end)}, n.recordedEvents(), maxBytes)
		}
	}
}

func TestLongPollRecordsWaitingAtItsStart(t *testing.T) {
	n := newTestBroker(t)
	n.enableActivity()
	_, respCh := n.startDelayedFetch(fetchRequest(0, 60_000))
	require.Equal(t, []string{"waiting t-0 0..0"}, n.recordedEvents())
	n.produceOne(produceRequest(9, 1, "t", 0, newTestBatch(t, false)))
	decodeFetchResponse(t, <-respCh)
	require.ElementsMatch(t, []string{"waiting t-0 0..0", "produced t-0 0..1", "fetched t-0 0..1"}, n.recordedEvents())
}

func TestFetchSessionRecordsConsumerButNotFollower(t *testing.T) {
	f := newSessionFollower(t)
	f.enableActivity()
	c := newSessionConsumer(t, f)
	require.Len(t, f.recordedEvents(), followedPartitions)

	f.enableActivity()
	f.appendOnLeader(7)
	f.fetchOnce()
	f.fetchOnce()
	for _, entries := range []int{1, 0} { // The second response omits the partition.
		require.Len(t, c.applyResponse(c.handleFetch(t.Context(), &Request{}, c.buildRequest(0)).Response), entries)
	}
	require.Equal(t, []string{"produced many-7 0..1", "fetched many-7 0..1", "waiting many-7 1..0"}, f.recordedEvents())
}

func TestFetchOfOwnClientIsNotRecorded(t *testing.T) {
	n := newTestBroker(t)
	n.enableActivity()
	for _, id := range []string{"minikafka-console", mirrorspec.ClientIDPrefix, activity.SetupClientID} {
		n.handleFetch(t.Context(), &Request{Header: protocol.Header{ClientID: id}}, fetchRequest(0, 0))
		require.Empty(t, n.recordedEvents(), id)
	}
}

func TestFetchOfDisconnectedClientIsNotRecorded(t *testing.T) {
	n := newTestBroker(t)
	n.enableActivity()
	r := &Request{Disconnected: new(atomic.Bool)}
	responses := make(chan kmsg.Response, 1)
	n.handleFetch(t.Context(), r, fetchRequest(0, 60_000)).Delayed.Start(func(tryComplete func() kmsg.Response) {
		if resp := tryComplete(); resp != nil {
			responses <- resp
		}
	})
	r.Disconnected.Store(true)
	n.produceOne(produceRequest(9, 1, "t", 0, newTestBatch(t, false)))
	require.NotEmpty(t, decodeFetchResponse(t, <-responses).Topics[0].Partitions[0].RecordBatches)
	require.Equal(t, []string{"waiting t-0 0..0", "produced t-0 0..1"}, n.recordedEvents())
}

func TestActivityOmitsLogUntilHighWatermarkReachesEpochStart(t *testing.T) {
	n := newTestBroker(t)
	n.enableActivity()
	id := metadata.UUID{9}
	n.apply(&metadata.TopicRecord{Name: "r", TopicID: id}, &metadata.PartitionRecord{
		TopicID: id, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1,
		Directories: []metadata.UUID{metadata.UnassignedDirectory, metadata.UnassignedDirectory},
	})
	logs := func() map[int32]activity.Log { return n.ActivitySnapshot(t.Context()).Topics["r"].Logs }
	require.Zero(t, n.produceOne(produceRequest(9, 1, "r", 0, newTestBatch(t, false))).ErrorCode)
	require.Len(t, logs(), 1)

	n.apply(&metadata.PartitionChangeRecord{TopicID: id, Leader: new(int32(1))})
	n.Partitions.Open(n.Partitions.Partition("r", 0)) // It waits for the start of the epoch.
	require.Empty(t, logs())

	n.apply(&metadata.PartitionChangeRecord{TopicID: id, ISR: []int32{1}})
	require.EqualValues(t, 1, logs()[0].HighWatermark)
}

func TestActivityRequestReservesMemoryForItsResponse(t *testing.T) {
	n := newTestBroker(t)
	n.enableActivity()
	client := activity.Client{ID: strings.Repeat("<", activity.MaxNameBytes)} // JSON escapes it.
	for partition := range int32(1000) {
		n.Activity.Record(activity.Event{Kind: activity.Waiting, Client: client, Topic: "t", Partition: partition})
	}
	encoded, err := json.Marshal(n.ActivitySnapshot(t.Context()))
	require.NoError(t, err)

	req := kmsg.NewPtrDescribeClusterRequest()
	require.Zero(t, n.EstimateResponseBytes(req))
	privatetag.History.Request().Set(&req.UnknownTags, history.Query{Activity: true})
	require.Greater(t, n.EstimateResponseBytes(req), len(encoded)+1000*len(client.ID))
}

func TestActivityAddsNoAllocationToSteadyTraffic(t *testing.T) {
	measure := func(isEnabled bool) float64 {
		n := newTestBroker(t)
		if isEnabled {
			n.enableActivity()
		}
		r := &Request{}
		produce := produceRequest(9, -1, "t", 0, newTestBatch(t, false))
		fetch := fetchRequest(0, 0)
		return testing.AllocsPerRun(200, func() {
			protocol.Batch(produce.Topics[0].Partitions[0].Records).SetBaseOffset(0)
			produced := n.handleProduce(t.Context(), r, produce).Response.(*kmsg.ProduceResponse)
			fetch.Topics[0].Partitions[0].FetchOffset = produced.Topics[0].Partitions[0].BaseOffset
			n.handleFetch(t.Context(), r, fetch).Response.(*protocol.FetchResponse).Sources[0].Release()
			fetch.Topics[0].Partitions[0].FetchOffset++
			n.handleFetch(t.Context(), r, fetch)
		})
	}
	disabled, enabled := measure(false), measure(true)
	if !testtier.RaceEnabled { // sync.Pool drops items at random under the race detector.
		require.Equal(t, disabled, enabled)
	}
}

// BenchmarkProduceAndFetch measures a record's append and its delivery to a consumer that has caught up.
func BenchmarkProduceAndFetch(b *testing.B) {
	for _, isEnabled := range []bool{false, true} {
		b.Run(fmt.Sprint("activity=", isEnabled), func(b *testing.B) {
			n := newTestBroker(b)
			if isEnabled {
				n.Activity = activity.NewStore(1, time.Now)
			}
			r := &Request{}
			produce := produceRequest(9, -1, "t", 0, newTestBatch(b, false))
			fetch := fetchRequest(0, 0)
			b.ReportAllocs()
			for b.Loop() {
				protocol.Batch(produce.Topics[0].Partitions[0].Records).SetBaseOffset(0)
				n.handleProduce(b.Context(), r, produce)
				n.handleFetch(b.Context(), r, fetch).Response.(*protocol.FetchResponse).Sources[0].Release()
				fetch.Topics[0].Partitions[0].FetchOffset++
			}
		})
	}
}
