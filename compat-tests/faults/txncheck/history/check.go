package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// AnomalyKind classifies a violated guarantee.
type AnomalyKind string

// Anomaly kinds. G1a, G1b and G1c are the names of these anomalies in Adya's isolation model.
const (
	// LostWrite means that a committed record is missing from the final log.
	LostWrite AnomalyKind = "lost write"
	// TornTransaction means that only some records of a transaction are visible.
	TornTransaction AnomalyKind = "torn transaction"
	// AbortedRead (G1a) means that a read_committed consumer received an aborted record.
	AbortedRead AnomalyKind = "aborted read"
	// IntermediateRead (G1b) means that a read_committed consumer received a record before its
	// producer requested the commit.
	IntermediateRead AnomalyKind = "intermediate read"
	// WriteReadCycle (G1c) means that transactions read each other's writes in a cycle.
	WriteReadCycle AnomalyKind = "G1c"
	// Duplicate means that the same record is visible at two offsets.
	Duplicate AnomalyKind = "duplicate"
	// InconsistentOffset means that a consumer received a record that the final log does not have
	// at that offset.
	InconsistentOffset AnomalyKind = "inconsistent offset"
	// WrongOffset means that a record is not stored at its acknowledged offset.
	WrongOffset AnomalyKind = "wrong offset"
	// Phantom means that a partition contains a record that no client sent to it.
	Phantom AnomalyKind = "phantom"
	// NonmonotonicSend means that a producer's records are stored out of order.
	NonmonotonicSend AnomalyKind = "nonmonotonic send"
	// NonmonotonicPoll means that a consumer received offsets that do not increase.
	NonmonotonicPoll AnomalyKind = "nonmonotonic poll"
	// PollSkip means that a consumer skipped a record that it should have received.
	PollSkip AnomalyKind = "poll skip"
	// UnseenRecord means that a consumer never received the last records of a partition.
	UnseenRecord AnomalyKind = "unseen"
	// OffsetRegression means that a group's committed offset decreased.
	OffsetRegression AnomalyKind = "offset regression"
	// LostOutput means that a consume-transform-produce group committed the offset of an input
	// record but no output record for it.
	LostOutput AnomalyKind = "lost output"
	// DuplicateOutput means that one input record has several committed output records.
	DuplicateOutput AnomalyKind = "duplicate output"
	// PrematureOutput means that an output record is visible although its input record was aborted
	// or the input offset was not committed.
	PrematureOutput AnomalyKind = "premature output"
	// FencedCommit means that a producer committed a transaction after it was fenced.
	FencedCommit AnomalyKind = "fenced commit"
	// OpenTransaction means that a transaction stayed open beyond its timeout.
	OpenTransaction AnomalyKind = "open transaction"
)

// Anomaly describes one violation found in a history.
type Anomaly struct {
	Kind AnomalyKind
	Text string
}

// Report holds the anomalies and statistics of a history.
type Report struct {
	Anomalies []Anomaly
	// Committed, Aborted and Unknown count transactions by outcome. UnknownVisible counts the
	// Unknown transactions that are visible.
	Committed, Aborted, Unknown, UnknownVisible int
	// NonTransactional counts the records that were sent outside a transaction.
	NonTransactional int
	// Acknowledged counts the records that the broker acknowledged as committed.
	Acknowledged int
	// Visible counts the records in the final logs that read_committed consumers receive. Hidden
	// counts the remaining, aborted records.
	Visible, Hidden int
	Polled          int // Polled counts the records that all consumers received.
	Copied          int
	// WriteCycles counts cycles of write-write dependencies (G0). MixedCycles also includes
	// write-read edges. Kafka allows both, because transactions may interleave their records.
	WriteCycles, MixedCycles int
	LongestLSOStall          time.Duration
	// HiddenDuplicates counts duplicates that are not visible at read_committed.
	HiddenDuplicates int
}

// CountByKind returns the number of anomalies of each kind.
func (r *Report) CountByKind() map[AnomalyKind]int {
	n := map[AnomalyKind]int{}
	for _, a := range r.Anomalies {
		n[a.Kind]++
	}
	return n
}

