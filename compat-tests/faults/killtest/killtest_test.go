// Package killtest kills a broker under load and verifies that acknowledged records survive.
//
// Each cycle restarts the broker on the same data directory, verifies the log, produces with
// acks=all from several producers and sends SIGKILL. An acknowledged record must appear exactly
// once, at its acknowledged offset and in send order. An unacknowledged record may appear at most
// once.
package killtest

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

var seed = flag.Uint64("seed", 0, "random seed for kill times; 0 uses the clock")

const (
	partitions  = 3
	topic       = "kill"
	hangTimeout = time.Minute
)

// sentRecord tracks a produced record. Its value is a 4-byte writer ID, an 8-byte sequence number
// and padding.
type sentRecord struct {
	writer int32
	seq    int64
	acked  bool
	offset int64
}

// sendHistory holds all records sent to one partition, in send order per writer.
type sendHistory struct {
	mu   sync.Mutex
	sent map[int32][]*sentRecord // keyed by writer ID
}

func (l *sendHistory) add(w *sentRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent[w.writer] = append(l.sent[w.writer], w)
}

func (l *sendHistory) ack(w *sentRecord, offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w.acked, w.offset = true, offset
}

// markLostFrom clears the acknowledgments at offsets from end upward and returns their count.
func (l *sendHistory) markLostFrom(end int64) (lost int) {
	for _, ws := range l.sent {
		for _, w := range ws {
			if w.acked && w.offset >= end {
				w.acked = false
				lost++
			}
		}
	}
	return lost
}

type crashTest struct {
	t                *testing.T
	broker           *brokerproc.Broker
	histories        [partitions]*sendHistory
	cycles           int // number of produce, crash, restart and verify cycles
	writers          int32
	acks             atomic.Int64 // number of acknowledged records in all cycles
	rng              *rand.Rand
	crash            func() error // crashes the broker
	lossy            bool         // a partition may lose a suffix of acknowledged records
	lost             int
	maxStart         time.Duration
	verified         [partitions]int64 // first unverified offset per partition
	cycleFirstWriter int32             // first writer ID of the latest cycle
}

// Every cycle runs one idempotent and one non-idempotent producer per partition. The package
// comment lists the guarantees.
func TestAcknowledgedRecordsSurviveKill(t *testing.T) {
	t.Run("default", func(t *testing.T) { checkRecordsUnderKill(t) })
	t.Run("without flushes", func(t *testing.T) { checkRecordsUnderKill(t, brokerproc.NotDurable) })
}

func checkRecordsUnderKill(t *testing.T, properties ...string) {
	const cycles = 10
	s := *seed
	if s == 0 {
		s = uint64(time.Now().UnixNano())
	}
	t.Logf("%d cycles, seed %d", cycles, s)
	broker, err := brokerproc.New(t.TempDir(), append(properties, "log.segment.bytes=1048576")...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Kill() })
	r := &crashTest{t: t, broker: broker, crash: broker.Kill, cycles: cycles, rng: rand.New(rand.NewPCG(s, 1))}
	for i := range r.histories {
		r.histories[i] = &sendHistory{sent: map[int32][]*sentRecord{}}
	}
	for cycle := range cycles {
		start := time.Now()
		require.NoError(t, broker.Run(), "start of cycle %d", cycle)
		r.maxStart = max(r.maxStart, time.Since(start))
		if cycle == 0 {
			r.createTopic()
		} else {
			r.verify(cycle)
		}
		r.produceAndKill()
	}
	require.NoError(t, broker.Run())
	r.verify(cycles)
	total, acked := r.countRecords()
	require.Greater(t, acked, cycles, "test is vacuous: too few records were acknowledged")
	t.Logf("%d records sent, %d acknowledged, none lost; slowest startup %s", total, acked, r.maxStart)
}

func (r *crashTest) createTopic() {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.broker.Addr))
	require.NoError(r.t, err)
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(r.t.Context(), partitions, 1, nil, topic)
	require.NoError(r.t, err)
}

// produceAndKill runs two producers per partition, and crashes the broker 100 to 500 ms after the
// first acknowledgments.
func (r *crashTest) produceAndKill() {
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	r.cycleFirstWriter = r.writers
	acks := r.acks.Load()
	burst := int64(5) // records per millisecond
	if r.rng.IntN(10) == 0 {
		burst = 300
	}
	for p := range int32(partitions) {
		for _, idempotent := range []bool{true, false} {
			writer := r.writers
			r.writers++
			wg.Go(func() { r.produce(ctx, p, writer, burst, idempotent) })
		}
	}
	assert.Eventually(r.t, func() bool { return r.acks.Load() > acks+1 }, hangTimeout, time.Millisecond,
		"no records were acknowledged")
	time.Sleep(100*time.Millisecond + time.Duration(r.rng.IntN(400))*time.Millisecond)
	require.True(r.t, r.broker.Running(), "broker exited unexpectedly")
	require.NoError(r.t, r.crash())
	cancel()
	wg.Wait()
}

