package api

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
)

// This file has the assertions of TestLedgerEqualsWhatClientsReceived.

// check compares each reader's line with the model. It waits for the brokers to notice closed connections.
func (m *ledgerModel) check() {
	require.EventuallyWithT(m.t, func(c *assert.CollectT) {
		s, err := kclient.ReadActivity(m.t.Context(), m.adminClient)
		require.NoError(c, err)
		s.Now = s.Now.Add(10 * time.Second) // No request is in flight.
		analysis := explain.Analyze(s)
		for _, r := range m.readers {
			// The broker learns the isolation level from a fetch.
			if !slices.ContainsFunc(r.views, func(v *partitionView) bool { return len(v.received) > 0 }) {
				continue
			}
			summary := analysis.Summarize(explain.Selector{Group: r.group})
			if len(summary.Topics) == 0 && r.member == "" { // It has no commit in a recreated topic.
				continue
			}
			require.Len(c, summary.Topics, 1, r.group)
			r.checkLine(c, summary.Topics[0].Readers[0])
		}
	}, 30*time.Second, 20*time.Millisecond)
}

func offsetsOf(ranges explain.Ranges, from int64) (offsets []int64) {
	for _, r := range ranges {
		for offset := max(r.First, from); offset < r.End; offset++ {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

func where(offsets []int64, matches func(int64) bool) (kept []int64) {
	for _, offset := range offsets {
		if matches(offset) {
			kept = append(kept, offset)
		}
	}
	return kept
}

// known returns the offsets of ranges that are in the log, except those whose removal the broker cannot see.
func (l *modelLog) known(ranges explain.Ranges) []int64 {
	return where(offsetsOf(ranges, l.start), func(o int64) bool { return l.kinds[o] != hiddenGap })
}

var (
	fetchedFact = regexp.MustCompile(`fetched (at least )?(\d+) (record|offset)s?(?:, (\d+) of them)?`)
	abortedFact = regexp.MustCompile(`was sent (at least )?(\d+) aborted`)
	skippedFact = regexp.MustCompile(`skipped offsets? (\d+)(?:-(\d+))?(?: of partition (\d))?`)
	waitingFact = regexp.MustCompile(`(up to )?(\d+) records? waits?`)
)

// number returns 0 for a number that is absent.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}

func (r *modelReader) checkLine(c *assert.CollectT, line *explain.Reader) {
	facts := strings.Join(line.Facts, "; ")
	text := fmt.Sprintf("%s %s: %s\n%+v", line.Name, line.State, facts, line.Ledger)
	var skipped int
	hasDeliveries := slices.ContainsFunc(line.Ledger, func(l explain.Ledger) bool { return len(l.Sent) > 0 })
	for _, ledger := range line.Ledger {
		// A broker can still report the log of a topic that has just been created again.
		offsets := slices.Concat(ledger.Written, ledger.Sent, ledger.Waiting)
		for _, o := range ledger.Omissions {
			offsets = append(offsets, o.Offsets...)
		}
		for _, o := range offsets {
			require.LessOrEqual(c, o.End, r.logs[ledger.Partition].end(), text)
		}
		skipped += r.checkLedger(c, &ledger, hasDeliveries, text)
	}
	r.checkReceivedFacts(c, facts, text)
	r.checkWaitingFact(c, line, facts, text)
	for _, match := range skippedFact.FindAllStringSubmatch(facts, -1) {
		for offset := number(match[1]); offset <= number(cmp.Or(match[2], match[1])); offset++ {
			assert.False(c, r.views[number(match[3])].recent[int64(offset)], text)
		}
	}
	if !r.isShare && !r.hasAccident {
		assert.Zero(c, line.Missed, text)
	}
	if !r.mayChoose {
		assert.NotContains(c, text, "Cause:"+string(explain.CauseSeek))
	}
	if !r.mayChoose && skipped > 0 {
		assert.True(c, line.IsProblem && line.State != explain.CaughtUp, text)
	}
}

func (r *modelReader) checkReceivedFacts(c *assert.CollectT, facts, text string) {
	var once, twice, aborted int
	for p, v := range r.views {
		for offset, count := range v.received {
			once++
			twice += min(count-1, 1)
			if r.logs[p].kinds[offset] == abortedRecord || r.logs[p].wasAborted[offset] {
				aborted++
			}
		}
	}
	assert.NotRegexp(c, `received nothing(;|$)`, facts, text)
	switch match := fetchedFact.FindStringSubmatch(facts); {
	case match == nil:
	case match[1] != "" && r.hasLostBroker:
		assert.True(c, match[3] == "offset" || number(match[2]) <= once, text)
	case match[3] == "offset":
		assert.GreaterOrEqual(c, number(match[2]), once, text)
	default:
		assert.Equal(c, once, number(match[2]), text)
		assert.True(c, twice == number(match[4]) || match[1] != "", text)
	}
	if match := abortedFact.FindStringSubmatch(facts); match != nil && match[1] == "" {
		assert.Equal(c, aborted, number(match[2]), text)
	} else if match != nil {
		assert.LessOrEqual(c, number(match[2]), aborted, text)
	}
}

// checkWaitingFact relies on checkLedger for the ranges. The fact covers the partitions that have the reader's state.
func (r *modelReader) checkWaitingFact(c *assert.CollectT, line *explain.Reader, facts, text string) {
	exactSums, boundSums := []int{0}, []int{0} // Of each subset of the partitions.
	for _, ledger := range line.Ledger {
		isReadable := func(offset int64) bool { return offset < r.readableEnd(ledger.Partition) }
		readable := where(r.logs[ledger.Partition].known(ledger.Waiting), isReadable)
		for i := range len(exactSums) {
			exactSums = append(exactSums, exactSums[i]+len(readable))
			boundSums = append(boundSums, boundSums[i]+len(offsetsOf(ledger.Waiting, 0)))
		}
	}
	assert.EqualValues(c, slices.Max(boundSums), line.AtRisk-line.Missed, text)
	if match := waitingFact.FindStringSubmatch(facts); match != nil && match[1] == "" {
		assert.Contains(c, exactSums, number(match[2]), text)
	} else if match != nil {
		assert.Contains(c, boundSums, number(match[2]), text)
	}
}

// checkLedger returns the number of records in the log that the reader is known to have skipped.
func (r *modelReader) checkLedger(c *assert.CollectT, ledger *explain.Ledger, hasDeliveries bool, text string) int {
	p := ledger.Partition
	v, log := r.views[p], r.logs[p]
	if len(v.received) == 0 && (r.isShare || v.position < 0) {
		return 0
	}
	// equal allows for the events that a broker has taken with it.
	equal := func(want, got []int64, what string) {
		if r.hasLostBroker {
			assert.Subset(c, want, got, "%s in %d: %s", what, p, text)
		} else {
			assert.ElementsMatch(c, want, got, "%s in %d: %s", what, p, text)
		}
	}
	isPresent := func(o int64) bool { return !log.isRemoved(o) }
	all := r.visible(p, 0, log.end())
	knowsIsolation := !r.hasLostBroker || hasDeliveries // Only a fetch shows it.
	if knowsIsolation {
		assert.Equal(c, all, log.known(ledger.Written), "written: %s", text)
	}
	equal(where(all, func(o int64) bool { return v.received[o] > 0 }),
		where(offsetsOf(ledger.Sent, log.start), isPresent), "sent")
	equal(where(all, func(o int64) bool { return v.received[o] > 1 }),
		where(offsetsOf(ledger.SentAgain, log.start), isPresent), "sent again")

	var skipped, discarded []int64
	for _, o := range ledger.Omissions {
		if o.Cause == activity.CauseRejected || o.Cause == activity.CauseDeliveryLimit {
			discarded = append(discarded, offsetsOf(o.Offsets, 0)...)
			continue
		}
		for _, offset := range offsetsOf(o.Offsets, 0) {
			assert.False(c, v.recent[offset], "offset %d: %s", offset, text)
			if v.received[offset] > 0 && !o.IsChosen { // It has passed an offset that it was sent before.
				assert.Contains(c, text, "it may have had them more than")
			}
		}
		if o.Cause != explain.CauseStart {
			skipped = append(skipped, log.known(o.Offsets)...)
		}
	}
	waiting := log.known(ledger.Waiting)
	knowsEnd := knowsIsolation || log.open == 0 // Otherwise Waiting includes the open transaction.
	if r.isShare {
		equal(where(slices.Collect(maps.Keys(v.discarded)), func(o int64) bool { return v.discarded[o] }), discarded,
			"discarded")
		if knowsEnd {
			equal(r.unfinished(p), waiting, "waiting")
		}
		return len(skipped)
	}

	frontier := v.position
	if r.member == "" && v.committed >= 0 {
		frontier = v.committed
	}
	equal(where(r.visible(p, v.origin, frontier), func(o int64) bool { return !v.recent[o] }), skipped, "skipped")
	if v.committed >= 0 && knowsEnd {
		isNotSkipped := func(o int64) bool { return !slices.Contains(skipped, o) }
		equal(where(r.visible(p, v.committed, r.readableEnd(p)), isNotSkipped), waiting, "waiting")
	}
	return len(skipped)
}
