package producers

import (
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

// producerScript drives State like the log does: findDuplicate, validateBatch, apply.
type producerScript struct {
	s    *State
	next int64 // log end offset

	highWatermark int64
}

func (p *producerScript) run(t *testing.T, d *datadriven.TestData) string {
	var (
		pid, hw, now      int64
		epoch, seq, count = 0, 0, 1
		coordinator       int
		origin            = "client"
		version           int
		ts                int64 = 1000
	)
	for name, dest := range map[string]any{
		"pid": &pid, "epoch": &epoch, "seq": &seq, "count": &count, "coordinator": &coordinator,
		"origin": &origin, "version": &version, "hw": &hw, "now": &now, "ts": &ts,
	} {
		d.MaybeScanArgs(t, name, dest)
	}
	opts := AppendOptions{TransactionV2: d.HasArg("tv2"), MarkerVersion: int8(version)}
	opts.Origin = map[string]Origin{
		"client":      OriginClient,
		"coordinator": OriginCoordinator,
		"replication": OriginReplication,
	}[origin]
	switch d.Cmd {
	case "produce":
		var b protocol.Builder
		b.Reset(protocol.BuilderOptions{
			ProducerID:    pid,
			ProducerEpoch: int16(epoch),
			BaseSequence:  int32(seq),
			Transactional: d.HasArg("txn"),
		})
		for range count {
			b.Append(ts, nil, []byte("v"), nil)
		}
		batch, err := b.AppendTo(nil)
		require.NoError(t, err)
		return p.append(batch, opts)
	case "commit", "abort":
		opts.Origin = OriginCoordinator
		return p.append(
			protocol.AppendMarker(nil, pid, int16(epoch), protocol.Marker{
				Commit:           d.Cmd == "commit",
				CoordinatorEpoch: int32(coordinator),
			}, ts),
			opts,
		)
	case "high-watermark":
		p.s.onHighWatermark(hw)
		p.highWatermark = hw
	case "expire":
		p.s.RemoveExpired(now)
	case "restart":
		snapshot := p.s.EncodeSnapshot()
		writeTimes := p.s.WriteTimes(p.next)
		p.s = NewState(p.s.expiration)
		p.s.SetWriteTimes(writeTimes)
		require.NoError(t, p.s.Restore(snapshot, now))
	case "snapshot":
		return hex.EncodeToString(p.s.EncodeSnapshot()) + "\n"
	case "show":
	default:
		t.Fatalf("unknown command %s", d.Cmd)
	}
	return p.formatState()
}

func (p *producerScript) append(b protocol.Batch, opts AppendOptions) string {
	if old, ok := p.s.findDuplicate(b); ok && opts.Origin == OriginClient {
		return fmt.Sprintf("duplicate of %d-%d\n", old.FirstOffset(), old.LastOffset)
	}
	b.SetBaseOffset(p.next)
	if err := p.s.validateBatch(b, opts); err != nil {
		return err.Error() + "\n"
	}
	p.next = b.NextOffset()
	p.s.RecordWrite(p.next, b.MaxTimestamp()) // The scripts' clients have the broker's clock.
	out := fmt.Sprintf("at %d\n", b.BaseOffset())
	if done := p.s.applyBatch(b); done != nil {
		out += fmt.Sprintf("ended %+v, last stable offset %d\n", *done, p.s.lastStableOffset(*done))
	}
	return out
}

func (p *producerScript) formatState() string {
	var b strings.Builder
	for _, a := range p.s.ActiveProducers() {
		fmt.Fprintf(&b, "%+v\n", a)
	}
	if offset := p.s.unstableTxns().FirstUnstableOffset(p.highWatermark); offset != noUnstableOffset {
		fmt.Fprintf(&b, "first unstable %d\n", offset)
	} else {
		b.WriteString("all stable\n")
	}
	return b.String()
}

func TestProducerScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		p := &producerScript{s: NewState(24 * time.Hour)}
		datadriven.RunTest(t, path, p.run)
	})
}

