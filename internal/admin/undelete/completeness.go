package undelete

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/deletedtopic"
)

// This file decides, from the deletion records alone, which offsets of a partition are restored and from where.
// ADR 0042 has the argument. It relies on these properties of replication:
//
//   - Each member of the final ISR and ELR had every committed record, so its log bounds the committed end from above.
//   - Each member's high watermark bounds it from below.
//   - Two logs that have the same leader epoch at an offset are equal up to that offset.

// partitionPlan describes the restore of one partition.
type partitionPlan struct {
	start, end int64
	bytes      int64
	sources    []source // In order of preference.
	// problem is the reason why committed records may be missing, or empty.
	problem string
	// unconfirmed is the number of offsets before end that are not known to have been committed. omitted is the
	// number of uncommitted offsets that the leader had after end.
	unconfirmed, omitted int64

	// isCompacted is true if the partition must be read from one source. Replicas compact independently, so one may
	// have a record while another has already removed its tombstone or its abort marker.
	isCompacted bool
	// alternatives holds the plans with the other sources of such a partition.
	alternatives []partitionPlan
}

// adopt changes the offsets of a complete plan, and reports whether they are valid for it.
func (p *partitionPlan) adopt(start, end int64) bool {
	confirmedEnd := p.end - p.unconfirmed
	hasStart := slices.ContainsFunc(p.sources, func(s source) bool { return s.start <= start })
	if p.problem != "" || !hasStart || end < confirmedEnd || end > p.end {
		return false
	}
	p.start, p.end, p.unconfirmed, p.alternatives = start, end, end-confirmedEnd, nil
	return true
}

// source is a retained log whose offsets from start to before end may be restored.
type source struct {
	broker      int32
	start, end  int64
	remainingMs int64
}

func (s source) covers(offset int64) bool { return s.start <= offset && offset < s.end }

// partitionState holds the reported replicas of a partition.
type partitionState struct {
	assignment deletedtopic.Assignment // Zero if no replica knows it.
	replicas   []replica
	// floor is the highest high watermark of an eligible replica.
	floor int64
}

// planPartition plans a partition from its reported replicas. unavailable lists the brokers that may have
// unreported ones.
func planPartition(replicas []replica, unavailable []int32) partitionPlan {
	s := &partitionState{replicas: slices.Clone(replicas)}
	for i := range replicas {
		if a := replicas[i].Replica.Assignment; a != nil {
			s.assignment = *a
		}
	}
	for i := range replicas {
		if r := &replicas[i]; s.isEligible(r) {
			s.floor = max(s.floor, r.Replica.HighWatermark)
		}
	}
	slices.SortStableFunc(s.replicas, func(a, b replica) int { return s.compare(&b, &a) })
	witnesses := slices.DeleteFunc(slices.Clone(s.replicas), func(r replica) bool { return s.disqualify(&r) != "" })
	if len(witnesses) == 0 {
		return s.planIncomplete(unavailable)
	}
	return s.planComplete(witnesses)
}

func (s *partitionState) isEligible(r *replica) bool {
	return slices.Contains(s.assignment.Eligible, r.broker)
}

// isLeader reports whether r was serving in the final leader epoch.
func (s *partitionState) isLeader(r *replica) bool {
	l := r.Replica.Leadership
	return l != nil && s.isEligible(r) && r.broker == s.assignment.Leader && l.Epoch == s.assignment.LeaderEpoch
}

// compare orders replicas by how recent their logs are.
func (s *partitionState) compare(a, b *replica) int {
	rank := func(r *replica) []int64 {
		isLeader := int64(0)
		if s.isLeader(r) {
			isLeader = 1
		}
		return []int64{isLeader, int64(r.Replica.EpochAt(r.Replica.LogEnd - 1).Epoch), r.Replica.LogEnd}
	}
	return slices.Compare(rank(a), rank(b))
}

// ceiling returns the offset from which an eligible replica that has lost nothing knows all records to be
// uncommitted. A new leader's high watermark may be below its predecessor's, but not its log end (KIP-207).
func (s *partitionState) ceiling(r *replica) int64 {
	if s.isLeader(r) {
		return min(r.Replica.LogEnd, max(r.Replica.HighWatermark, r.Replica.Leadership.Start))
	}
	return r.Replica.LogEnd
}

// disqualify returns the reason why r may lack committed records, or "" if it is a witness.
func (s *partitionState) disqualify(r *replica) string {
	switch {
	case s.assignment.Replicas == nil:
		return "it does not know whether it was in sync"
	case !s.isEligible(r):
		return "it was not in sync"
	case r.Replica.Fault != "":
		return r.Replica.Fault
	case s.ceiling(r) < s.floor:
		return "its log ends below the high watermark"
	case r.Replica.IsUnconfirmed && !s.isConfirmedByPeers(r):
		return "it had been killed, and no other replica confirms the end of its log"
	}
	return ""
}

// isConfirmedByPeers reports whether all other eligible replicas are known, and none has a more recent log.
func (s *partitionState) isConfirmedByPeers(r *replica) bool {
	return !slices.ContainsFunc(s.assignment.Eligible, func(id int32) bool {
		i := slices.IndexFunc(s.replicas, func(peer replica) bool { return peer.broker == id })
		return i < 0 || s.replicas[i].Replica.Fault != "" || s.compare(&s.replicas[i], r) > 0
	})
}

