package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/txncoord"
	"minikafka/protocol"
	"minikafka/replication"
)

type modelPartition = txncoord.TopicPartition

// Outcomes of a transaction.
const (
	modelCommitted = "committed"
	modelAborted   = "aborted"
	modelUnknown   = "unknown" // The EndTxn response was lost.
)

// modelTxn records a transaction from its producer's point of view.
type modelTxn struct {
	records map[modelPartition][]string
	offset  int64 // Consumer offset committed in the transaction, or 0.
	outcome string
}

// txnProducer is a simulated client that runs random transactions sequentially.
type txnProducer struct {
	w            *txnHarness
	r            *rand.Rand
	id           string
	txnV2        bool // Uses transaction protocol version 2 (KIP-890).
	pid          int64
	epoch        int16
	nextSequence map[modelPartition]int32 // Next sequence number.
	// Partitions added to the transaction (protocol version 1).
	added   map[modelPartition]bool
	txns    []*modelTxn
	delayed []func() // Earlier requests, to be replayed as late duplicates.
}

func newTxnProducer(w *txnHarness, r *rand.Rand, i int) *txnProducer {
	return &txnProducer{
		w:     w,
		r:     r,
		id:    fmt.Sprintf("p%d", i),
		txnV2: w.txnVersion == 2 && r.IntN(3) > 0,
		pid:   -1,
		epoch: -1,
	}
}

func (p *txnProducer) group() string { return "group-" + p.id }

func (p *txnProducer) run() {
	p.initProducerID()
	for range modelTxns {
		x := &modelTxn{records: map[modelPartition][]string{}, outcome: modelAborted}
		p.txns = append(p.txns, x)
		if p.txnV2 && len(p.delayed) > 0 && p.r.IntN(4) == 0 {
			p.delayed[p.r.IntN(len(p.delayed))]()
		}
		if !p.runTransaction(x) {
			p.initProducerID()
		}
	}
	if p.r.IntN(2) == 0 { // Leave a final transaction open.
		p.produceRecord(&modelTxn{records: map[modelPartition][]string{}}, "left open by "+p.id)
	}
}

// backoffIfRetriable reports whether code is retriable, and if so sleeps briefly first.
func (p *txnProducer) backoffIfRetriable(code int16) bool {
	e := kerr.TypedErrorForCode(code)
	if e == nil || !e.Retriable {
		return false
	}
	time.Sleep(time.Duration(1+p.r.IntN(30)) * time.Millisecond)
	return true
}

// requestWithRetry sends a request until it succeeds or fails with a non-retriable error. After a
// broker crash it may give up at random. lost means that the request's outcome is unknown.
func (p *txnProducer) requestWithRetry(
	version int16, newRequest func() kmsg.Request, code func(kmsg.Response) int16,
) (resp kmsg.Response, lost bool) {
	responseLost := false
	for {
		resp, crashed := p.w.callHandler(newRequest(), version)
		c := code(resp)
		switch {
		case c == 0:
			return resp, false
		case crashed:
			responseLost = true
			if p.r.IntN(4) == 0 {
				return resp, true
			}
		case !p.backoffIfRetriable(c):
			return resp, responseLost
		}
	}
}

func (p *txnProducer) initProducerID() {
	pid, epoch := p.pid, p.epoch
	if p.r.IntN(2) == 0 { // Act as a new producer instance.
		pid, epoch = -1, -1
	}
	for {
		resp, lost := p.requestWithRetry(5, func() kmsg.Request {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = &p.id, int32(modelTimeout.Milliseconds())
			req.ProducerID, req.ProducerEpoch = pid, epoch
			return req
		}, func(r kmsg.Response) int16 { return r.(*kmsg.InitProducerIDResponse).ErrorCode })
		r := resp.(*kmsg.InitProducerIDResponse)
		if r.ErrorCode == 0 {
			p.resetTransaction(r.ProducerID, r.ProducerEpoch)
			return
		}
		if !lost {
			require.Equal(p.w.t, kerr.ProducerFenced.Code, r.ErrorCode)
			pid, epoch = -1, -1
		}
	}
}

func (p *txnProducer) resetTransaction(pid int64, epoch int16) {
	if pid != p.pid || epoch != p.epoch {
		p.nextSequence = map[modelPartition]int32{}
	}
	p.pid, p.epoch, p.added = pid, epoch, map[modelPartition]bool{}
}

// runTransaction runs one transaction. It returns false if the producer must be reinitialized.
func (p *txnProducer) runTransaction(x *modelTxn) bool {
	good := true
	for i := range p.r.IntN(5) {
		if good = p.produceRecord(x, fmt.Sprintf("%s-%d-%d", p.id, len(p.txns), i)); !good {
			break
		}
	}
	if good && p.r.IntN(3) == 0 {
		good = p.commitOffset(x)
	}
	if len(x.records) == 0 && x.offset == 0 {
		return true
	}
	switch n := p.r.IntN(20); {
	case n < 2: // Abandon the transaction.
		return false
	case n == 2:
		time.Sleep(modelTimeout + time.Duration(p.r.IntN(100)-50)*time.Millisecond)
	}
	return p.endTransaction(x, good && p.r.IntN(4) != 0)
}

