package explain

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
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

// ending says how the last member of a group has gone.
type ending int

const (
	unrecorded ending = iota
	removed           // An administrator, a test or a successor has removed it.
	closed            // It has left and disconnected.
	lingering         // It has left, but its application still runs or had long stopped committing.
	evicted           // It has missed a deadline while it was connected.
	crashed           // It has disconnected without leaving.
)

func (a *Analysis) endingOf(p *position) ending {
	// closeTime is the longest time between the departure of a consumer that closes and the end of its connections.
	// librdkafka leaves without a reason when it is not polled for defaultPollInterval.
	const closeTime, defaultPollInterval = 5 * time.Second, 5 * time.Minute
	left := p.group.lastEvent(activity.Left)
	if left == nil {
		return unrecorded
	}
	switch left.Cause { //nolint:exhaustive // see removed
	case activity.CausePollTimeout, activity.CauseSessionTimeout:
		return evicted
	case activity.CauseDisconnect:
		return crashed
	case activity.CauseRequest:
		isConnected := p.current != nil && p.current.isOpen && !p.isShare() && a.Now.Sub(left.Time) > closeTime
		hadStalled := p.isCommitted && p.repeats.count > 0 && left.Time.Sub(p.since) > defaultPollInterval-StallTime
		if isConnected || hadStalled {
			return lingering
		}
		return closed
	}
	return removed
}

// describeAbsence says why a partition has no reader. describeMembers adds the departures and the disconnected members.
func (q *query) describeAbsence(r *Reader, p *position, where string, withCauses bool) {
	g := r.group
	var causes []string
	switch p.absence {
	case present, disconnected:
	case rebalancing:
		q.describeRebalance(r)
	case noMembers:
		r.addFact("no members%s", where)
		causes = q.explainEnding(r, p)
	case unassigned:
		r.addFact("not assigned to any member%s", where)
		switch e := findLast(g.events, g.isCurrentSubscription); {
		case !g.subscribesTo(r.Topic) && e != nil:
			r.addFact("%s subscribed to %s (%s)", clientName(e.Client), describeSubscription(e), q.ago(e.Time))
		case !g.subscribesTo(r.Topic) || g.hasMixedSubscriptions || g.inheritedTopic() != "":
		case p.isShare():
			causes = []string{"the topic is new", "the group's state cannot be stored"}
		case isStreamsClient(r.client):
			causes = []string{"another of its source topics is missing", "it is still starting"}
		case withCauses:
			r.addHint(perhaps("the partition is newer than the group's last rebalance", "a custom assignor omits it"),
				"A consumer finds new partitions when it restarts, and with most libraries also after some minutes. "+
					"It skips their first records unless it has "+q.spell(optionEarliest, r.client)+".")
		}
	}
	if withCauses && causes != nil {
		q.addGuess(r, perhaps(causes...))
	}
}

func (g *group) isCurrentSubscription(e *activity.Event) bool {
	isSender := func(m activity.Member) bool { return m.ID == e.Member }
	return e.Kind == activity.Subscribed && slices.ContainsFunc(g.Members, isSender)
}

// inheritedTopic returns a topic to which no member subscribes, but which a static member has taken over, or "".
func (g *group) inheritedTopic() string {
	if left := g.lastEvent(activity.Left); left == nil || left.Cause != activity.CauseReplaced || g.IsRebalancing {
		return ""
	}
	for _, m := range g.Members {
		for _, t := range m.Assigned {
			if !g.subscribesTo(t.Topic) {
				return t.Topic
			}
		}
	}
	return ""
}

func (r *Reader) describeInheritedTopic() {
	if topic := r.group.inheritedTopic(); topic != "" {
		r.addFact("a member is assigned %s, to which none subscribes", humanize.Name(topic))
		r.addHint("A consumer takes over the assignment of the member with its group.instance.id.")
	}
}

