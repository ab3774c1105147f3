package explain

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
)

// This file derives the lanes of a group's members and the producer of a record, which the console draws.

// Limits on the size of Lanes.
const (
	maxLanes          = 20
	maxPeriodsPerLane = 50
	maxRebalances     = 100
	// commitResolution is the number of intervals into which Lanes divides its time. A lane has at most
	// one commit in each.
	commitResolution = 150
)

// Lanes is the history of a group's members, for drawing on a time axis.
type Lanes struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Members holds the current members and those that have left most recently, in the order of joining.
	Members    []*Lane `json:"members"`
	Rebalances []Mark  `json:"rebalances"`
	// IsPartial is true if older members, assignments or rebalances are omitted.
	IsPartial bool `json:"isPartial"`
}

// Lane is the history of one member, or of a client that commits without being a member.
type Lane struct {
	Member   string      `json:"member"` // The member ID, or empty.
	ClientID string      `json:"clientId"`
	Periods  []Period    `json:"periods"`
	Commits  []time.Time `json:"commits"`
	// Departures holds the times at which the member has left or was removed.
	Departures []Mark `json:"departures"`

	first, last time.Time // Of the lane's events. last is Lanes.To for a current member.
	isMember    bool      // Whether the last period is open.
	// isOpaque is true for a member that is no consumer, such as a worker of Kafka Connect. The history has
	// neither its subscription nor its assignments.
	isOpaque bool
}

// Period is a time in which a member has one assignment, or waits for its first.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// State is "joining", "assigned", or "idle" for an empty assignment.
	State string `json:"state"`
	Text  string `json:"text"` // The partitions, such as "orders-0 and orders-1".
}

// Mark is an event on the time axis of Lanes.
type Mark struct {
	Time time.Time `json:"time"`
	Text string    `json:"text"`
}

// Lanes returns the history of a group's members from since on, or from its first event if that is
// later.
func (a *Analysis) Lanes(groupName string, since time.Time) *Lanes {
	type laneKey struct{ member, clientID string }
	lanes := map[laneKey]*Lane{}
	isConsumer := map[string]bool{} // By member ID.
	g := cmp.Or(a.groups[groupName], &group{})
	hasJoined := map[string]bool{}
	for _, e := range g.events {
		isConsumer[e.Member] = isConsumer[e.Member] || e.Kind == activity.Subscribed || e.Kind == activity.Assigned
		hasJoined[e.Member] = hasJoined[e.Member] || e.Kind == activity.Joined || e.Kind == activity.Assigned
	}
	result := &Lanes{From: a.Now, To: a.Now, Members: []*Lane{}, Rebalances: []Mark{}}
	for _, m := range g.Members {
		if !hasJoined[m.ID] { // It is older than the history.
			result.From = a.horizon(func(key activity.ClientKey) bool { return g.clients[key] })
			lane := &Lane{Member: m.ID, ClientID: rawClientName(m.Client), first: result.From}
			lane.addEvent(&activity.Event{Kind: activity.Assigned, Time: result.From, Topics: m.Assigned}, a.Now)
			lanes[laneKey{member: m.ID}] = lane
		}
	}
	for i := range a.Events {
		e := &a.Events[i]
		if e.Group != groupName {
			continue
		}
		switch e.Kind { //nolint:exhaustive // the other kinds are not drawn
		case activity.Rebalanced:
			if !e.Time.Before(since) {
				result.Rebalances = append(result.Rebalances, Mark{e.Time, describeCause(e)})
			}
		case activity.Joined, activity.Assigned, activity.Left, activity.Committed:
			key := laneKey{member: e.Member}
			if e.Member == "" {
				key.clientID = e.Client.ID
			}
			if lanes[key] == nil {
				lanes[key] = &Lane{
					Member: e.Member, ClientID: rawClientName(e.Client), first: e.Time, isOpaque: !isConsumer[e.Member],
				}
			}
			lanes[key].addEvent(e, a.Now)
		default:
			continue
		}
		if e.Time.Before(result.From) {
			result.From = e.Time
		}
	}
	if since.After(result.From) {
		result.From = since
	}

	visible := slices.DeleteFunc(slices.Collect(maps.Values(lanes)), func(l *Lane) bool { return l.last.Before(since) })
	byJoining := func(a, b *Lane) int { return cmp.Or(a.first.Compare(b.first), strings.Compare(a.Member, b.Member)) }
	slices.SortFunc(visible, func(a, b *Lane) int { return cmp.Or(a.last.Compare(b.last), byJoining(a, b)) })
	result.Members = keepLast(visible, maxLanes, &result.IsPartial)
	slices.SortFunc(result.Members, byJoining)
	result.Rebalances = keepLast(result.Rebalances, maxRebalances, &result.IsPartial)
	for _, l := range result.Members {
		result.trimLane(l)
	}
	return result
}

