package history

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	p0 = Partition{"a", 0}
	p1 = Partition{"a", 1}
	q0 = Partition{"b", 0}
)

func v(writer, seq uint32) Value { return NewValue(writer, seq) }

// validHistory returns a history without anomalies: a committed, an aborted and an unacknowledged
// transaction, two non-transactional records, and a consume-transform-produce transaction.
func validHistory() *History {
	return &History{
		Txns: []*Txn{
			{ID: "t", Outcome: Committed, CommitSentAt: 10, CommitAckedAt: 20, Writes: []Write{
				{Value: v(1, 0), Partition: p0, Offset: 0},
				{Value: v(1, 1), Partition: p0, Offset: 1},
				{Value: v(1, 2), Partition: p1, Offset: 0},
			}},
			{
				ID:      "t",
				Outcome: Aborted,
				Writes: []Write{
					{Value: v(1, 3), Partition: p0, Offset: 3},
					{Value: v(1, 4), Partition: p1, Offset: -1},
				},
			},
			{
				ID:           "u",
				Outcome:      Unknown,
				CommitSentAt: 30,
				Writes: []Write{
					{Value: v(2, 0), Partition: p0, Offset: 5},
					{Value: v(2, 1), Partition: p1, Offset: -1},
				},
			},
			{
				ID:               "plain",
				NonTransactional: true,
				Outcome:          Committed,
				Writes:           []Write{{Value: v(3, 0), Partition: p1, Offset: 6}},
			},
			{
				ID:               "plain",
				NonTransactional: true,
				Outcome:          Unknown,
				Writes:           []Write{{Value: v(3, 1), Partition: p1, Offset: -1}},
			},
			{
				ID:            "copy",
				Outcome:       Committed,
				CommitSentAt:  40,
				CommitAckedAt: 50,
				Reads:         []Value{v(1, 0), v(1, 1)},
				Writes: []Write{
					{Value: v(4, 0), Partition: q0, Offset: 0, Source: v(1, 0)},
					{Value: v(4, 1), Partition: q0, Offset: 1, Source: v(1, 1)},
				},
			},
		},
		Readers: []*Reader{
			{Name: "committed", Committed: true, Polled: map[Partition][]PolledRecord{
				p0: {{0, v(1, 0), 15}, {1, v(1, 1), 15}, {5, v(2, 0), 35}},
				p1: {{0, v(1, 2), 15}, {4, v(2, 1), 35}, {6, v(3, 0), 36}},
				q0: {{0, v(4, 0), 45}, {1, v(4, 1), 45}},
			}},
			{Name: "uncommitted", Polled: map[Partition][]PolledRecord{
				p0: {{0, v(1, 0), 5}, {1, v(1, 1), 5}, {3, v(1, 3), 16}, {5, v(2, 0), 17}},
				p1: {{0, v(1, 2), 5}, {2, v(1, 4), 16}, {4, v(2, 1), 17}, {6, v(3, 0), 18}},
				q0: {{0, v(4, 0), 41}, {1, v(4, 1), 41}},
			}},
			{
				Name:      "partial reader",
				Committed: true,
				From:      map[Partition]int64{p1: 1},
				Polled:    map[Partition][]PolledRecord{p1: {{4, v(2, 1), 40}}},
			},
		},
		Logs: map[Partition][]Entry{
			p0: {{0, v(1, 0), 0, true}, {1, v(1, 1), 0, true}, {3, v(1, 3), 0, false}, {5, v(2, 0), 0, true}},
			p1: {{0, v(1, 2), 0, true}, {2, v(1, 4), 0, false}, {4, v(2, 1), 0, true}, {6, v(3, 0), 0, true}},
			q0: {{0, v(4, 0), v(1, 0), true}, {1, v(4, 1), v(1, 1), true}},
		},
		ProcessorGroups: []ProcessorGroup{{
			Inputs: []Partition{p0}, Output: "b", Final: map[Partition]int64{p0: 5},
			Offsets: []OffsetSample{{p0, 0, 1}, {p0, 2, 45}, {p0, 5, 60}},
		}},
		LSOStalls:   []LSOStall{{p0, 3, 4 * time.Second}},
		MaxLSOStall: 5 * time.Second,
	}
}

