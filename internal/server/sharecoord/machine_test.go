package sharecoord

import (
	"encoding/hex"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
)

// machineHarness runs a Machine on an in-memory log. Topic {1} has four partitions.
type machineHarness struct {
	t              testing.TB
	m              *Machine
	now            time.Time
	image          *metadata.Image
	log            []coordinator.Record
	logStartOffset int64
	maxBatchBytes  int
}

func newMachineHarness(t testing.TB) *machineHarness {
	records := []metadata.Record{&metadata.TopicRecord{Name: "t", TopicID: metadata.UUID{1}}}
	for p := range int32(4) {
		records = append(records, &metadata.PartitionRecord{
			TopicID:     metadata.UUID{1},
			PartitionID: p,
			Replicas:    []int32{1},
			ISR:         []int32{1},
			Leader:      1,
		})
	}
	image, _, err := metadata.NewReplayer(metadata.Empty("")).ApplyBatch(records, metadata.Position{})
	require.NoError(t, err)
	h := &machineHarness{t: t, now: time.UnixMilli(1_000_000), image: image, maxBatchBytes: 1 << 20}
	h.restart()
	return h
}

func testKey(partition int32) Key { return Key{"g", metadata.UUID{1}, partition} }

// restart replaces the Machine with one that has replayed the unpruned log.
func (h *machineHarness) restart() {
	h.m = NewMachine(Settings{
		UpdatesPerSnapshot: 5,
		Image:              func() *metadata.Image { return h.image },
		MaxBatchBytes:      func() int { return h.maxBatchBytes },
	})
	for offset := h.logStartOffset; offset < int64(len(h.log)); offset++ {
		require.NoError(h.t, h.m.Replay(offset, -1, h.log[offset]))
	}
	h.apply(h.m.OnLoaded(h.now))
}

func (h *machineHarness) apply(result coordinator.Result) {
	for _, r := range result.Records {
		require.LessOrEqual(h.t, coordinator.RecordSize(r), h.maxBatchBytes)
		require.NoError(h.t, h.m.Replay(int64(len(h.log)), -1, r))
		h.log = append(h.log, r)
	}
	for _, a := range result.Actions {
		h.logStartOffset = a.(PruneAction).Offset
	}
}

func (h *machineHarness) advanceClock(d time.Duration) {
	for h.now = h.now.Add(d); !h.m.NextDeadline().After(h.now); {
		h.apply(h.m.Tick(h.now))
	}
}

func (h *machineHarness) send(op Operation, key Key, s State) Response {
	result := h.m.Handle(h.now, 1, Request{op, key, s})
	h.apply(result)
	return result.Replies[0].Response.([]Response)[0]
}

func (h *machineHarness) mustSend(op Operation, key Key, s State) State {
	resp := h.send(op, key, s)
	require.Nil(h.t, resp.Err)
	return resp.State
}

// The model holds one entry per offset. Writes overlap and arrive in any order, between restarts,
// snapshots and pruning.
func TestStateMatchesPerOffsetModel(t *testing.T) {
	for seed := range uint64(30) {
		rng, h := rand.New(rand.NewPCG(seed, 0)), newMachineHarness(t)
		var models [4]struct {
			start   int64
			offsets [80]*StateBatch
		}
		for p := range int32(4) {
			h.mustSend(Initialize, testKey(p), State{})
		}
		for step := range 200 {
			p := rng.Int32N(3) // Partition 3 stays idle, so its snapshot must be rewritten.
			model, write := &models[p], State{StartOffset: rng.Int64N(int64(step/5 + 1))}
			model.start = max(model.start, write.StartOffset)
			for range rng.IntN(4) {
				first := rng.Int64N(70)
				b := StateBatch{
					first,
					first + rng.Int64N(10),
					[]DeliveryState{Available, Acknowledged, Archived}[rng.IntN(3)],
					int16(rng.IntN(step/20 + 1)),
				}
				write.Batches = append(write.Batches, b)
				for o := b.FirstOffset; o <= b.LastOffset; o++ {
					old := model.offsets[o]
					if old == nil ||
						b.DeliveryCount > old.DeliveryCount ||
						b.DeliveryCount == old.DeliveryCount && b.State > old.State {
						model.offsets[o] = &StateBatch{o, o, b.State, b.DeliveryCount}
					}
				}
			}
			h.mustSend(Write, testKey(p), write)
			if h.advanceClock(time.Duration(rng.IntN(60)) * time.Second); rng.IntN(40) == 0 {
				h.restart()
			}
			var want []StateBatch
			for _, b := range model.offsets[model.start:] {
				if b != nil {
					want = AppendBatch(want, *b)
				}
			}
			got := h.mustSend(Read, testKey(p), State{})
			require.Equal(t, model.start, got.StartOffset, "seed %d", seed)
			require.Equal(t, want, got.Batches, "seed %d", seed)
		}
		require.Positive(t, h.logStartOffset, "seed %d: the log was never pruned", seed)
		h.restart()
		h.mustSend(Read, testKey(3), State{})
	}
}

