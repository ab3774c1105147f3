package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/clock"
	"minikafka/internal/testtier"
	"minikafka/metadata"
	"minikafka/protocol"
)

// followsTwo is the fetcher of broker 1 from broker 2, without its goroutine, and the partition that it follows.
func followsTwo(t *testing.T) (*fetcher, *Partition) {
	n := newNode(t)
	n.apply(ledByTwo(1)...)
	return n.fetcherFrom(2), n.Partition("t", 0)
}

// ledByTwo is a topic on brokers 2, 1 and 3.
func ledByTwo(partitions int) []metadata.Record {
	records := topicRecords("t", 7, partitions, 2)
	for _, r := range records[1:] {
		p := r.(*metadata.PartitionRecord)
		p.Replicas, p.Directories = []int32{2, 1, 3}, make([]metadata.UUID, 3)
	}
	return records
}

func (n *node) fetcherFrom(leader int32) *fetcher {
	return newFetcher(&fetcherOptions{
		clock: clock.Real(), logger: slog.New(slog.DiscardHandler), nodeID: 1, epoch: func() int64 { return 1 }, open: n.openFollowed,
	}, leader, "")
}

// ask is the fetcher's next request, which has to name its one partition.
func ask(t *testing.T, f *fetcher, epoch int32) *kmsg.FetchRequest {
	t.Helper()
	req, _ := f.request(func() {})
	require.NotNil(t, req)
	require.Len(t, req.Topics, 1)
	require.Equal(t, epoch, req.Topics[0].Partitions[0].CurrentLeaderEpoch)
	return req
}

// answerTo is a leader's answer, in a session.
func answerTo(req *kmsg.FetchRequest, code int16) *kmsg.FetchResponse {
	resp := kmsg.NewPtrFetchResponse()
	resp.SessionID = 7
	for _, t := range req.Topics {
		row := kmsg.NewFetchResponseTopicPartition()
		row.Partition, row.ErrorCode = t.Partitions[0].Partition, code
		resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{TopicID: t.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{row}})
	}
	return resp
}

// A leader takes the forgotten partitions out of a session after it took the others in: one that is both is not fetched
// any more, and nobody hears of it.
func TestFetchDoesNotForgetWhatItAsksFor(t *testing.T) {
	f, p := followsTwo(t)
	f.add(p, 0)
	f.take(answerTo(ask(t, f, 0), 0))
	f.remove(p) // the partition has no leader for a moment
	f.add(p, 2)
	require.Empty(t, ask(t, f, 2).ForgottenTopics)
}

func TestAnswerToAnEarlierEpochsFetchChangesNothing(t *testing.T) {
	f, p := followsTwo(t)
	f.add(p, 0)
	late := answerTo(ask(t, f, 0), kerr.FencedLeaderEpoch.Code)
	f.add(p, 1) // the metadata is faster than the answer
	f.take(late)
	ask(t, f, 1)
}

func TestFetcherPausesWhenANewSessionIsRefusedToo(t *testing.T) {
	f, p := followsTwo(t)
	f.add(p, 0)
	f.take(answerTo(ask(t, f, 0), 0))
	refused := &kmsg.FetchResponse{ErrorCode: kerr.FetchSessionIDNotFound.Code}
	_, next := f.answered(refused, nil, false)
	require.Zero(t, next, "a session that is lost is begun anew at once")
	ask(t, f, 0)
	_, next = f.answered(refused, nil, false)
	require.NotZero(t, next)
	ask(t, f, 0)
}