func TestValidHistoryHasNoAnomalies(t *testing.T) {
	r := Check(validHistory())
	require.Empty(t, r.Anomalies)
	require.Equal(t, Report{
		Committed:        2,
		Aborted:          1,
		Unknown:          1,
		UnknownVisible:   1,
		NonTransactional: 2,
		Acknowledged:     6,
		Visible:          8,
		Hidden:           2,
		Polled:           19,
		Copied:           2,
		LongestLSOStall:  4 * time.Second,
	}, *r)
}

// insertEntry adds e to the log in offset order, and to the polls of every full reader that should
// see it.
func insertEntry(h *History, p Partition, e Entry) {
	pos, _ := slices.BinarySearchFunc(h.Logs[p], e.Offset, func(e Entry, o int64) int {
		return cmp.Compare(e.Offset, o)
	})
	h.Logs[p] = slices.Insert(h.Logs[p], pos, e)
	for _, r := range h.Readers {
		if r.From == nil && (e.Visible || !r.Committed) {
			insertPolledRecord(r, p, PolledRecord{e.Offset, e.Value, 100})
		}
	}
}

func insertPolledRecord(r *Reader, p Partition, s PolledRecord) {
	pos, _ := slices.BinarySearchFunc(r.Polled[p], s.Offset, func(s PolledRecord, o int64) int {
		return cmp.Compare(s.Offset, o)
	})
	r.Polled[p] = slices.Insert(r.Polled[p], pos, s)
}

// markAborted marks a log entry as aborted and removes it from the read_committed readers.
func markAborted(h *History, p Partition, pos int) {
	h.Logs[p][pos].Visible = false
	for _, r := range h.Readers {
		var remaining []PolledRecord
		for _, s := range r.Polled[p] {
			if !r.Committed || s.Offset != h.Logs[p][pos].Offset {
				remaining = append(remaining, s)
			}
		}
		r.Polled[p] = remaining
	}
}