func TestIdleLogIsPrunedAndStopsGrowing(t *testing.T) {
	h := newMachineHarness(t)
	h.mustSend(Initialize, testKey(0), State{})
	h.mustSend(Initialize, testKey(1), State{})
	for offset := range int64(100) {
		h.mustSend(Write, testKey(0), State{StartOffset: offset})
	}
	for range 5 {
		h.advanceClock(pruneInterval)
	}
	records := len(h.log)
	require.LessOrEqual(t, int64(records)-h.logStartOffset, int64(4))
	h.advanceClock(pruneInterval)
	require.Len(t, h.log, records)
	h.restart()
	require.EqualValues(t, 99, h.mustSend(ReadSummary, testKey(0), State{}).StartOffset)
}

// Partition 0 is written at a constant rate, partition 1 is idle, and partition 2 is deleted and initialized in turn.
func TestPruningIsIndependentOfCoordinatorChanges(t *testing.T) {
	const step = 10 * time.Second
	for _, stepsPerLoad := range []int{1, 7, 29, 31, 1000} {
		for _, stepsPerWrite := range []int{1, 11} {
			h := newMachineHarness(t)
			h.mustSend(Initialize, testKey(0), State{})
			h.mustSend(Initialize, testKey(1), State{})
			var ends []int64 // The log end offset after each step.
			for i := range 400 {
				if i%stepsPerLoad == 0 {
					h.restart()
				}
				if i%stepsPerWrite == 0 {
					h.mustSend(Write, testKey(0), State{StartOffset: int64(i)})
				}
				if i%17 == 0 {
					h.mustSend([]Operation{Initialize, Delete}[i%2], testKey(2), State{})
				}
				ends = append(ends, int64(len(h.log)))
				start := h.logStartOffset
				h.advanceClock(step)
				const stepsPerInterval = int(pruneInterval / step)
				if h.logStartOffset != start {
					h.requireRecoverable(ends[max(i+1-stepsPerInterval, 0)])
				}
				if old := i - 4*stepsPerInterval; old >= 0 {
					require.GreaterOrEqual(t, h.logStartOffset, ends[old], "%d, %d", stepsPerLoad, stepsPerWrite)
				}
			}
		}
	}
}

// requireRecoverable checks that pruning has deleted no state of a log that loses its records from end on.
func (h *machineHarness) requireRecoverable(end int64) {
	replay := func(start int64) map[Key]State {
		m, states := NewMachine(Settings{}), map[Key]State{}
		for offset := start; offset < end; offset++ {
			require.NoError(h.t, m.Replay(offset, -1, h.log[offset]))
		}
		for key, p := range m.partitions {
			states[key] = p.State
		}
		return states
	}
	require.Equal(h.t, replay(0), replay(h.logStartOffset))
}

