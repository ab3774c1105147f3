package explain

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/activity"
	"minikafka/internal/spec/topics"
)

// This file has the rules about a group's members and rebalances.

// findPerGroup calls find for each group. find may return nil.
func (a *Analysis) findPerGroup(find func(g *group) *Finding) (findings []Finding) {
	for _, g := range a.sortedGroups() {
		if f := find(g); f != nil {
			f.Group = g.name
			findings = append(findings, *f)
		}
	}
	return findings
}

// isRelevant reports whether a member is in the group, or the group is empty. A member that others have
// replaced, as in a rolling deployment, no longer matters.
func (g *group) isRelevant(m *member) bool { return m.left == nil || g.liveCount == 0 }

// isClassic reports whether the member uses JoinGroup. Only then does the coordinator choose its ID,
// which is its group.instance.id or client ID, a hyphen and a UUID.
func (m *member) isClassic() bool {
	const uuidLength = 36
	return len(m.id) > uuidLength
}

// isStatic reports whether a classic member has a group.instance.id that differs from its client ID.
func (m *member) isStatic() bool { return m.isClassic() && !strings.HasPrefix(m.id, m.client.ID+"-") }

// hasAbandonedJoin reports whether the member has disconnected before its first assignment. librdkafka
// and KafkaJS do that if they are closed while their JoinGroup request waits.
func (m *member) hasAbandonedJoin() bool {
	return m.joined != nil && m.assigned == nil && m.left != nil && m.left.Cause == activity.CauseDisconnect
}

func findEarlyDepartures(a *Analysis) []Finding {
	// A member that stays longer without fetching is paused, or waits in a share group.
	const maxAssignedTime = 2 * time.Second
	return a.findPerGroup(func(g *group) *Finding {
		m := lastOf(g.members)
		if m == nil || g.liveCount > 0 || m.joined == nil || m.subscribed == nil || isOwnClient(m.client) {
			return nil
		}
		wasAlone := g.activeSince().Equal(m.joined.Time)
		hadNoChance := m.assigned == nil ||
			(len(m.assigned.Topics) > 0 && m.left.Time.Sub(m.assigned.Time) < maxAssignedTime)
		isKnown := !m.subscribed.IsPartial && a.isCompleteSince(m.client, m.joined.Time)
		wasClosed := m.left.Cause == activity.CauseRequest || m.hasAbandonedJoin()
		if !wasClosed || !wasAlone || !hadNoChance || !isKnown {
			return nil
		}
		mayHaveFetched := slices.ContainsFunc(a.byClient[m.client.Key()], func(e *activity.Event) bool {
			// A later wait replaces the client's earlier one for the partition, and keeps its ID.
			mayHaveExisted := e.Node != m.left.Node || e.ID < m.left.ID
			wasAssigned := m.assignment != nil && m.assignment.has(partitionOf(e))
			mayHideWait := e.Kind == activity.Waiting && mayHaveExisted && wasAssigned
			return isFetch(e) && e.Last.After(m.joined.Time) && (e.Time.Before(m.left.Time) || mayHideWait)
		})
		if mayHaveFetched {
			return nil
		}
		names := topicNames(m.subscribed)
		i := slices.IndexFunc(names, a.hasRecords)
		if i < 0 {
			return nil
		}
		return &Finding{
			Problem: clientName(m.client) + " left " + g.name + " before it had fetched anything",
			Cause:   names[i] + " has records, but the consumer was closed before its first fetch.",
			Remedy:  "Poll in a loop until a deadline. The first polls return nothing, because they join the group.",
			Topic:   names[i], Client: m.client.ID, Time: m.left.Time,
		}
	})
}

// hasRecords reports whether a topic whose reads are recorded is known to have records.
func (a *Analysis) hasRecords(topic string) bool {
	for _, log := range a.Topics[topic].Logs {
		if log.HighWatermark > log.Start {
			return !topics.IsInternal(topic)
		}
	}
	return false
}