// addEvent adds a Joined, Assigned, Left or Committed event. An open period lasts until now.
func (l *Lane) addEvent(e *activity.Event, now time.Time) {
	if e.Kind != activity.Committed && l.isMember {
		l.Periods[len(l.Periods)-1].To = e.Time
	}
	switch e.Kind { //nolint:exhaustive // see above
	case activity.Joined:
		period := Period{e.Time, now, "joining", "waiting for an assignment"}
		if l.isOpaque {
			period.State = "assigned"
			period.Text = "a member; its assignment is unknown"
		}
		l.Periods = append(l.Periods, period)
		l.isMember = true
	case activity.Assigned:
		const maxTextBytes = 300
		period := Period{e.Time, now, "assigned", activity.Truncate(describePartitions(e), maxTextBytes)}
		hasPartitions := func(t activity.TopicPartitions) bool { return len(t.Partitions) > 0 }
		if !e.IsPartial && !slices.ContainsFunc(e.Topics, hasPartitions) {
			period.State = "idle"
			period.Text = "no partitions"
		}
		l.Periods = append(l.Periods, period)
		l.isMember = true
	case activity.Left:
		l.Departures = append(l.Departures, Mark{e.Time, describeDeparture(e, e.Group)})
		l.isMember = false
	case activity.Committed:
		l.Commits = append(l.Commits, e.Time)
	}
	l.last = e.Time
	if l.isMember {
		l.last = now
	}
}

// trimLane removes from l what precedes ls.From or exceeds a limit.
func (ls *Lanes) trimLane(l *Lane) {
	l.Periods = slices.DeleteFunc(l.Periods, func(p Period) bool { return p.To.Before(ls.From) })
	l.Periods = keepLast(l.Periods, maxPeriodsPerLane, &ls.IsPartial)
	l.Departures = slices.DeleteFunc(l.Departures, func(m Mark) bool { return m.Time.Before(ls.From) })
	l.Departures = keepLast(l.Departures, maxPeriodsPerLane, &ls.IsPartial)

	commits := []time.Time{}
	next := ls.From
	for _, t := range l.Commits {
		if !t.Before(next) {
			commits = append(commits, t)
			next = t.Add(ls.To.Sub(ls.From) / commitResolution)
		}
	}
	l.Commits = commits
}

// keepLast returns the last n items, and sets isPartial if there are more. The result is not nil.
func keepLast[T any](items []T, n int, isPartial *bool) []T {
	if len(items) > n {
		*isPartial = true
		items = items[len(items)-n:]
	}
	return append([]T{}, items...)
}

// ProducersOf returns the clients that may have written a record, or none if the history lacks it.
// isCertain is true if there is one, and no other client can have written the record.
//
// A Produced event is a range that may include the records of others. The cases are:
//   - The offset is at either end of a range, or the range has no foreign records: that is its producer.
//   - Otherwise each range around the offset is a candidate.
//
// All ranges around an offset were open when it was written. A range that had ended before the
// latest one began therefore belongs to a deleted topic of the same name, or to a truncated part of
// the log.
func (a *Analysis) ProducersOf(topic string, partition int32, offset int64) (_ []activity.Client, isCertain bool) {
	const recordingDelay = time.Second // Concurrent appends can be recorded in another order.
	clients := []activity.Client{}
	var latest *activity.Event
	for _, e := range slices.Backward(a.writes[partitionKey{topic, partition}]) {
		if !covers(e, offset) {
			continue
		}
		latest = cmp.Or(latest, e)
		if latest.Time.Sub(e.Last) > recordingDelay {
			continue
		}
		if offset == e.Offset || offset == e.End-1 || e.Records == e.End-e.Offset {
			return []activity.Client{e.Client}, true
		}
		if !slices.Contains(clients, e.Client) {
			clients = append(clients, e.Client)
		}
	}
	return clients, false
}