func (r *Report) addAnomaly(k AnomalyKind, format string, args ...any) {
	r.Anomalies = append(r.Anomalies, Anomaly{k, fmt.Sprintf(format, args...)})
}

// logPosition is the partition and offset of a record.
type logPosition struct {
	partition Partition
	offset    int64
}

// checker finds the anomalies of a History. It indexes the sent and stored records by value.
type checker struct {
	*History
	*Report
	sent    map[Value]*Txn
	writes  map[Value]*Write
	visible map[Value]logPosition
}

// Check finds all anomalies of a history.
func Check(h *History) *Report {
	c := &checker{
		History: h, Report: &Report{},
		sent: map[Value]*Txn{}, writes: map[Value]*Write{}, visible: map[Value]logPosition{},
	}
	// Open transactions prevented reading the logs, so records cannot be checked.
	if len(h.OpenTxns) > 0 && len(h.Logs) == 0 {
		c.checkOpenTransactions()
		return c.Report
	}
	for _, t := range h.Txns {
		for i := range t.Writes {
			c.sent[t.Writes[i].Value] = t
			c.writes[t.Writes[i].Value] = &t.Writes[i]
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(h.Logs), comparePartitions) {
		c.checkLog(p, h.Logs[p])
	}
	for _, t := range h.Txns {
		c.checkTransaction(t)
	}
	for _, r := range h.Readers {
		for _, p := range slices.SortedFunc(maps.Keys(h.Logs), comparePartitions) {
			c.checkReader(r, p, r.Polled[p])
		}
	}
	for i := range h.ProcessorGroups {
		c.checkExactlyOnce(&h.ProcessorGroups[i])
	}
	c.checkOpenTransactions()
	c.checkCycles()
	return c.Report
}

func comparePartitions(a, b Partition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
}

// checkLog checks a partition for phantom, duplicate, misplaced and reordered records.
func (c *checker) checkLog(p Partition, entries []Entry) {
	seen := make(map[Value]bool, len(entries))
	type sender struct {
		id string
		// Without transactions, a restarted client is a new producer, and its predecessor's
		// in-flight records may arrive later.
		writer uint32
	}
	last := map[sender]Value{}
	for _, e := range entries {
		t, w := c.sent[e.Value], c.writes[e.Value]
		switch {
		case t == nil:
			c.addAnomaly(Phantom, "record %v at %v offset %d was never sent", e.Value, p, e.Offset)
			continue
		case w.Partition != p:
			c.addAnomaly(
				Phantom, "record %v was sent to %v but is stored in %v at offset %d", e.Value, w.Partition, p, e.Offset,
			)
			continue
		}
		if !e.Visible {
			c.Hidden++
			if seen[e.Value] {
				c.HiddenDuplicates++
			}
			seen[e.Value] = true
			continue
		}
		c.Visible++
		if first, duplicate := c.visible[e.Value]; duplicate {
			c.addAnomaly(
				Duplicate, "record %v of %s is stored twice in %v, at offsets %d and %d", e.Value, t.ID, p,
				first.offset, e.Offset,
			)
			continue
		} else if seen[e.Value] {
			c.HiddenDuplicates++
		}
		seen[e.Value] = true
		c.visible[e.Value] = logPosition{p, e.Offset}
		if w.Offset >= 0 && w.Offset != e.Offset {
			c.addAnomaly(
				WrongOffset, "record %v of %s was acknowledged at %v offset %d but is stored at offset %d", e.Value,
				t.ID, p, w.Offset, e.Offset,
			)
		}
		s := sender{id: t.ID}
		if t.NonTransactional {
			s.writer = e.Value.Writer()
		}
		if before, ok := last[s]; ok && before > e.Value {
			c.addAnomaly(
				NonmonotonicSend, "record %v of %s at %v offset %d is stored after record %v, which was sent later",
				e.Value, t.ID, p, e.Offset, before,
			)
		}
		last[s] = e.Value
	}
}

// checkTransaction checks that t is atomic and that its visibility matches its outcome.
func (c *checker) checkTransaction(t *Txn) {
	var present, missing []Value
	for _, w := range t.Writes {
		if _, ok := c.visible[w.Value]; ok {
			present = append(present, w.Value)
		} else {
			missing = append(missing, w.Value)
		}
	}
	if t.Outcome == Committed {
		c.Acknowledged += len(t.Writes)
	}
	if t.NonTransactional {
		c.NonTransactional++
	} else {
		c.countOutcome(t, len(present) > 0)
	}
	if t.FencedAt > 0 && t.CommitAckedAt > 0 && t.CommitSentAt > t.FencedAt {
		c.addAnomaly(
			FencedCommit,
			"%s: fenced at %v, but its commit requested at %v succeeded",
			t.ID,
			t.FencedAt,
			t.CommitSentAt,
		)
	}
	switch {
	case t.Outcome == Aborted && len(present) > 0:
		c.addAnomaly(
			AbortedRead, "%s: %v are visible although no commit was requested; missing: %v", t.ID, present, missing,
		)
	case len(present) > 0 && len(missing) > 0:
		c.addAnomaly(
			TornTransaction,
			"%s: transaction is partially visible: visible %v, missing %v, outcome %d, commit requested at %v",
			t.ID, c.formatStoredPositions(present), c.formatAckedPositions(missing), t.Outcome, t.CommitSentAt,
		)
	case t.Outcome == Committed && len(missing) > 0:
		c.addAnomaly(
			LostWrite,
			"%s: records %v are missing, although committed at %v",
			t.ID,
			c.formatAckedPositions(missing),
			t.CommitAckedAt,
		)
	}
}

func (c *checker) countOutcome(t *Txn, visible bool) {
	switch t.Outcome {
	case Committed:
		c.Committed++
	case Aborted:
		c.Aborted++
	case Unknown:
		c.Unknown++
		if visible {
			c.UnknownVisible++
		}
	}
}

func (c *checker) formatStoredPositions(values []Value) []string {
	text := make([]string, 0, len(values))
	for _, v := range values {
		text = append(text, fmt.Sprintf("%v at %v:%d", v, c.visible[v].partition, c.visible[v].offset))
	}
	return text
}

func (c *checker) formatAckedPositions(values []Value) []string {
	text := make([]string, 0, len(values))
	for _, v := range values {
		text = append(text, fmt.Sprintf("%v to %v:%d", v, c.writes[v].Partition, c.writes[v].Offset))
	}
	return text
}

// checkReader compares the records that r polled from p with the final log.
func (c *checker) checkReader(r *Reader, p Partition, polled []PolledRecord) {
	log := c.Logs[p]
	from, partial := r.From[p]
	if r.From != nil && !partial {
		return
	}
	// pos is the index of the next log entry that the reader should reach.
	pos := searchOffset(log, from)
	for i, s := range polled {
		c.Polled++
		if i > 0 && s.Offset <= polled[i-1].Offset {
			c.addAnomaly(
				NonmonotonicPoll, "%s: read %v out of order: offset %d after %d", r.Name, p, s.Offset,
				polled[i-1].Offset,
			)
			pos = searchOffset(log, s.Offset)
		}
		for ; pos < len(log) && log[pos].Offset < s.Offset; pos++ {
			if log[pos].Visible || !r.Committed {
				c.addAnomaly(
					PollSkip, "%s: %v skipped from offset %d (%v) to %d", r.Name, p, log[pos].Offset, log[pos].Value,
					s.Offset,
				)
			}
		}
		found := pos < len(log) && log[pos].Offset == s.Offset
		switch {
		case !found || log[pos].Value != s.Value:
			c.addAnomaly(
				InconsistentOffset, "%s: %v offset %d was read as %v, but is different or missing in the final log",
				r.Name, p, s.Offset, s.Value,
			)
		case r.Committed:
			c.checkCommittedRead(r, p, s, log[pos])
		}
		if found {
			pos++
		}
	}
	for ; !partial && pos < len(log); pos++ {
		if log[pos].Visible || !r.Committed {
			c.addAnomaly(
				UnseenRecord, "%s: %v offset %d (%v) and later records were never read", r.Name, p, log[pos].Offset,
				log[pos].Value,
			)
			return
		}
	}
}

// searchOffset returns the index of the first entry at or after offset.
func searchOffset(log []Entry, offset int64) int {
	pos, _ := slices.BinarySearchFunc(log, offset, func(e Entry, o int64) int { return cmp.Compare(e.Offset, o) })
	return pos
}

func (c *checker) checkCommittedRead(r *Reader, p Partition, s PolledRecord, e Entry) {
	t := c.sent[s.Value]
	switch {
	case t == nil: // No client sent this record, which checkLog has already reported.
	case !e.Visible:
		c.addAnomaly(
			AbortedRead, "%s: read %v of %s at %v offset %d, which is aborted in the final log", r.Name, s.Value, t.ID,
			p, s.Offset,
		)
	case t.Outcome == Aborted:
		c.addAnomaly(
			AbortedRead, "%s: read %v of %s at %v offset %d although no commit was requested", r.Name, s.Value, t.ID, p,
			s.Offset,
		)
	case !t.NonTransactional && s.At < t.CommitSentAt:
		c.addAnomaly(
			IntermediateRead, "%s: read %v of %s at %v offset %d at %v, before the commit request at %v", r.Name,
			s.Value, t.ID, p, s.Offset, s.At, t.CommitSentAt,
		)
	}
}

// checkExactlyOnce checks that a group's offsets never decreased and that each visible input record
// below them has exactly one output.
func (c *checker) checkExactlyOnce(g *ProcessorGroup) {
	last := map[Partition]int64{}
	for _, o := range g.Offsets {
		if o.Offset < last[o.Partition] {
			c.addAnomaly(
				OffsetRegression,
				"committed offset of %v decreased from %d to %d at %v",
				o.Partition,
				last[o.Partition],
				o.Offset,
				o.At,
			)
		}
		last[o.Partition] = o.Offset
	}
	copies := map[Value]int{}
	for _, p := range slices.SortedFunc(maps.Keys(c.Logs), comparePartitions) {
		for _, e := range c.Logs[p] {
			if p.Topic == g.Output && e.Visible {
				copies[e.Source]++
				c.Copied++
			}
		}
	}
	for _, p := range g.Inputs {
		if last[p] > g.Final[p] {
			c.addAnomaly(
				OffsetRegression, "committed offset of %v decreased from %d to a final %d", p, last[p], g.Final[p],
			)
		}
		for _, e := range c.Logs[p] {
			n := copies[e.Value]
			switch {
			case n > 1:
				c.addAnomaly(DuplicateOutput, "%v at %v offset %d has %d outputs", e.Value, p, e.Offset, n)
			case e.Visible && e.Offset < g.Final[p] && n == 0:
				c.addAnomaly(
					LostOutput, "input record %v at %v offset %d has no output, although the committed offset is %d",
					e.Value, p, e.Offset, g.Final[p],
				)
			case n == 1 && (!e.Visible || e.Offset >= g.Final[p]):
				c.addAnomaly(
					PrematureOutput,
					"input record %v at %v offset %d (visible: %v) has an output, but is aborted or not below the committed offset %d",
					e.Value, p, e.Offset, e.Visible, g.Final[p],
				)
			}
		}
	}
}

func (c *checker) checkOpenTransactions() {
	for _, text := range c.OpenTxns {
		c.addAnomaly(OpenTransaction, "still open after the run: %s", text)
	}
	for _, stall := range c.LSOStalls {
		c.LongestLSOStall = max(c.LongestLSOStall, stall.Duration)
		if stall.Duration > c.MaxLSOStall {
			c.addAnomaly(
				OpenTransaction,
				"%v: last stable offset stalled at %d for %v",
				stall.Partition,
				stall.Offset,
				stall.Duration,
			)
		}
	}
}