func TestPruningContinuesAfterClockIsSetBack(t *testing.T) {
	h := newMachineHarness(t)
	h.now = h.now.Add(24 * time.Hour)
	h.mustSend(Initialize, testKey(1), State{})
	h.now = h.now.Add(-24 * time.Hour)
	h.mustSend(Initialize, testKey(0), State{})
	for offset := range int64(20) {
		h.restart()
		h.mustSend(Write, testKey(0), State{StartOffset: offset})
		h.advanceClock(time.Minute)
	}
	require.Positive(t, h.logStartOffset)
	h.requireRecoverable(int64(len(h.log)))
}

func TestFencingSurvivesRestart(t *testing.T) {
	h := newMachineHarness(t)
	h.mustSend(Initialize, testKey(0), State{StateEpoch: 2})
	h.mustSend(Read, testKey(0), State{LeaderEpoch: 7})
	h.restart()
	require.ErrorIs(t, h.send(Write, testKey(0), State{StateEpoch: 2, LeaderEpoch: 6}).Err, kerr.FencedLeaderEpoch)
	require.ErrorIs(t, h.send(Write, testKey(0), State{StateEpoch: 1, LeaderEpoch: 7}).Err, kerr.FencedStateEpoch)
}

func TestDuplicateInitializeKeepsAcknowledgements(t *testing.T) {
	h := newMachineHarness(t)
	initial := State{StateEpoch: 2, StartOffset: Unset}
	h.mustSend(Initialize, testKey(0), initial)
	for offset := range int64(20) { // Enough for a snapshot.
		h.mustSend(Write, testKey(0), State{StateEpoch: 2, StartOffset: offset})
	}
	h.restart()
	h.mustSend(Initialize, testKey(0), initial)
	require.EqualValues(t, 19, h.mustSend(Read, testKey(0), State{}).StartOffset)
	h.mustSend(Initialize, testKey(0), State{StateEpoch: 3, StartOffset: 5})
	require.EqualValues(t, 5, h.mustSend(Read, testKey(0), State{}).StartOffset)
}

func TestTruncationDiscardsLostOffsetsOnce(t *testing.T) {
	for end, want := range map[int64]State{
		4:  {StartOffset: 4},
		13: {StartOffset: 10, DeliveryCompleteCount: 1, Batches: []StateBatch{{12, 12, Acknowledged, 1}}},
	} {
		h := newMachineHarness(t)
		h.mustSend(Initialize, testKey(0), State{})
		h.mustSend(Write, testKey(0), State{
			StartOffset: 10, DeliveryCompleteCount: 3, EpochLimit: 1,
			Batches: []StateBatch{{12, 14, Acknowledged, 1}, {15, 20, Available, 4}},
		})
		require.EqualValues(t, 1, h.mustSend(Read, testKey(0), State{LeaderEpoch: 2}).EpochLimit)
		h.restart()
		truncation := State{LeaderEpoch: 2, StartOffset: min(10, end), EpochLimit: 3, TruncateAt: &end}
		h.mustSend(Write, testKey(0), truncation)
		h.restart()
		want.LeaderEpoch, want.EpochLimit = 2, 3
		require.Equal(t, want, h.mustSend(Read, testKey(0), State{LeaderEpoch: 2}))

		h.mustSend(Write, testKey(0), State{LeaderEpoch: 2, StartOffset: 30, EpochLimit: 3})
		h.mustSend(Write, testKey(0), truncation)
		require.EqualValues(t, 30, h.mustSend(ReadSummary, testKey(0), State{}).StartOffset)
	}
}

func TestEpochLimitIsUnknownAfterResetOrWriteFromKafka(t *testing.T) {
	h := newMachineHarness(t)
	h.mustSend(Initialize, testKey(0), State{})
	limitAfter := func(op Operation, s State) int32 {
		h.mustSend(op, testKey(0), s)
		h.restart()
		return h.mustSend(Read, testKey(0), State{}).EpochLimit
	}
	for range 10 { // Enough for a snapshot.
		require.EqualValues(t, 5, limitAfter(Write, State{StartOffset: 9, EpochLimit: 5}))
		require.EqualValues(t, 5, limitAfter(Write, State{EpochLimit: 4}), "a late write")
	}
	require.Zero(t, limitAfter(Write, State{}))
	require.Zero(t, limitAfter(Write, State{EpochLimit: 6, TruncateAt: new(int64(1))}))
	require.EqualValues(t, 9, h.mustSend(ReadSummary, testKey(0), State{}).StartOffset)
	require.EqualValues(t, 6, limitAfter(Write, State{EpochLimit: 6}))
	require.Zero(t, limitAfter(Initialize, State{StateEpoch: 1, StartOffset: 100}))
}