func randomPartition(r *rand.Rand) modelPartition {
	return modelPartition{Topic: fmt.Sprintf("t%d", r.IntN(modelTopics)), Partition: r.Int32N(modelPartitions)}
}

// produceRecord produces one record. It returns false if the outcome is unknown, in which case the
// transaction must not be committed.
func (p *txnProducer) produceRecord(x *modelTxn, value string) bool {
	tp := randomPartition(p.r)
	x.records[tp] = append(x.records[tp], value)
	version := int16(12)
	if !p.txnV2 {
		if version = 11; !p.addPartition(tp) {
			return false
		}
	}
	pid, epoch, sequence, sent := p.pid, p.epoch, p.nextSequence[tp], time.Now().UnixMilli()
	produce := func() kmsg.Request {
		var b protocol.Builder
		b.Reset(protocol.BuilderOptions{
			ProducerID:    pid,
			ProducerEpoch: epoch,
			BaseSequence:  sequence,
			Transactional: true,
		})
		b.Append(sent, nil, []byte(value), nil)
		batch, err := b.AppendTo(nil)
		require.NoError(p.w.t, err)
		req := kmsg.NewPtrProduceRequest()
		req.TransactionID, req.Acks, req.TimeoutMillis = &p.id, -1, 5000
		req.Topics = []kmsg.ProduceRequestTopic{{
			Topic: tp.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: tp.Partition, Records: batch}},
		}}
		return req
	}
	resp, _ := p.requestWithRetry(version, produce, produceCode)
	p.delayed = append(p.delayed, func() { _, _ = p.w.callHandler(produce(), version) })
	p.nextSequence[tp]++
	return produceCode(resp) == 0
}

func produceCode(r kmsg.Response) int16 {
	return r.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
}

// addPartition sends AddPartitionsToTxn, which protocol version 1 requires before the first write.
func (p *txnProducer) addPartition(tp modelPartition) bool {
	if p.added[tp] {
		return true
	}
	code := func(r kmsg.Response) int16 {
		return r.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode
	}
	resp, _ := p.requestWithRetry(3, func() kmsg.Request {
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.id, p.pid, p.epoch
		req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}
		return req
	}, code)
	p.added[tp] = code(resp) == 0
	return p.added[tp]
}

func (p *txnProducer) commitOffset(x *modelTxn) bool {
	offset := int64(len(p.txns))
	version := int16(5)
	if !p.txnV2 {
		version = 4
		resp, _ := p.requestWithRetry(3, func() kmsg.Request {
			req := kmsg.NewPtrAddOffsetsToTxnRequest()
			req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.id, p.pid, p.epoch, p.group()
			return req
		}, func(r kmsg.Response) int16 { return r.(*kmsg.AddOffsetsToTxnResponse).ErrorCode })
		if x.offset = offset; resp.(*kmsg.AddOffsetsToTxnResponse).ErrorCode != 0 {
			return false
		}
	}
	x.offset = offset
	code := func(r kmsg.Response) int16 {
		return r.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	}
	resp, _ := p.requestWithRetry(version, func() kmsg.Request {
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group, req.Generation = p.id, p.pid, p.epoch,
			p.group(), -1
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "t0", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}}
		return req
	}, code)
	return code(resp) == 0
}

// endTransaction commits or aborts. It returns false if the producer must be reinitialized.
func (p *txnProducer) endTransaction(x *modelTxn, commit bool) bool {
	version, pid, epoch := int16(5), p.pid, p.epoch
	if !p.txnV2 {
		version = 3
	}
	request := func() kmsg.Request {
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.id, pid, epoch, commit
		return req
	}
	resp, lost := p.requestWithRetry(version, request, func(r kmsg.Response) int16 {
		return r.(*kmsg.EndTxnResponse).ErrorCode
	})
	p.delayed = append(p.delayed, func() { _, _ = p.w.callHandler(request(), version) })
	r := resp.(*kmsg.EndTxnResponse)
	switch {
	case commit && r.ErrorCode == 0:
		x.outcome = modelCommitted
	case commit && lost:
		x.outcome = modelUnknown
	}
	if r.ErrorCode != 0 {
		return false
	}
	if p.txnV2 {
		pid, epoch = r.ProducerID, r.ProducerEpoch
	}
	p.resetTransaction(pid, epoch)
	return true
}

// txnReader is a simulated read_committed consumer of all partitions.
type txnReader struct {
	w         *txnHarness
	r         *rand.Rand
	positions map[modelPartition]int64
	seen      map[modelPartition][]string
	err       error // Error of the last poll.
}