// explainEnding returns the possible causes for which a group has no members, as far as no event tells them.
func (q *query) explainEnding(r *Reader, p *position) []string {
	wasSent := p.repeats.count > 0
	mayHaveFetched := p.IsPartial || p.mayHaveWorker || p.isShare() // A share group's empty fetch has no event.
	for _, history := range r.group.partitions {
		mayHaveFetched = mayHaveFetched || len(history.streams)+len(history.tied) > 0
	}
	switch ending := q.endingOf(p); {
	case r.group.Status != "":
	case ending == lingering && r.hasUnsubscribed():
	case ending == lingering:
		if p.current != nil && p.current.isOpen {
			r.addFact("its client is still connected")
		}
		if wasSent {
			return []string{
				"its handler has not returned within " + q.spell(optionPollInterval, r.client), "it has unsubscribed",
			}
		}
		return []string{"it has unsubscribed", "it no longer polls"}
	case !q.isAsked():
	case ending == unrecorded && len(p.resets) == 0 && !p.isShare():
		return []string{"it has ended or crashed", "it assigns its partitions itself"}
	case (ending == closed || ending == crashed) && !mayHaveFetched:
		r.addFact("its membership ended before any fetch had succeeded")
	case ending == closed && wasSent:
		return []string{"it had read enough", "it has failed on " + q.offsetName(p, p.next) + " or could not decode it"}
	}
	return nil
}

// DescribeUnusedGroup returns a sentence about the deletion of the selected group or about a client that has stopped
// short of it, or "". It is for a selection that has no other result.
func (a *Analysis) DescribeUnusedGroup(s Selector) string {
	q := a.newQuery(s)
	if q.Group == "" || q.Topic != "" || q.Client != "" {
		return ""
	}
	for i := range slices.Backward(q.Events) {
		e := &q.Events[i]
		if e.Kind == activity.DeletedOffsets && e.Group == q.Group && !q.excludes(e.Last) {
			return "The broker " + q.describe(e) + " (" + q.ago(e.Last) + ")."
		}
		isLookup := e.Kind == activity.FoundCoordinator && e.Group == q.Group
		if isLookup && !q.excludes(e.Last) && !activity.IsAdministrator(e.Client.ID) {
			sentence := clientName(e.Client) + " asked for the group's coordinator (" + q.ago(e.Last) + ")."
			if e.Count >= minRepeats {
				sentence += " " + q.withCommand("If it finds none, check the cluster", "doctor")
			}
			return sentence
		}
	}
	if e := q.findSilentClient(); e != nil {
		return clientName(e.Client) + " connected (" + q.ago(e.Last) + "), but has not written, read or named a group."
	}
	return ""
}

// hasUnsubscribed reports whether the last member has given that as its reason for leaving (KIP-800).
func (r *Reader) hasUnsubscribed() bool {
	return strings.Contains(r.group.lastEvent(activity.Left).Reason, "unsubscribed")
}

func (q *query) describeRebalance(r *Reader) {
	g := r.group
	if !g.IsRebalancing || g.Status != "" {
		return
	}
	var awaited []string
	for _, m := range g.Members {
		if m.IsAwaited && !g.isDisconnected(m.ID) {
			awaited = append(awaited, memberName(m.Client))
		}
	}
	switch {
	case len(awaited) > 0:
		r.addFact("a rebalance waits for %s", series(awaited, "and"))
	case q.Analysis.Since.IsZero() && g.Type == "classic" && len(g.Disconnected) == 0:
		// DescribeGroups does not say which member has rejoined.
		for _, m := range g.Members {
			awaited = append(awaited, memberName(m.Client))
		}
		r.addFact("a rebalance of %s is running", series(awaited, "and"))
	default:
		r.addFact("a rebalance is running")
		return
	}
	r.addHint("A rebalance waits for a member for up to "+q.spell(optionPollInterval, r.client)+".",
		perhaps("it is about to respond", "it is still processing its last poll", "it has stopped"))
}