// Thousands of transactions can be open, so a marker must find its own by offset. All get the same
// producer ID here, so a scan by ID would complete the wrong one.
func TestMarkerFindsOpenTransactionByOffset(t *testing.T) {
	for target := range int64(5) {
		s := NewState(time.Hour)
		for producer := range int64(5) {
			b := producerBatch(t, producer, 0, 0, true)
			b.SetBaseOffset(10 * producer)
			s.applyBatch(b)
		}
		want := []int64{0, 10, 20, 30, 40}
		for i := range s.open {
			s.open[i].ProducerID = target
		}
		done := s.applyBatch(protocol.AppendMarker(nil, target, 0, protocol.Marker{}, 1000))
		require.Equal(t, 10*target, done.FirstOffset)
		var remaining []int64
		for _, open := range s.open {
			remaining = append(remaining, open.FirstOffset)
		}
		require.Equal(t, slices.Delete(want, int(target), int(target)+1), remaining)
	}
}

func TestReplicatedBatchesSkipProducerValidation(t *testing.T) {
	s := NewState(time.Hour)
	for _, b := range []protocol.Batch{
		producerBatch(t, 1, 5, 10, true), producerBatch(t, 1, 4, 3, false),
		protocol.AppendMarker(nil, 1, 0, protocol.Marker{CoordinatorEpoch: -5}, 0),
	} {
		require.NoError(t, s.validateBatch(b, AppendOptions{Origin: OriginReplication}))
		s.applyBatch(b)
	}
	require.Empty(t, s.open)
}

func producerBatch(t testing.TB, pid int64, epoch int16, seq int32, txn bool) protocol.Batch {
	t.Helper()
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: pid, ProducerEpoch: epoch, BaseSequence: seq, Transactional: txn})
	b.Append(1000, nil, nil, nil)
	out, err := b.AppendTo(nil)
	require.NoError(t, err)
	return out
}

func TestFirstSequenceHandlesWraparound(t *testing.T) {
	for _, c := range []struct{ first, delta int32 }{
		{0, 0},
		{5, 3},
		{math.MaxInt32 - 1, 4},
		{math.MaxInt32, 0},
		{math.MaxInt32, 1},
	} {
		span := BatchMetadata{LastSequence: protocol.IncrementSequence(c.first, c.delta), OffsetDelta: c.delta}
		require.Equal(t, c.first, span.firstSequence())
	}
}

func TestCorruptSnapshotLeavesProducerStateUnchanged(t *testing.T) {
	s := NewState(time.Hour)
	s.applyBatch(producerBatch(t, 7, 0, 0, true))
	good := s.EncodeSnapshot()
	require.Len(t, good, 56)
	for i := range good {
		bad := append([]byte(nil), good...)
		bad[i] ^= 0x40
		require.ErrorIs(t, s.Restore(bad, 0), ErrCorruptSnapshot, "byte %d", i)
	}
	for size := range len(good) {
		require.ErrorIs(t, s.Restore(good[:size], 0), ErrCorruptSnapshot)
	}
	require.Len(t, s.byID, 1)
	require.NoError(t, s.Restore(good, 0))
	require.Equal(t, good, s.EncodeSnapshot())
}

// FuzzRestore checks that the snapshot parser never panics and that valid input keeps its size.
func FuzzRestore(f *testing.F) {
	f.Add(NewState(0).EncodeSnapshot())
	full := NewState(math.MaxInt64)
	for seq := range int32(7) {
		full.applyBatch(producerBatch(f, 1+int64(seq%2), 0, seq/2, false))
	}
	f.Add(full.EncodeSnapshot())
	f.Fuzz(func(t *testing.T, data []byte) {
		s := NewState(math.MaxInt64)
		if err := s.Restore(data, 0); err == nil {
			require.Equal(t, len(data), len(s.EncodeSnapshot()))
		}
	})
}