// commonEnd returns the offset up to which two logs are equal. isProved is false if their records lack the leader
// epochs to show that. The logs then differ from end on, at the latest.
func commonEnd(a, b *deletedtopic.Replica) (end int64, isProved bool) {
	for end = min(a.LogEnd, b.LogEnd); end > 0; {
		x, y := a.EpochAt(end-1), b.EpochAt(end-1)
		switch {
		case x.Epoch < 0 || y.Epoch < 0:
			return end, false
		case x.Epoch == y.Epoch:
			return end, true
		case x.Epoch > y.Epoch:
			end = x.Start
		default:
			end = y.Start
		}
	}
	return 0, true
}

// planComplete plans a partition that has witnesses, of which the first has the most recent log.
func (s *partitionState) planComplete(witnesses []replica) partitionPlan {
	first := &witnesses[0]
	p := partitionPlan{start: first.Replica.LogStart, end: first.Replica.LogEnd, bytes: first.Replica.Bytes}
	for i := range witnesses {
		w := &witnesses[i]
		common, _ := commonEnd(&first.Replica, &w.Replica)
		p.end = max(min(p.end, s.ceiling(w), common), s.floor)
		if !s.isLeader(first) { // A follower may not have seen the last DeleteRecords.
			p.start = max(p.start, w.Replica.LogStart)
		}
	}
	if len(s.assignment.Replicas) > 1 {
		p.unconfirmed = p.end - s.floor
	}
	if s.isLeader(first) {
		p.omitted = first.Replica.LogEnd - p.end
	}
	if slices.ContainsFunc(s.replicas, func(r replica) bool { return r.Replica.IsCompacted }) {
		return p.withSoleSource(witnesses)
	}
	for i := range s.replicas {
		r := &s.replicas[i]
		end, isProved := commonEnd(&first.Replica, &r.Replica)
		if s.disqualify(r) == "" {
			end = p.end
		} else if !isProved || r.Replica.Fault != "" {
			continue
		}
		p.addSource(r, min(end, p.end))
	}
	p.truncateToSources()
	return p
}

// withSoleSource returns the best of the plans that read p from one witness, with the others as its alternatives.
func (p *partitionPlan) withSoleSource(witnesses []replica) partitionPlan {
	var plans []partitionPlan
	for i := range witnesses {
		plan := *p
		plan.isCompacted, plan.bytes = true, witnesses[i].Replica.Bytes
		plan.addSource(&witnesses[i], p.end)
		plan.truncateToSources()
		plans = append(plans, plan)
	}
	slices.SortStableFunc(plans, func(a, b partitionPlan) int { return cmp.Compare(b.end-b.start, a.end-a.start) })
	plans[0].alternatives = plans[1:]
	return plans[0]
}

func (p *partitionPlan) addSource(r *replica, end int64) {
	p.sources = append(p.sources, source{r.broker, r.Replica.LogStart, min(end, r.Replica.ValidEnd), r.RemainingMs})
}

// truncateToSources ends the plan before the first offset that no source covers.
func (p *partitionPlan) truncateToSources() {
	for offset := p.start; offset < p.end; {
		if i := slices.IndexFunc(p.sources, func(s source) bool { return s.covers(offset) }); i >= 0 {
			offset = p.sources[i].end
		} else {
			offset = p.skipUnreadable(offset, "the log was corrupt at the deletion")
		}
	}
}

// skipUnreadable removes an offset that no source can supply from the plan, and returns the offset at which to
// continue. A missing prefix is like deleted records. Otherwise the plan ends there, because a gap could hide the
// marker of an aborted transaction.
func (p *partitionPlan) skipUnreadable(offset int64, cause string) int64 {
	next := p.end
	for _, s := range p.sources {
		if offset == p.start && offset < s.start {
			next = min(next, s.start)
		}
	}
	problem := fmt.Sprintf("offsets %d to %d cannot be read: %s", offset, next-1, cause)
	if p.problem = strings.TrimPrefix(p.problem+"; "+problem, "; "); next < p.end {
		p.start = next
	} else {
		p.end, p.unconfirmed, p.omitted = offset, 0, 0
	}
	return next
}

// planIncomplete plans the longest prefix of a partition without witnesses that is known to be committed.
func (s *partitionState) planIncomplete(unavailable []int32) (p partitionPlan) {
	var reasons []string
	var logStart int64
	for i := range s.replicas {
		r := &s.replicas[i]
		reasons = append(reasons, fmt.Sprintf("broker %d may be behind, because %s", r.broker, s.disqualify(r)))
		logStart = max(logStart, r.Replica.LogStart)
		end := r.Replica.HighWatermark
		if s.isEligible(r) && len(s.assignment.Eligible) == 1 { // An election could have chosen only this log.
			end = s.ceiling(r)
		}
		if end = min(end, r.Replica.ValidEnd); end > p.end || p.sources == nil {
			p = partitionPlan{end: end, bytes: r.Replica.Bytes}
			p.addSource(r, end)
		}
	}
	p.end = max(p.end, logStart)
	p.start = logStart
	slices.Sort(reasons)
	if len(reasons) == 0 {
		reasons = []string{"no replica was found"}
	}
	p.problem = strings.Join(append(reasons, s.remedy(unavailable)), "; ")
	return p
}

// remedy says whether an unavailable broker may have a complete replica.
func (s *partitionState) remedy(unavailable []int32) string {
	if s.assignment.Replicas != nil {
		unavailable = slices.DeleteFunc(slices.Clone(unavailable), func(id int32) bool {
			isReported := slices.ContainsFunc(s.replicas, func(r replica) bool { return r.broker == id })
			return isReported || !slices.Contains(s.assignment.Eligible, id)
		})
	}
	if len(unavailable) == 0 {
		return "starting a registered broker would not help, but one that was unregistered since may have a replica"
	}
	return fmt.Sprintf("start or repair broker %s, which may have a complete replica",
		humanize.IDs(unavailable, " or "))
}