func TestCheckDetectsEachAnomalyKind(t *testing.T) {
	for name, test := range map[string]struct {
		mutate func(h *History)
		want   map[AnomalyKind]int
	}{
		"committed transaction is missing": {func(h *History) {
			h.Txns = append(h.Txns, &Txn{
				ID:            "t",
				Outcome:       Committed,
				CommitSentAt:  70,
				CommitAckedAt: 71,
				Writes:        []Write{{v(1, 9), p0, 7, 0}},
			})
		}, map[AnomalyKind]int{LostWrite: 1}},
		"a committed transaction that was aborted": {func(h *History) {
			h.Txns = append(h.Txns, &Txn{
				ID:            "t",
				Outcome:       Committed,
				CommitSentAt:  70,
				CommitAckedAt: 71,
				Writes:        []Write{{v(1, 9), p0, 7, 0}},
			})
			insertEntry(h, p0, Entry{7, v(1, 9), 0, false})
		}, map[AnomalyKind]int{LostWrite: 1}},
		"acknowledged non-transactional record is missing": {func(h *History) {
			h.Logs[p1] = h.Logs[p1][:3]
			for _, r := range h.Readers {
				r.Polled[p1] = r.Polled[p1][:len(r.Polled[p1])-1]
			}
		}, map[AnomalyKind]int{LostWrite: 1}},
		"a committed transaction is torn": {func(h *History) {
			markAborted(h, p1, 0)
		}, map[AnomalyKind]int{TornTransaction: 1}},
		"transaction with unknown outcome is torn": {func(h *History) {
			markAborted(h, p1, 2)
		}, map[AnomalyKind]int{TornTransaction: 1}},
		"an aborted record is visible": {func(h *History) {
			h.Logs[p1][1].Visible = true
			insertPolledRecord(h.Readers[0], p1, PolledRecord{2, v(1, 4), 20})
			h.Readers[2].From[p1] = 3
		}, map[AnomalyKind]int{AbortedRead: 2}}, // reported for the log and for the reader
		"reader receives an aborted record": {func(h *History) {
			h.Txns[1].Outcome, h.Txns[1].CommitSentAt = Unknown, 11
			insertPolledRecord(h.Readers[0], p1, PolledRecord{2, v(1, 4), 20})
		}, map[AnomalyKind]int{AbortedRead: 1}},
		"record is read before the commit request": {func(h *History) {
			h.Readers[0].Polled[p0][2].At = 29
		}, map[AnomalyKind]int{IntermediateRead: 1}},
		"transactions read from each other": {func(h *History) {
			h.Txns[0].Reads = []Value{v(4, 0)}
		}, map[AnomalyKind]int{WriteReadCycle: 1}},
		"a value at two offsets": {func(h *History) {
			insertEntry(h, p1, Entry{7, v(3, 0), 0, true})
		}, map[AnomalyKind]int{Duplicate: 1}},
		"a value in a partition that it was not sent to": {func(h *History) {
			insertEntry(h, q0, Entry{7, v(3, 1), 0, true})
		}, map[AnomalyKind]int{Phantom: 1}},
		"value was never sent": {func(h *History) {
			insertEntry(h, p1, Entry{7, v(9, 9), 0, false})
		}, map[AnomalyKind]int{Phantom: 1}},
		"a reader saw another value": {func(h *History) {
			h.Readers[1].Polled[p0][2].Value = v(7, 7)
		}, map[AnomalyKind]int{InconsistentOffset: 1}},
		"polled record is missing from the final log": {func(h *History) {
			h.Readers[1].Polled[p0] = append(h.Readers[1].Polled[p0], PolledRecord{6, v(1, 9), 90})
		}, map[AnomalyKind]int{InconsistentOffset: 1}},
		"stored offset differs from acknowledged offset": {func(h *History) {
			h.Txns[3].Writes[0].Offset = 8
		}, map[AnomalyKind]int{WrongOffset: 1}},
		"records of a transactional ID are reordered": {func(h *History) {
			h.Txns[0].Writes[0].Offset, h.Txns[0].Writes[1].Offset = 1, 0
			h.Logs[p0][0], h.Logs[p0][1] = Entry{0, v(1, 1), 0, true}, Entry{1, v(1, 0), 0, true}
			for _, r := range h.Readers[:2] {
				r.Polled[p0][0].Value, r.Polled[p0][1].Value = v(1, 1), v(1, 0)
			}
		}, map[AnomalyKind]int{NonmonotonicSend: 1}},
		"reader rewinds": {func(h *History) {
			polled := h.Readers[0].Polled[p0]
			h.Readers[0].Polled[p0] = append(polled[:2:2], polled[1:]...)
		}, map[AnomalyKind]int{NonmonotonicPoll: 1}},
		"partial reader receives an aborted record": {func(h *History) {
			h.Readers[2].Polled[p1] = []PolledRecord{{2, v(1, 4), 40}, {4, v(2, 1), 40}}
		}, map[AnomalyKind]int{AbortedRead: 1}},
		"partial reader skips the first visible record": {func(h *History) {
			h.Readers[2].From[p1] = 0
		}, map[AnomalyKind]int{PollSkip: 1}},
		"reader stops before the log end": {func(h *History) {
			h.Readers[0].Polled[p0] = h.Readers[0].Polled[p0][:2]
		}, map[AnomalyKind]int{UnseenRecord: 1}},
		"reader skips a record": {func(h *History) {
			h.Readers[0].Polled[p0] = []PolledRecord{{0, v(1, 0), 15}, {5, v(2, 0), 35}}
		}, map[AnomalyKind]int{PollSkip: 1}},
		"read_uncommitted reader skips an aborted record": {func(h *History) {
			h.Readers[1].Polled[p0] = []PolledRecord{{0, v(1, 0), 5}, {1, v(1, 1), 5}, {5, v(2, 0), 17}}
		}, map[AnomalyKind]int{PollSkip: 1}},
		"committed offset decreases": {func(h *History) {
			h.ProcessorGroups[0].Offsets[2].Offset = 1
		}, map[AnomalyKind]int{OffsetRegression: 1}},
		"final committed offset decreases": {func(h *History) {
			h.ProcessorGroups[0].Final[p0] = 2
		}, map[AnomalyKind]int{OffsetRegression: 1}},
		"consumed record has no output": {func(h *History) {
			h.ProcessorGroups[0].Final[p0] = 6
		}, map[AnomalyKind]int{LostOutput: 1}},
		"input record has two outputs": {func(h *History) {
			h.Txns[5].Writes = append(h.Txns[5].Writes, Write{v(4, 2), q0, 2, v(1, 0)})
			insertEntry(h, q0, Entry{2, v(4, 2), v(1, 0), true})
		}, map[AnomalyKind]int{DuplicateOutput: 1}},
		"output is visible without an offset commit": {func(h *History) {
			h.ProcessorGroups[0].Final[p0] = 1
			h.ProcessorGroups[0].Offsets = nil
		}, map[AnomalyKind]int{PrematureOutput: 1}},
		"an aborted record was copied": {func(h *History) {
			h.Txns[5].Writes = append(h.Txns[5].Writes, Write{v(4, 2), q0, 2, v(1, 3)})
			insertEntry(h, q0, Entry{2, v(4, 2), v(1, 3), true})
		}, map[AnomalyKind]int{PrematureOutput: 1}},
		"a fenced producer commits": {func(h *History) {
			h.Txns[0].FencedAt = 5
		}, map[AnomalyKind]int{FencedCommit: 1}},
		"transaction is open after the run": {func(h *History) {
			h.OpenTxns = []string{"t, Ongoing"}
		}, map[AnomalyKind]int{OpenTransaction: 1}},
		"a transaction was open for too long": {func(h *History) {
			h.LSOStalls = append(h.LSOStalls, LSOStall{p1, 2, 6 * time.Second})
		}, map[AnomalyKind]int{OpenTransaction: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			h := validHistory()
			test.mutate(h)
			r := Check(h)
			require.Equal(t, test.want, r.CountByKind(), "%v", r.Anomalies)
		})
	}
}