// While partitions come and go faster than a leader answers, those that are there are replicated.
func TestFetchIsNotInterruptedForEver(t *testing.T) {
	f, p := followsTwo(t)
	ctx, stop := context.WithCancel(t.Context())
	var ended sync.WaitGroup
	defer ended.Wait()
	defer stop()
	asked, epoch := make(chan *kmsg.FetchRequest, 100), atomic.Int32{}
	serve := func(conn net.Conn) {
		defer func() { _ = conn.Close() }()
		for {
			size := make([]byte, 4)
			if _, err := io.ReadFull(conn, size); err != nil {
				return
			}
			frame := make([]byte, binary.BigEndian.Uint32(size))
			if _, err := io.ReadFull(conn, frame); err != nil {
				return
			}
			header, body, err := protocol.ParseHeader(frame)
			req := kmsg.NewPtrFetchRequest()
			req.Version = header.Version
			if err = errors.Join(err, req.ReadFrom(body)); err != nil {
				t.Error(err)
				return
			}
			tries := epoch.Add(1)
			if req.SessionEpoch > 0 || tries == 20 {
				asked <- req
				return
			}
			f.add(p, tries)
			time.Sleep(5 * time.Millisecond) // the interruption is faster than the answer
			resp := answerTo(req, 0)
			resp.Version = req.Version
			out := resp.AppendTo(protocol.AppendResponseHeader(make([]byte, 4), header))
			binary.BigEndian.PutUint32(out, uint32(len(out)-4))
			if _, err := conn.Write(out); err != nil {
				return
			}
		}
	}
	f.client.Dial = func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		ended.Go(func() { serve(theirs) })
		return ours, nil
	}
	f.add(p, 0)
	ended.Go(func() { f.run(ctx) })
	require.Positive(t, (<-asked).SessionEpoch, "no fetch came to its end")
}

func TestFollowerThatCannotTakeAnAnswerInAsksLessAndLess(t *testing.T) {
	f, p := followsTwo(t)
	f.add(p, 0)
	answer := answerTo(ask(t, f, 0), 0)
	answer.Topics[0].Partitions[0].RecordBatches = make([]byte, 100)
	followed := f.partitions[partitionKey{p.topicID, 0}]
	for range 3 {
		before := followed.backoff
		f.take(answer)
		require.Greater(t, followed.backoff, before)
	}
}

func TestFollowerThatKeepsUpTakesMoreAtOnce(t *testing.T) {
	f, p := followsTwo(t)
	f.add(p, 0)
	req := ask(t, f, 0)
	for _, c := range []struct {
		highWatermark int64
		limit         int32
	}{{100, partitionMaxBytes}, {6, keepingUpMaxBytes}, {100, partitionMaxBytes}} {
		answer := answerTo(req, 0)
		row := &answer.Topics[0].Partitions[0]
		row.RecordBatches, row.HighWatermark = testBatch(t, 3), c.highWatermark
		protocol.Batch(row.RecordBatches).SetBaseOffset(p.log.LogEndOffset())
		f.take(answer)
		req = ask(t, f, 0)
		require.Equal(t, c.limit, req.Topics[0].Partitions[0].PartitionMaxBytes, "high watermark %d", c.highWatermark)
	}
}

// Behind more than mostNamed others a partition's new offset is not in the next request. The leader sends the same records again then.
func TestRecordsThatComeAgainAreNoError(t *testing.T) {
	f, p := followsTwo(t)
	f.add(p, 0)
	answer := answerTo(ask(t, f, 0), 0)
	row := &answer.Topics[0].Partitions[0]
	row.RecordBatches = testBatch(t, 2)
	f.take(answer)
	row.HighWatermark = 2
	f.take(answer)
	_, highWatermark, _, end := p.Offsets()
	require.Equal(t, []int64{2, 2}, []int64{highWatermark, end})
	require.EqualValues(t, 2, ask(t, f, 0).Topics[0].Partitions[0].FetchOffset)
}

// followsMany is a fetcher with one partition more than a request names.
func followsMany(t *testing.T) *fetcher {
	n := newNode(t)
	n.apply(ledByTwo(mostNamed + 1)...)
	f := n.fetcherFrom(2)
	f.connected = true // else no fetch waits
	for i := range int32(mostNamed + 1) {
		f.add(n.Partition("t", i), 0)
	}
	return f
}

// Nodes refuse requests that name very many partitions.
func TestFollowersOfManyPartitionsNameThemBitByBit(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	f := followsMany(t)
	first, _ := f.request(func() {})
	require.Len(t, first.Topics[0].Partitions, mostNamed)
	require.Zero(t, first.MaxWaitMillis, "the others do not wait until records come")
	f.take(answerTo(first, 0))
	second, _ := f.request(func() {})
	require.Len(t, second.Topics[0].Partitions, 1)
	require.EqualValues(t, []int32{7, 1}, []int32{second.SessionID, second.SessionEpoch})
	require.NotZero(t, second.MaxWaitMillis)
}