func TestStateOfDeletedTopicIsRemovedOnLoad(t *testing.T) {
	h := newMachineHarness(t)
	h.mustSend(Initialize, testKey(0), State{})
	h.image = metadata.Empty("")
	h.restart()
	h.advanceClock(0)
	h.restart()
	require.Empty(t, h.m.partitions)
}

func TestWriteIsRejectedIfSnapshotWouldExceedBatchLimit(t *testing.T) {
	h := newMachineHarness(t)
	h.maxBatchBytes = 1000
	h.mustSend(Initialize, testKey(0), State{})
	var resp Response
	for offset := int64(0); resp.Err == nil; offset += 2 {
		require.Less(t, offset, int64(200))
		resp = h.send(Write, testKey(0), State{Batches: []StateBatch{{offset, offset, Acknowledged, 1}}})
	}
	require.ErrorContains(t, resp.Err, "max.message.bytes")
	h.mustSend(Write, testKey(0), State{StartOffset: 500})
}

func TestMergeHandlesExtremeOffsets(t *testing.T) {
	all := StateBatch{math.MinInt64, math.MaxInt64, Archived, 1}
	require.Equal(t, []StateBatch{{0, math.MaxInt64, Archived, 1}},
		combineBatches([]StateBatch{all, {9, 3, Available, 5}, all}, Unset))
}

func TestParseKeyAcceptsColonsInGroupID(t *testing.T) {
	want := Key{"a:b:", metadata.UUID{1}, 3}
	got, err := ParseKey(want.String())
	require.NoError(t, err)
	require.Equal(t, want, got)
	for _, invalid := range []string{
		"", "g", "g:1", ":" + want.TopicID.String() + ":1", "g:id:1", "g:" + want.TopicID.String() + ":x",
	} {
		_, err := ParseKey(invalid)
		require.ErrorIs(t, err, errInvalidKey, invalid)
	}
}

func kafkaRecords(t testing.TB) (records []coordinator.Record) {
	text, err := os.ReadFile("testdata/records-4.4.0.txt")
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if key, value, _ := strings.Cut(strings.TrimSpace(line), " "); key != "#" {
			var r coordinator.Record
			r.Key, err = hex.DecodeString(key)
			require.NoError(t, err)
			r.Value, err = hex.DecodeString(value)
			require.NoError(t, err)
			records = append(records, r)
		}
	}
	return records
}

func TestKafkaRecordsRoundTrip(t *testing.T) {
	types := map[int16]bool{}
	for _, r := range kafkaRecords(t) {
		recordType, key, err := decodeKey(r.Key)
		require.NoError(t, err)
		v, err := decodeValue(recordType, r.Value)
		require.NoError(t, err)
		require.Equal(t, r, encodeRecord(recordType, key, &v))
		for n := range len(r.Value) {
			_, err := decodeValue(recordType, r.Value[:n])
			require.Error(t, err)
		}
		types[recordType] = true
	}
	require.Len(t, types, 2)
}

// FuzzReplay checks that no record makes the Machine panic, hang or hold unsorted batches.
func FuzzReplay(f *testing.F) {
	seeds := kafkaRecords(f)
	for _, r := range seeds {
		f.Add(r.Key, r.Value)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		m := newMachineHarness(t).m
		for i, r := range append(seeds[:len(seeds):len(seeds)], coordinator.Record{Key: key, Value: value}) {
			_ = m.Replay(int64(i), -1, r)
		}
		for _, p := range m.partitions {
			for i := 1; i < len(p.Batches); i++ {
				require.Less(t, p.Batches[i-1].LastOffset, p.Batches[i].FirstOffset)
			}
		}
	})
}