// findIdleMembers reports the last member with an empty assignment. The cases are:
//   - The group has more members than partitions, so a member is idle with any assignor.
//   - It has more members than its largest topic has partitions. The range assignor then leaves members
//     idle, but with others an assignment is empty only until another member has revoked partitions.
func findIdleMembers(a *Analysis) []Finding {
	const minIdleTime, maxRevocationTime = time.Second, 12 * time.Second
	return a.findPerGroup(func(g *group) *Finding {
		var idle *member
		for _, m := range g.members {
			isEmpty := m.assigned != nil && len(m.assigned.Topics) == 0 && !m.assigned.IsPartial
			if isEmpty && g.isRelevant(m) && a.lastSeen(m).Sub(m.assigned.Time) >= minIdleTime {
				idle = m
			}
		}
		if idle == nil || idle.subscribed == nil || idle.subscribed.IsPartial {
			return nil
		}

		var largest string
		var most, total int
		for _, topic := range topicNames(idle.subscribed) {
			partitions := int(a.Topics[topic].Partitions)
			total += partitions
			if partitions > most {
				largest = topic
				most = partitions
			}
		}
		members := g.countMembersAt(idle.assigned.Time)
		isSettled := a.lastSeen(idle).Sub(idle.assigned.Time) >= maxRevocationTime
		hasSurplus := members > total || (members > most && isSettled)
		if most == 0 || !hasSurplus {
			return nil
		}
		return &Finding{
			Problem: humanize.Name(g.name) + " has more consumers than partitions",
			Cause: fmt.Sprintf("%s was assigned nothing. The group has %d members, but %s has %s, "+
				"and only one member reads each. A member that was killed counts until its session expires.",
				clientName(idle.client), members, largest, humanize.Count(most, "partition")),
			Remedy: "If each consumer needs all records, give each its own group. " + a.withCommand(
				"To share the work, add partitions, which is irreversible and moves keys to other partitions",
				Command("topic alter", largest, fmt.Sprint("--partitions ", members))),
			Topic: largest, Client: idle.client.ID, Time: a.lastSeen(idle),
		}
	})
}

func (g *group) countMembersAt(t time.Time) (n int) {
	for _, m := range g.members {
		hasLeft := m.left != nil && m.left.Time.Before(t)
		if !m.since.After(t) && !hasLeft {
			n++
		}
	}
	return n
}

func findDifferentSubscriptions(a *Analysis) []Finding {
	// The members of a classic group resolve a pattern to a new topic at different times.
	const minOverlap = time.Second
	return a.findPerGroup(func(g *group) *Finding {
		members := slices.DeleteFunc(slices.Clone(g.members), func(m *member) bool {
			return m.subscribed == nil || m.subscribed.IsPartial || !g.isRelevant(m)
		})
		last := lastOf(members)
		for _, m := range members {
			from := later(m.subscribed.Time, last.subscribed.Time)
			until := earlier(a.lastSeen(m), a.lastSeen(last))
			if until.Sub(from) < minOverlap || slices.Equal(topicNames(m.subscribed), topicNames(last.subscribed)) {
				continue
			}
			return &Finding{
				Problem: "The members of " + g.name + " subscribe to different topics",
				Cause: fmt.Sprintf("%s subscribes to %s, and %s to %s. They rebalance each other, and KafkaJS "+
					"leaves partitions without a consumer.", clientName(m.client), describeSubscription(m.subscribed),
					clientName(last.client), describeSubscription(last.subscribed)),
				Remedy: "Give each application or listener its own group ID.",
				Client: last.client.ID, Time: until,
			}
		}
		return nil
	})
}

// maxRejoinTime returns how long healthy members take to assign partitions to the new member m. They
// learn of a rebalance from their next heartbeat.
func maxRejoinTime(m *member) time.Duration {
	switch {
	case !m.isClassic(): // The owner revokes after one heartbeat of 5 seconds, and m learns it from another.
		return 12 * time.Second
	case m.client.Software == "": // KafkaJS sends no heartbeat during a fetch, which waits for 5 seconds.
		return 7 * time.Second
	}
	return 4 * time.Second
}

func findBlockedRebalances(a *Analysis) []Finding {
	return a.findPerGroup(func(g *group) *Finding {
		m := lastOf(g.members)
		if m == nil || m.joined == nil || m.assigned != nil || a.lastSeen(m).Sub(m.joined.Time) < maxRejoinTime(m) {
			return nil
		}
		var others []string
		for _, other := range g.liveMembers() {
			if other.assigned != nil {
				others = append(others, clientName(other.client))
			}
		}
		if len(others) == 0 {
			return nil
		}
		return &Finding{
			Problem: clientName(m.client) + " waits for the other members of " + g.name,
			Cause: fmt.Sprintf("It joined %s, and has no assignment. An earlier member (%s) is probably still "+
				"processing its last poll, or has exited without closing its consumer.",
				a.ago(m.joined.Time), series(others, "or")),
			Remedy: "Close each consumer before its application or test ends, and keep handlers short.",
			Client: m.client.ID, Time: a.lastSeen(m),
		}
	})
}