// describeMembers adds the facts about a group's members.
func (q *query) describeMembers(r *Reader) {
	g := r.group
	if g.Status != "" {
		r.addFact("it is not ready: %s", humanize.Line(strings.TrimSuffix(g.Status, ".")))
	}
	q.describeDisconnected(r)

	idle, owners := 0, 0
	for _, m := range g.Members {
		hasTopic := slices.ContainsFunc(m.Assigned, func(t activity.TopicPartitions) bool { return t.Topic == r.Topic })
		switch {
		case g.IsRebalancing || g.IsOpaque:
		case len(m.Assigned) == 0 && !g.HasHiddenTopics:
			idle++
		case hasTopic && !g.isDisconnected(m.ID):
			owners++
		}
	}
	isMixed, members := g.hasMixedSubscriptions, len(g.Members)
	hasIdleMember := members > 1 && idle > 0
	switch {
	case hasIdleMember:
		r.addFact("%d of %d members %s no partition", idle, members, verb(int64(idle), "has", "have"))
	case owners > 1 && g.Type == shareType:
		r.addFact("%d members are assigned to it", owners)
	case owners > 1:
		r.addFact("its partitions are divided among %d members", owners)
	}
	if isMixed {
		r.addFact("the members subscribe to different topics")
	}
	switch {
	case g.Type == shareType || r.State == NoTopic || isStreamsClient(r.client):
	case isMixed && (r.State == NotMoving || r.State == NoReader):
		r.addHint("If the members are different applications, give each its own group.id.")
	case q.isAsked() && !isMixed && hasIdleMember:
		if len(g.Topics) > 1 {
			r.addHint("The range assignor gives the same members the first partitions of each topic; see " +
				q.spell(optionAssignor, r.client) + ".")
		}
		r.addHint("Only one member reads each partition. " +
			"If each consumer needs all records, give each its own group.id.")
	}
	q.describeDepartures(r)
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

// describeDepartures adds the last departure from an empty group, and the number of departures.
func (q *query) describeDepartures(r *Reader) {
	departures := slices.DeleteFunc(slices.Clone(r.group.events), func(e *activity.Event) bool {
		return e.Kind != activity.Left || q.excludes(e.Time)
	})
	n := len(departures)
	if n == 0 || q.Now.Sub(departures[n-1].Time) > maxAge {
		return
	}
	last := *departures[n-1]
	last.Reason = "" // A library's reason is long, and the timeline has it.
	if r.State == NoReader {
		r.Since = last.Time
	}
	switch {
	case len(r.group.Members) == 0 && r.hasUnsubscribed():
		r.addFact("%s unsubscribed (%s)", clientName(last.Client), q.ago(last.Time))
	case len(r.group.Members) == 0 && (n == 1 || last.Cause != activity.CauseRequest):
		r.addFact("%s %s (%s)", clientName(last.Client), describeDeparture(&last, ""), q.ago(last.Time))
	case n == 1: // A current member can have the same client ID.
		r.addFact("a member %s (%s)", describeDeparture(&last, ""), q.ago(last.Time))
	}
	isCrash := last.Cause == activity.CauseDisconnect && !isStreamsClient(r.client) && r.group.Type != shareType
	if isCrash && q.isAsked() && len(r.group.Offsets[r.Topic]) > 0 {
		r.addHint("If it commits a record before it has handled it, as librdkafka does by default, " +
			"a crash can lose that record.")
	}
	departed := "have left"
	if slices.ContainsFunc(departures, func(e *activity.Event) bool { return e.Cause != activity.CauseRequest }) {
		departed = "have left or were removed"
	}
	if n > 1 {
		r.addFact("members %s %d times, the last %s", departed, n, q.ago(last.Time))
	}
}

func (q *query) describeDisconnected(r *Reader) {
	g := r.group
	if len(g.Disconnected) == 0 {
		return
	}
	var names []string
	expiry, couldExpireSooner, couldLeave := int64(-1), false, false
	for _, d := range g.Disconnected {
		names = append(names, memberName(activity.Client{ID: d.ClientID, Host: d.Host}))
		expiry = max(expiry, d.ExpiresInMs)
		couldExpireSooner = couldExpireSooner || (!d.IsExempt && !d.HasDisconnectTimeout)
		couldLeave = couldLeave || !d.IsExempt // A static member does not leave when it closes.
	}
	fact := series(names, "and") + " disconnected"
	if couldLeave {
		fact += " without leaving"
	}
	r.addFact("%s", fact)
	lacksReader := func(p *position) bool { return p.absence != present }
	isBusy := func(m activity.Member) bool { return m.IsAwaited && !g.isDisconnected(m.ID) }
	awaitsOther := expiry < 0 && slices.ContainsFunc(g.Members, isBusy)
	if awaitsOther || (r.Topic != "" && !slices.ContainsFunc(r.positions, lacksReader)) {
		return // It delays no partition of this topic.
	}
	if expiry >= 0 {
		r.addFact("the group waits for up to %d s more, until the session expires", (expiry+999)/1000)
	}
	if isStreamsClient(r.client) && g.Type != "streams" {
		r.addHint("Kafka Streams does not leave when it closes, unless its CloseOptions say so.")
	} else if q.isForTest && couldLeave {
		r.addHint("To avoid the wait, close each consumer.")
	}
	if q.isForTest {
		return
	}
	if couldExpireSooner {
		r.addHint("To avoid waits for exited consumers in development, " +
			"start the broker with --expire-disconnected-members.")
	}
	r.addHint(q.withCommand("To end the wait if it has exited",
		"group remove-member "+humanize.Arg(g.Name, "GROUP")+" --disconnected"))
}