// produce writes records until ctx is done. Non-idempotent producers do not retry, because only
// idempotence guarantees ordering after a failure.
func (r *crashTest) produce(ctx context.Context, partition, writer int32, burst int64, idempotent bool) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(r.broker.Addr), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(time.Millisecond), kgo.MaxBufferedRecords(2000),
	}
	if !idempotent {
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1),
			kgo.RecordRetries(0))
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		r.t.Error(err)
		return
	}
	defer cl.Close() // Records still unacknowledged at this point may be lost.
	for seq := int64(0); ctx.Err() == nil; seq++ {
		w := &sentRecord{writer: writer, seq: seq}
		r.histories[partition].add(w)
		value := binary.BigEndian.AppendUint32(make([]byte, 0, 112), uint32(writer))
		value = binary.BigEndian.AppendUint64(value, uint64(seq))
		value = append(value, make([]byte, 100)...)
		cl.Produce(ctx, &kgo.Record{Partition: partition, Value: value}, func(rec *kgo.Record, err error) {
			if err == nil {
				r.histories[partition].ack(w, rec.Offset)
				r.acks.Add(1)
			}
		})
		if seq%burst == burst-1 {
			time.Sleep(time.Millisecond)
		}
	}
}

func (r *crashTest) countRecords() (total, acked int) {
	for _, l := range r.histories {
		for _, ws := range l.sent {
			for _, w := range ws {
				if total++; w.acked {
					acked++
				}
			}
		}
	}
	return total, acked
}

// verify checks the records of the latest cycle. It checks the entire log every 25th cycle, after
// the last cycle and in lossy mode.
func (r *crashTest) verify(cycle int) {
	all := cycle%25 == 0 || cycle == r.cycles || r.lossy
	for p := range int32(partitions) {
		from := r.verified[p]
		if all {
			from = 0
		}
		found, end, err := r.readPartition(p, from)
		require.NoError(r.t, err, "cycle %d, partition %d", cycle, p)
		if r.lossy {
			r.lost += r.histories[p].markLostFrom(end)
			r.verified[p] = end
		}
		require.GreaterOrEqual(r.t, end, r.verified[p], "cycle %d: end offset of partition %d decreased", cycle, p)
		r.verified[p] = end
		for writer, sent := range r.histories[p].sent {
			if writer < r.cycleFirstWriter && !all {
				continue
			}
			if err := checkWriterRecords(sent, found[writer]); err != nil {
				log := r.broker.Log()
				r.t.Fatalf("cycle %d, partition %d (%d to %d), writer %d: %v; %d acknowledged records are beyond the end offset; broker log:\n%s",
					cycle, p, from, end, writer, err, r.histories[p].markLostFrom(end), log[max(0, len(log)-3000):])
			}
		}
	}
}

type storedRecord struct{ seq, offset int64 }

// checkWriterRecords compares a writer's sent records with found, which is in offset order. It
// returns an error for a lost, duplicated, reordered or moved record.
func checkWriterRecords(sent []*sentRecord, found []storedRecord) error {
	offsetBySeq := map[int64]int64{}
	last := int64(-1)
	for _, f := range found {
		if before, ok := offsetBySeq[f.seq]; ok {
			return fmt.Errorf("record %d appears twice, at offsets %d and %d", f.seq, before, f.offset)
		}
		if f.seq < last {
			return fmt.Errorf("record %d is out of order after record %d", f.seq, last)
		}
		offsetBySeq[f.seq], last = f.offset, f.seq
	}
	for _, w := range sent {
		offset, ok := offsetBySeq[w.seq]
		if w.acked && !ok {
			return fmt.Errorf("record %d was acknowledged at offset %d and is lost", w.seq, w.offset)
		}
		if w.acked && offset != w.offset {
			return fmt.Errorf("record %d was acknowledged at offset %d and is at %d", w.seq, w.offset, offset)
		}
	}
	return nil
}

// readPartition returns the records starting at offset from, grouped by writer, and the high
// watermark. It fails if offsets are not consecutive.
func (r *crashTest) readPartition(partition int32, from int64) (map[int32][]storedRecord, int64, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.broker.Addr), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().At(from)}}))
	if err != nil {
		return nil, 0, err
	}
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
	if err != nil {
		return nil, 0, err
	}
	end, ok := ends.Lookup(topic, partition)
	if !ok || end.Err != nil {
		return nil, 0, errors.Join(errors.New("no end offset"), end.Err)
	}
	out := map[int32][]storedRecord{}
	for next := from; next < end.Offset; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, 0, err
		}
		for _, rec := range fetches.Records() {
			if rec.Offset != next || len(rec.Value) != 112 {
				return nil, 0, fmt.Errorf("record of %d bytes at offset %d, want 112 at %d",
					len(rec.Value), rec.Offset, next)
			}
			next++
			writer := int32(binary.BigEndian.Uint32(rec.Value))
			out[writer] = append(out[writer], storedRecord{int64(binary.BigEndian.Uint64(rec.Value[4:])), rec.Offset})
		}
	}
	return out, end.Offset, nil
}

func TestCheckerDetectsLossDuplicatesAndReordering(t *testing.T) {
	sent := []*sentRecord{{seq: 0, acked: true, offset: 10}, {seq: 1, acked: true, offset: 11}, {seq: 2}}
	require.NoError(t, checkWriterRecords(sent, []storedRecord{{0, 10}, {1, 11}}))
	require.NoError(t, checkWriterRecords(sent, []storedRecord{{0, 10}, {1, 11}, {2, 12}}))
	require.ErrorContains(t, checkWriterRecords(sent, []storedRecord{{0, 10}}), "is lost")
	require.ErrorContains(t, checkWriterRecords(sent, []storedRecord{{0, 10}, {1, 11}, {1, 12}}), "twice")
	require.ErrorContains(t, checkWriterRecords(sent, []storedRecord{{0, 10}, {2, 11}, {1, 12}}), "out of order")
	require.ErrorContains(t, checkWriterRecords(sent, []storedRecord{{0, 10}, {1, 12}}), "is at 12")
}