// Kafka allows two transactions to interleave their records.
func TestAllowedCyclesAreNotAnomalies(t *testing.T) {
	h := &History{
		Txns: []*Txn{
			{ID: "t", Outcome: Committed, Writes: []Write{{v(1, 0), p0, 0, 0}, {v(1, 1), p1, 1, 0}}},
			{ID: "u", Outcome: Committed, Writes: []Write{{v(2, 0), p0, 1, 0}, {v(2, 1), p1, 0, 0}}},
		},
		Logs: map[Partition][]Entry{
			p0: {{0, v(1, 0), 0, true}, {1, v(2, 0), 0, true}},
			p1: {{0, v(2, 1), 0, true}, {1, v(1, 1), 0, true}},
		},
	}
	r := Check(h)
	require.Empty(t, r.Anomalies)
	require.Equal(t, 1, r.WriteCycles)
	require.Equal(t, 1, r.MixedCycles)

	// Add a write-read edge: t precedes u by the read and in p0, and u precedes t in p1.
	h.Txns[1].Reads = []Value{v(1, 0)}
	require.Equal(t, 1, Check(h).MixedCycles)
	require.Empty(t, Check(h).Anomalies)
}

func TestAbortedDuplicatesAreCountedButAllowed(t *testing.T) {
	h := validHistory()
	insertEntry(h, p1, Entry{7, v(1, 4), 0, false})
	r := Check(h)
	require.Empty(t, r.Anomalies)
	require.Equal(t, 1, r.HiddenDuplicates)
}
