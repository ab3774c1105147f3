package explain

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
)

// Notice is a line that the development terminal prints without being asked.
type Notice struct {
	Text    string // It is empty for a finding.
	Finding *Finding
}

// Watcher derives notices from consecutive analyses. The zero value is ready to use. It remembers only the
// readers and findings of the last analysis.
type Watcher struct {
	// OmitsReaders limits the notices to findings, which saves computing each group's state in each partition.
	OmitsReaders bool

	readers  map[readerKey]*watchedReader
	waiting  map[string]bool // The groups that wait for a member that has disconnected.
	findings map[[4]string]bool
}

type readerKey struct{ name, topic string }

type watchedReader struct {
	hasStarted, hasGaps bool
	// stoppedAt is the time from which the reader's records have stopped, or zero while they flow.
	stoppedAt time.Time
	// reportedAt is the time of the last notice about a stop. isReported is true until that stop ends.
	reportedAt time.Time
	isReported bool
	// reportedIn and reportedOffset locate that stop. The topic is empty if the reader had no position.
	reportedIn     partitionKey
	reportedOffset int64
}

// Update returns the notices for what has changed since the last call:
//   - a finding, except a rejection, which the broker logs when it happens;
//   - a group's start, its first gap, and its wait for a member that has disconnected, at once;
//   - a group whose records have stopped for StallTime, at most once in maxAge, and the end of that stop.
func (w *Watcher) Update(a *Analysis) (notices []Notice) {
	q := a.newQuery(Selector{})
	findings := map[[4]string]bool{}
	for _, f := range q.findings() {
		key := [4]string{f.Rule, f.Group, f.Topic, f.Client}
		findings[key] = true
		isRoutine := f.IsNote || f.Rule == "rejected" || (f.isPast && f.Time.Equal(a.Now))
		if !w.findings[key] && !isRoutine {
			notices = append(notices, Notice{Finding: &f})
		}
	}
	w.findings = findings

	if w.OmitsReaders || len(a.Missing) > 0 { // A state needs the coordinator and the leader.
		return notices
	}
	previous, wasWaiting := w.readers, w.waiting
	w.readers = map[readerKey]*watchedReader{}
	w.waiting = map[string]bool{}
	for _, r := range q.readers() {
		if !r.IsGroup && !r.mayAwaitJoin {
			continue
		}
		key := readerKey{r.Name, r.Topic}
		w.readers[key] = cmp.Or(previous[key], &watchedReader{})
		for _, text := range w.readers[key].update(q, r) {
			notices = append(notices, Notice{Text: text})
		}
		if r.awaitsDisconnected() && !w.waiting[r.Name] {
			w.waiting[r.Name] = true
			if !wasWaiting[r.Name] {
				notices = append(notices, Notice{Text: r.notice()})
			}
		}
	}
	return notices
}

// awaitsDisconnected reports whether a member waits for another that has disconnected. Without such a member, the
// disconnected one delays nothing.
func (r *Reader) awaitsDisconnected() bool {
	g := r.group
	return g != nil && len(g.Disconnected) > 0 && len(g.Members) > len(g.Disconnected) && r.State == NoReader
}

func (r *Reader) notice() string {
	if !r.IsGroup {
		return r.Sentence() + ". See: minikafka trace --topic " + humanize.Arg(r.Topic, "TOPIC")
	}
	return r.Sentence() + ". See: minikafka trace --group " + humanize.Arg(r.Name, "GROUP")
}

func (w *watchedReader) update(q *query, r *Reader) (lines []string) {
	name, topic := humanize.Name(r.Name), humanize.Name(r.Topic)
	p := &position{}
	if len(r.positions) > 0 {
		p = r.positions[0]
	}

	isOpen := func(s *stream) bool { return s.isOpen }
	// The history has no event for a share group's fetch that returns nothing.
	isIdleShareGroup := r.State == CaughtUp && p.isCommitted && r.group.Type == shareType
	hasConnection := slices.ContainsFunc(slices.Concat(p.streams, p.tied), isOpen)
	isFetching := p.absence == present && (hasConnection || isIdleShareGroup)
	if isFetching && !w.hasStarted && q.streamsOwner(r.Topic) == nil {
		lines = append(lines, strings.TrimSpace(name+" reads "+topic+" "+r.start))
	}
	w.hasStarted = (w.hasStarted || isFetching) && p.absence != noMembers && !r.awaitsDisconnected()
	if r.Missed > 0 && !w.hasGaps {
		lines = append(lines, r.notice())
	}
	w.hasGaps = r.Missed > 0

	switch {
	case r.IsStopped && r.State != NoTopic:
		w.stoppedAt = q.Now.Add(-StallTime) // IsStopped includes the delay.
	case q.hasUndatedStop(r, p):
		w.stoppedAt = cmp.Or(w.stoppedAt, q.Now)
	default:
		w.stoppedAt = time.Time{}
	}

	// A restart makes a reader Reading for a while, even if it stops at the same record.
	isAtStop := func(p *position) bool {
		return p.partitionKey == w.reportedIn && (p.next == w.reportedOffset && p.waiting.n > 0 || p.isOvertaken())
	}
	isMoving := (r.State == Reading || r.State == CaughtUp || r.State == HasGaps) &&
		!slices.ContainsFunc(r.positions, isAtStop)
	switch {
	case !w.stoppedAt.IsZero() && !w.isReported && !q.isRecent(w.stoppedAt) && q.Now.Sub(w.reportedAt) > maxAge:
		w.isReported = true
		w.reportedAt = q.Now
		w.reportedIn = p.partitionKey
		w.reportedOffset = p.next
		lines = append(lines, r.notice())
	case w.isReported && isMoving:
		w.isReported = false
		lines = append(lines, name+" moves again in "+topic)
	}
	return lines
}

// hasUndatedStop reports whether r has stopped in a way whose start the history lacks. p is its first position.
func (q *query) hasUndatedStop(r *Reader, p *position) bool {
	lacksTopic := r.State == NoTopic && (r.group == nil || len(r.group.Members) > 0)
	hasUnknownTransaction := r.State == HeldBack && q.openWrite(p) == nil
	lacksOwner := r.State == NoReader && p.waiting.n > 0 && (p.absence == unassigned || p.absence == rebalancing)
	isNeglected := lacksOwner && !r.awaitsDisconnected() && r.group.subscribesTo(r.Topic)
	return lacksTopic || hasUnknownTransaction || isNeglected
}