func TestFetcherRestsWhileManyPartitionsArePutOff(t *testing.T) {
	f := followsMany(t)
	due := time.Now().Add(time.Hour)
	for _, p := range f.partitions {
		p.after = due
	}
	f.request(func() {})
	req, next := f.request(func() {})
	require.Nil(t, req)
	require.True(t, next.After(time.Now()), "the fetcher spins")

	f.partitions[partitionKey{metadata.UUID{7}, 5}].calm()
	require.EqualValues(t, 5, ask(t, f, 0).Topics[0].Partitions[0].Partition)
}

// takeBatch has the follower ask, and answers with three records of an epoch.
func takeBatch(t *testing.T, f *fetcher, p *Partition, epoch int32) {
	t.Helper()
	answer := answerTo(ask(t, f, p.role.Load().leaderEpoch), 0)
	batch := protocol.Batch(testBatch(t, 3))
	batch.SetBaseOffset(p.log.LogEndOffset())
	batch.SetLeaderEpoch(epoch)
	answer.Topics[0].Partitions[0].RecordBatches = batch
	f.take(answer)
}

// diverging is a leader's answer that an epoch of its log ends at an offset.
func diverging(req *kmsg.FetchRequest, epoch int32, end int64) *kmsg.FetchResponse {
	answer := answerTo(req, 0)
	at := &answer.Topics[0].Partitions[0].DivergingEpoch
	at.Epoch, at.EndOffset = epoch, end
	return answer
}

// As with records that come again. The log has no epoch as high as the leader's by then, which looked as if nothing was in common.
func TestDivergenceThatIsToldAgainCutsNothingMore(t *testing.T) {
	n := newNode(t)
	n.apply(ledByTwo(1)...)
	n.apply(leaderIs(0, 3), leaderIs(0, 2))
	f, p := n.fetcherFrom(2), n.Partition("t", 0)
	f.add(p, 2)
	takeBatch(t, f, p, 0)
	takeBatch(t, f, p, 2)
	answer := diverging(ask(t, f, 2), 1, 9)
	for range 2 {
		f.take(answer)
		require.EqualValues(t, 3, p.log.LogEndOffset())
	}
}

// Else the next leader counts records that are about to go, and sends what follows them: the log has a hole for good.
func TestFollowerAsksItsNextLeaderWhenTheTruncationForTheLastIsOver(t *testing.T) {
	n, disk := newStallingNode(t)
	n.apply(ledByTwo(1)...)
	f, p := n.fetcherFrom(2), n.Partition("t", 0)
	f.add(p, 0)
	takeBatch(t, f, p, 0)
	takeBatch(t, f, p, 0)
	require.NoError(t, p.log.Flush())
	answer := diverging(ask(t, f, 0), 0, 3)
	end := disk.stall(t, "")
	var cutting sync.WaitGroup
	cutting.Go(func() { f.take(answer) })
	<-disk.waited
	require.EqualValues(t, 6, p.log.LogEndOffset(), "the disk is to stand still before the cut")

	n.apply(leaderIs(0, 3))
	next := n.fetcherFrom(3)
	next.add(p, 1)
	req, again := next.request(func() {})
	require.Nil(t, req)
	end()
	cutting.Wait()
	time.Sleep(time.Until(again))
	require.EqualValues(t, 3, ask(t, next, 1).Topics[0].Partitions[0].FetchOffset)
}

// A log that moves to another directory is read most of the time. Producers wait for the follower meanwhile.
func TestFollowerThatWaitsForItsLogLooksOften(t *testing.T) {
	f, p := followsTwo(t)
	hands := clock.NewManual(time.Unix(1, 0))
	f.o.clock = hands
	f.add(p, 0)
	p.disk.RLock()
	for range 10 {
		req, next := f.request(func() {})
		require.Nil(t, req)
		require.Equal(t, leastBackoff, next.Sub(hands.Now()))
		hands.Advance(leastBackoff)
	}
	p.disk.RUnlock()
	ask(t, f, 0)
}
