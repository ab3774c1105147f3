package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/groupmember"
)

// This file finds the member that reads a partition for a group, or the reason that there is none.

// absence says why a partition has no reader.
type absence int

const (
	present absence = iota
	noMembers
	disconnected
	rebalancing
	unassigned
)

func (a *Analysis) findAbsence(g *group, key partitionKey, p *progress) absence {
	if len(g.Members) == 0 {
		isFetching := func(s *stream) bool {
			isLeftOver := slices.ContainsFunc(p.owners, func(o *ownership) bool {
				return o.member != "" && slices.Contains(o.fetchers, s.fetcher)
			})
			return s.isOpen && !isLeftOver
		}
		mayHaveWorker := len(a.Missing) > 0 || slices.ContainsFunc(a.unlinked[key], isFetching)
		isCommitting := func(e *activity.Event) bool {
			isRepeated := e.Offset > e.FirstOffset || (e.Count > 1 && mayHaveWorker)
			isStandalone := e.Member == "" && !activity.IsAdministrator(e.Client.ID)
			return e.IsOpen && isStandalone && isRepeated && a.isRecent(e.Last)
		}
		isManual := func(o *ownership) bool { // Its connection to the coordinator closes while it is idle.
			isConnected := slices.ContainsFunc(o.fetchers, func(f *fetcher) bool { return f.isOpen })
			return o.member == "" && (o.to.IsZero() || isConnected)
		}
		hasManualOwner := slices.ContainsFunc(p.owners, isManual)
		mayBeFetching := slices.ContainsFunc(p.streams, isFetching) || slices.ContainsFunc(p.tied, isFetching)
		if (hasManualOwner && mayBeFetching) || slices.ContainsFunc(p.commits, isCommitting) {
			return present
		}
		return noMembers
	}

	hasOwner, hasConnectedOwner := false, false
	for _, o := range p.owners {
		if o.isCurrent {
			hasOwner = true
			hasConnectedOwner = hasConnectedOwner || !g.isDisconnected(o.member)
		}
	}
	switch {
	case hasOwner && !hasConnectedOwner:
		return disconnected
	case g.IsRebalancing && (g.IsEager || !hasOwner):
		return rebalancing
	case !hasOwner:
		return unassigned
	}
	return present
}

func (g *group) isDisconnected(member string) bool {
	for _, d := range g.Disconnected {
		if d.MemberID == member {
			return true
		}
	}
	return false
}

// hasFailed reports whether the last member of a group has gone without being closed. Kafka Streams does not leave when
// it closes, so its disconnection proves nothing.
func (a *Analysis) hasFailed(r *Reader, p *position) bool {
	cause := cmp.Or(p.group.lastEvent(activity.Left), &activity.Event{}).Cause
	if p.absence == disconnected || cause == activity.CauseDisconnect {
		return !isStreamsClient(r.client)
	}
	return cause == activity.CausePollTimeout || cause == activity.CauseSessionTimeout || a.isLingering(p)
}

// isLingering reports whether the last member has left although its application still runs or had long stopped
// committing. librdkafka leaves in that way, without a reason, when it is not polled for defaultPollInterval.
func (a *Analysis) isLingering(p *position) bool {
	// closeTime is the longest time between the departure of a consumer that closes and the end of its connections.
	const closeTime, defaultPollInterval = 5 * time.Second, 5 * time.Minute
	left := p.group.lastEvent(activity.Left)
	if left == nil || left.Cause != activity.CauseRequest || strings.Contains(left.Reason, "unsubscribed") {
		return false
	}
	isConnected := p.current != nil && p.current.isOpen && !p.isShare() && a.Now.Sub(left.Time) > closeTime
	hadStalled := p.isCommitted && p.repeats.count > 0 && left.Time.Sub(p.since) > defaultPollInterval-StallTime
	return isConnected || hadStalled
}

// describeAbsence says why a partition has no reader, and what waits there.
func (q *query) describeAbsence(r *Reader, p *position, b *backlog) {
	if q.describeAwaitedMembers(r) {
		if r.Waiting > 0 {
			r.addFact("%s", b.waits+b.where)
		}
		return
	}
	fact, remedy := q.explainAbsence(r, p)
	fact += b.where
	r.Since = r.group.lastActive
	mayHaveRecords := func(p *position) bool {
		return p.state == Unknown || p.waiting.n > 0 || p.hasOpenTransaction() || (!p.isCommitted && len(p.Sent) > 0)
	}
	switch {
	case r.Waiting > 0:
		r.addFact("%s; %s", fact, b.waits)
		q.guess(r, remedy)
	case slices.ContainsFunc(r.positions, mayHaveRecords):
		r.addFact("%s", fact)
	default:
		r.addFact("%s; nothing waits", fact)
	}
}