func newTxnReader(w *txnHarness, r *rand.Rand) *txnReader {
	f := &txnReader{w: w, r: r, positions: map[modelPartition]int64{}, seen: map[modelPartition][]string{}}
	for t := range modelTopics {
		for p := range int32(modelPartitions) {
			f.positions[modelPartition{Topic: fmt.Sprintf("t%d", t), Partition: p}] = 0
		}
	}
	return f
}

// consumeUntil polls until done is closed, then reads all remaining records.
func (f *txnReader) consumeUntil(done <-chan struct{}) {
	for {
		f.poll()
		select {
		case <-done:
			for f.poll() {
			}
			return
		case <-time.After(time.Duration(1+f.r.IntN(20)) * time.Millisecond):
		}
	}
}

// poll reads from each partition once and reports whether it found any records.
func (f *txnReader) poll() (progressed bool) {
	f.err = nil
	for tp, offset := range f.positions {
		p := f.w.awaitBroker().b.partitions.Partition(tp.Topic, tp.Partition)
		if p == nil {
			f.err = replication.ErrNotLeader
			continue
		}
		read, err := p.Read(replication.ReadRequest{
			Offset: offset, MaxBytes: 1 + f.r.Int32N(2000), MinOneBatch: true, Isolation: replication.ReadCommitted,
			CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
		})
		if err != nil {
			f.err = err
			continue
		}
		if read.Records == nil {
			continue
		}
		b, err := read.Records.AppendTo(nil)
		read.Records.Release()
		if err != nil {
			f.err = err // The broker has crashed.
			continue
		}
		progressed = true
		f.processBatches(tp, b, read)
	}
	return progressed
}

// processBatches filters batches like a read_committed consumer: it drops a producer's records from
// the first offset of an aborted transaction up to the abort marker.
func (f *txnReader) processBatches(tp modelPartition, b []byte, read replication.ReadResult) {
	aborted := slices.Clone(read.Aborted)
	dropping := map[int64]bool{}
	for {
		batch, rest, err := protocol.NextBatch(b)
		if err != nil {
			return // No complete batch remains.
		}
		b = rest
		for i := range aborted {
			if aborted[i].FirstOffset <= batch.LastOffset() && aborted[i].ProducerID >= 0 {
				dropping[aborted[i].ProducerID] = true
				aborted[i].ProducerID = -1
			}
		}
		if batch.NextOffset() <= f.positions[tp] {
			continue
		}
		f.positions[tp] = batch.NextOffset()
		if marker, ok, _ := protocol.ParseMarker(batch); ok {
			if !marker.Commit {
				delete(dropping, batch.ProducerID())
			}
			continue
		}
		if dropping[batch.ProducerID()] {
			continue
		}
		records := batch.Iterate()
		var r protocol.Record
		for records.Next(&r) {
			f.seen[tp] = append(f.seen[tp], string(r.Value))
		}
		records.Close()
	}
}

// checkAgainstModel compares the consumed records and offsets with the producers' histories.
func (w *txnHarness) checkAgainstModel(producers []*txnProducer, live *txnReader) {
	t, b := w.t, w.awaitBroker().b
	for tp := range live.positions {
		p := b.partitions.Partition(tp.Topic, tp.Partition)
		_, highWatermark, lastStable, end := p.Offsets()
		require.Equal(t, []int64{end, end}, []int64{highWatermark, lastStable}, "%v: a transaction is open", tp)
	}
	final := newTxnReader(w, live.r)
	for final.poll() {
	}
	require.NoError(t, final.err)
	require.Equal(t, final.seen, live.seen, "the concurrent consumer must have seen the final log contents")
	for _, p := range producers {
		want := map[modelPartition][]string{}
		offset := int64(-1)
		for _, x := range p.txns {
			visible := x.outcome == modelCommitted
			// If the outcome is unknown, infer it from the first record.
			for tp, values := range x.records {
				visible = visible || x.outcome == modelUnknown && slices.Contains(live.seen[tp], values[0])
			}
			if len(x.records) == 0 && x.outcome == modelUnknown {
				visible = w.committedOffset(p) >= x.offset
			}
			if !visible {
				continue
			}
			if x.offset > 0 {
				offset = x.offset
			}
			for tp, values := range x.records {
				want[tp] = append(want[tp], values...)
			}
		}
		for tp := range live.positions {
			var got []string
			for _, value := range live.seen[tp] {
				if strings.HasPrefix(value, p.id+"-") {
					got = append(got, value)
				}
				require.NotContains(t, value, "left open")
			}
			require.Equal(t, want[tp], got, "%s in %v", p.id, tp)
		}
		require.Equal(t, offset, w.committedOffset(p), "offset of %s", p.group())
	}
}

func (w *txnHarness) committedOffset(p *txnProducer) int64 {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.RequireStable = p.group(), true
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t0", Partitions: []int32{0}}}
	resp, _ := w.callHandler(req, 7)
	entry := resp.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]
	require.Zero(w.t, entry.ErrorCode)
	return entry.Offset
}