// departures returns the members that have recently left with a cause, in the order in which they left.
func (a *Analysis) departures(g *group, cause activity.Cause) (members []*member) {
	for _, m := range g.members {
		isRecent := m.left != nil && a.Now.Sub(m.left.Time) <= maxAge && !m.left.Time.Before(a.selector.Since)
		if isRecent && m.left.Cause == cause {
			members = append(members, m)
		}
	}
	slices.SortStableFunc(members, func(a, b *member) int { return a.left.Time.Compare(b.left.Time) })
	return members
}

// lastTimeout returns the time of the group's latest poll or session timeout that has a finding, or zero.
// An eviction by a test counts as a session timeout.
func (a *Analysis) lastTimeout(g *group) (t time.Time) {
	causes := []activity.Cause{activity.CausePollTimeout, activity.CauseSessionTimeout, activity.CauseTest}
	for _, cause := range causes {
		if m := lastOf(a.departures(g, cause)); m != nil {
			t = later(t, m.left.Time)
		}
	}
	f := a.findSilentPollTimeout(g)
	if f != nil && a.Now.Sub(f.Time) <= maxAge && !f.Time.Before(a.selector.Since) {
		t = later(t, f.Time)
	}
	return t
}

// followsTestEvent reports whether e is the rejection of a member that a test has evicted, or whose group
// it has rebalanced. The request can arrive until the member's session would have expired.
func (a *Analysis) followsTestEvent(e *activity.Event) bool {
	const maxDelay = 45 * time.Second
	memberErrors := []string{"UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "FENCED_MEMBER_EPOCH"}
	g := a.groups[e.Group]
	if g == nil || !slices.Contains(memberErrors, e.Error) {
		return false
	}
	isCause := func(event *activity.Event) bool {
		isRecent := event != nil && !event.Time.After(e.Last) && e.Last.Sub(event.Time) <= maxDelay
		return isRecent && event.Cause == activity.CauseTest
	}
	return slices.ContainsFunc(g.rebalances, isCause) ||
		slices.ContainsFunc(g.members, func(m *member) bool { return isCause(m.left) })
}

func findPollTimeouts(a *Analysis) []Finding {
	const warningCount = 3
	return a.findPerGroup(func(g *group) *Finding {
		members := a.departures(g, activity.CausePollTimeout)
		if len(members) == 0 {
			return a.findSilentPollTimeout(g)
		}
		e := lastOf(members).left
		f := &Finding{
			Problem: humanize.Name(g.name) + " has lost a member" + times(len(members)) +
				" because it processed records for too long",
			Cause: clientName(e.Client) + " did not poll within the maximum poll interval" + timeout(e) +
				". Its uncommitted records are delivered again.",
			Remedy: remedyForSlowHandler(e.Client),
			Client: e.Client.ID, Time: e.Time,
		}
		// One pause, as in a debugger, removes several members. Only a later member shows a repetition.
		var previous time.Time
		count := 0
		for _, m := range members {
			if m.since.After(previous) {
				previous = m.left.Time
				count++
			}
		}
		if count >= warningCount {
			f.Severity = Warning
		}
		return f
	})
}

func remedyForSlowHandler(c activity.Client) string {
	return "Process fewer records per poll, or raise " + optionPollInterval.in(c) + "."
}

// findSilentPollTimeout recognizes the poll timeout of librdkafka and of KIP-848 consumers, which leave
// without a reason. Unlike a restarted consumer, they join again without a new connection. Unlike one
// that changes its subscription, they do so after a pause and for the same topics.
func (a *Analysis) findSilentPollTimeout(g *group) *Finding {
	const minPause, maxStartTime = 100 * time.Millisecond, time.Second
	next := map[activity.ClientKey]*member{}
	for _, m := range slices.Backward(g.members) {
		successor := next[m.client.Key()]
		next[m.client.Key()] = m
		omitsReason := isLibrdkafka(m.client) || !m.isClassic()
		if successor == nil || m.left == nil || m.left.Cause != activity.CauseRequest || !omitsReason {
			continue
		}
		// Only the latest return is examined, which bounds the cost.
		isSameSubscription := m.subscribed != nil && successor.subscribed != nil &&
			slices.Equal(topicNames(m.subscribed), topicNames(successor.subscribed))
		if !isSameSubscription || successor.since.Sub(m.left.Time) < minPause {
			return nil
		}
		from := m.left.Time.Add(-maxStartTime)
		hasConnected := slices.ContainsFunc(a.byClient[m.client.Key()], func(e *activity.Event) bool {
			return e.Kind == activity.Connected && e.Last.After(from) && !e.Time.After(successor.since)
		})
		if hasConnected || !a.isCompleteSince(m.client, from) {
			return nil
		}
		return &Finding{
			Problem: humanize.Name(g.name) + " has lost a member, probably because it processed records for too long",
			Cause: fmt.Sprintf("%s left, and joined again %s later without reconnecting. A consumer does that "+
				"if it exceeds the maximum poll interval, or unsubscribes.",
				clientName(m.client), successor.since.Sub(m.left.Time).Round(time.Millisecond)),
			Remedy: remedyForSlowHandler(m.client),
			Client: m.client.ID, Time: successor.since,
		}
	}
	return nil
}

func findSessionTimeouts(a *Analysis) []Finding {
	return a.findPerGroup(func(g *group) *Finding {
		members := a.departures(g, activity.CauseSessionTimeout)
		if len(members) == 0 {
			return nil
		}
		e := lastOf(members).left
		return &Finding{
			Problem: humanize.Name(g.name) + " has lost a member" + times(len(members)) +
				" because its session expired",
			Cause: clientName(e.Client) + " sent no heartbeat within the session timeout" + timeout(e) +
				". Its process was probably paused or unreachable, or a handler blocked the heartbeats, as in KafkaJS.",
			Remedy: "Keep handlers short or send heartbeats from them, or raise " +
				optionSessionTimeout.in(e.Client) + ".",
			Client: e.Client.ID, Time: e.Time,
		}
	})
}

func findUnclosedConsumers(a *Analysis) []Finding {
	return a.findPerGroup(func(g *group) *Finding {
		m := lastOf(a.departures(g, activity.CauseDisconnect))
		// These members do not leave when they are closed.
		if m == nil || m.isStatic() || isStreamsClient(m.client) || m.hasAbandonedJoin() {
			return nil
		}
		e := m.left
		return &Finding{
			Problem: clientName(e.Client) + " disconnected without leaving " + g.name,
			Cause: "It probably exited without closing its consumer. Its last offsets may be uncommitted, " +
				"and its partitions have no consumer until its session expires.",
			Remedy: "Close the consumer when the application stops, also on SIGTERM.",
			Client: e.Client.ID, Time: e.Time,
		}
	})
}

// findFrequentRebalances does not count arrivals, because a group that starts or grows has one for each
// member.
func findFrequentRebalances(a *Analysis) []Finding {
	const window, minCount = time.Minute, 5
	return a.findPerGroup(func(g *group) *Finding {
		last := lastOf(g.rebalances)
		if last == nil {
			return nil
		}
		from := later(last.Time.Add(-window), a.selector.Since)
		counts := map[string]int{}
		count := 0
		for _, e := range g.rebalances {
			if e.Time.Before(from) {
				continue
			}
			counts[describeCause(e)]++
			if e.Cause == activity.CauseSubscription {
				count++
			}
		}
		count += g.countRestarts(from, last.Time)
		if count < minCount {
			return nil
		}

		var causes []string
		for _, cause := range slices.Sorted(maps.Keys(counts)) {
			causes = append(causes, cause+times(counts[cause]))
		}
		return &Finding{
			Problem: humanize.Name(g.name) + " rebalances often",
			Cause:   "Within a minute, " + series(causes, "and") + ".",
			Remedy: "Keep one consumer with one subscription for as long as the application runs. " +
				a.withCommand("Check the cause of each rebalance",
					"minikafka trace --group "+humanize.Arg(g.name, "GROUP")),
			Client: last.Client.ID, Time: last.Time,
		}
	})
}

// countRestarts returns the number of members that have joined after another had left, between two times.
// It returns 0 unless one of these replacements was itself replaced, because a rolling deployment replaces
// each member once.
func (g *group) countRestarts(from, until time.Time) (count int) {
	firstDeparture, firstDepartureOfReplacement := until, until
	isRepeated := false
	for _, m := range g.members {
		isReplacement := m.joined != nil && m.joined.Time.After(firstDeparture) && !m.joined.Time.After(until)
		if isReplacement {
			count++
			isRepeated = isRepeated || m.joined.Time.After(firstDepartureOfReplacement)
		}
		if m.left == nil || m.left.Time.Before(from) {
			continue
		}
		if m.left.Cause == activity.CauseReplaced || m.left.Cause == activity.CauseTest {
			continue
		}
		firstDeparture = earlier(firstDeparture, m.left.Time)
		if isReplacement {
			firstDepartureOfReplacement = earlier(firstDepartureOfReplacement, m.left.Time)
		}
	}
	if !isRepeated {
		return 0
	}
	return count
}