// explainAbsence returns the fact and the remedy, which may be empty, for a partition that awaits no member.
func (q *query) explainAbsence(r *Reader, p *position) (fact, remedy string) {
	g := r.group
	if p.absence == unassigned {
		switch {
		case !g.subscribesTo(r.Topic):
			return "no member subscribes to it", ""
		case g.hasMixedSubscriptions:
			remedy = "The members subscribe to different topics. If they are different applications, " +
				"give each its own group.id."
		case !p.isShare() && !isStreamsClient(r.client):
			remedy = "If the partition is newer than the group's last rebalance, restart a consumer."
		}
		return "not assigned to any member", remedy
	}

	if q.isAbandoned(r, p) {
		remedy = "If the group should still read, find out why its application has stopped."
	}
	switch left := g.lastEvent(activity.Left); {
	case left == nil:
	case q.hasNeverFetched(p):
		return "no members; its membership ended before any fetch", "Keep polling: a group takes some seconds to join."
	case left.Cause == activity.CauseDisconnect:
		return "no members since " + clientName(left.Client) + " disconnected without leaving", remedy
	case q.isLingering(p):
		remedy = perhaps("its handler has not returned within "+q.spell(optionPollInterval, r.client),
			"it has unsubscribed")
	}
	return "no members", remedy
}

// hasNeverFetched reports whether the history proves that no member of the group has fetched.
func (a *Analysis) hasNeverFetched(p *position) bool {
	for _, history := range p.group.partitions {
		if len(history.streams)+len(history.tied)+len(history.commits) > 0 {
			return false
		}
	}
	// A share group's empty fetch has no event, and a coordinator can keep Kafka Streams from starting.
	return !p.IsPartial && !p.mayHaveWorker && !p.isShare() && !isStreamsClient(a.clientOf(p.group))
}

// describeAwaitedMembers describes the disconnected members or the rebalance for which a group waits, and reports
// whether there are any.
func (q *query) describeAwaitedMembers(r *Reader) bool {
	g := r.group
	var awaited []string
	// DescribeGroups does not say which member has rejoined.
	mayAwaitAll := q.Analysis.Since.IsZero() && g.Type == "classic" && len(g.Disconnected) == 0
	for _, m := range g.Members {
		if (m.IsAwaited || mayAwaitAll) && !g.isDisconnected(m.ID) {
			awaited = append(awaited, memberName(m.Client))
		}
	}
	// A member that has no deadline does not delay a rebalance which waits for others.
	delays := func(d groupmember.Disconnected) bool { return d.ExpiresInMs >= 0 || len(awaited) == 0 }
	switch {
	case slices.ContainsFunc(g.Disconnected, delays):
		q.describeDisconnected(r)
		return true
	case !g.IsRebalancing || len(g.Members) == 0:
		return false
	case len(awaited) == 0:
		r.addFact("a rebalance is running")
		return true
	case mayAwaitAll:
		r.addFact("a rebalance of %s is running", series(awaited, "and"))
	default:
		r.addFact("a rebalance waits for %s", series(awaited, "and"))
	}
	r.advise("A rebalance waits for a busy member for up to " + q.spell(optionPollInterval, r.client) + ".")
	return true
}

// findMixedSubscriptions reports whether the history shows that the members of g subscribe to different topics.
func (g *group) findMixedSubscriptions() bool {
	subscribed := map[string]*activity.Event{}
	for _, e := range g.events {
		if e.Kind == activity.Subscribed && !e.IsPartial {
			subscribed[e.Member] = e
		}
	}
	var first *activity.Event
	return slices.ContainsFunc(g.Members, func(m activity.Member) bool {
		e := subscribed[m.ID]
		first = cmp.Or(first, e)
		return e != nil && (e.Reason != first.Reason || !slices.Equal(topicNames(e), topicNames(first)))
	})
}

func (q *query) describeDisconnected(r *Reader) {
	g := r.group
	var names []string
	expiry, couldLeave := int64(-1), false
	for _, d := range g.Disconnected {
		names = append(names, memberName(activity.Client{ID: d.ClientID, Host: d.Host}))
		expiry = max(expiry, d.ExpiresInMs)
		couldLeave = couldLeave || !d.IsExempt // A static member does not leave when it closes.
	}
	fact := series(names, "and") + " disconnected"
	if couldLeave {
		fact += " without leaving"
	}
	if expiry >= 0 {
		fact += fmt.Sprintf("; the group waits for up to %d s more", (expiry+999)/1000)
	}
	r.addFact("%s", fact)
	switch {
	case !q.isForTest:
		r.advise(q.withCommand("To end the wait if it has exited",
			"group remove-member "+humanize.Arg(g.Name, "GROUP")+" --disconnected"))
	case isStreamsClient(r.client) && g.Type != "streams":
		r.advise("Kafka Streams does not leave when it closes, unless its CloseOptions say so.")
	case couldLeave:
		r.advise("To avoid the wait, close each consumer.")
	}
}
