package explain

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/activity"
)

// This file has the rules about a consumer's positions and commits.

// consumption is a group's progress on one partition, with a summary of all partitions of the topic.
type consumption struct {
	*progress
	group *group
	key   partitionKey
	// lastDelivery and lastCommit are the latest times for any partition of the topic, or zero. An
	// ambiguous fetch counts as a delivery at present.
	lastDelivery, lastCommit time.Time
	activeSince              time.Time // See group.activeSince.
	lastAdvance              time.Time // See group.lastAdvance.
	// These call the methods of Analysis with the same names, at most once for a group.
	commitTimeout func() time.Duration
	lastTimeout   func() time.Time
}

// findPerTopic calls find for the partitions of each group and topic in order, until it returns a
// finding for the topic.
func (a *Analysis) findPerTopic(find func(c *consumption) *Finding) (findings []Finding) {
	for _, g := range a.sortedGroups() {
		ofGroup := consumption{
			group: g, activeSince: g.activeSince(), lastAdvance: g.lastAdvance(),
			commitTimeout: sync.OnceValue(func() time.Duration { return a.commitTimeout(g) }),
			lastTimeout:   sync.OnceValue(func() time.Time { return a.lastTimeout(g) }),
		}
		byTopic := map[string][]partitionKey{}
		for _, key := range slices.SortedFunc(maps.Keys(g.partitions), comparePartitions) {
			byTopic[key.topic] = append(byTopic[key.topic], key)
		}
		for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
			c := ofGroup
			for _, key := range byTopic[topic] {
				c.summarize(g.partitions[key], a.Now)
			}
			for _, key := range byTopic[topic] {
				c.key = key
				c.progress = g.partitions[key]
				if f := find(&c); f != nil {
					f.Group = g.name
					f.Topic = topic
					findings = append(findings, *f)
					break
				}
			}
		}
	}
	return findings
}

func (c *consumption) summarize(p *progress, now time.Time) {
	if p.isAmbiguous {
		c.lastDelivery = now
	}
	if d := p.latestDelivery(); d != nil {
		c.lastDelivery = later(c.lastDelivery, d.Last)
	}
	if commit := lastOf(p.commits); commit != nil {
		c.lastCommit = later(c.lastCommit, commit.Last)
	}
}

// latestDelivery returns the last Fetched event, or nil.
func (p *progress) latestDelivery() *activity.Event {
	if len(p.deliveries) == 0 {
		return nil
	}
	return p.deliveries[len(p.deliveries)-1].Event
}

// hasRecord reports whether a record is known to be in the offsets from first up to end. The other
// offsets may be aborted or be transaction markers, but the last offset of a write is no marker.
func (l *logHistory) hasRecord(first, end int64) bool {
	return slices.ContainsFunc(l.visible, func(e *activity.Event) bool {
		isLastInRange := first < e.End && e.End <= end
		hasOnlyRecords := e.Records == e.End-e.Offset
		return isLastInRange || (hasOnlyRecords && e.Offset < end && first < e.End)
	})
}

// mayBeCompacted reports whether compaction may have removed the record at offset. The last record of a
// log has no newer one with its key.
func (a *Analysis) mayBeCompacted(key partitionKey, offset int64) bool {
	log, _ := a.logOf(key)
	return log.IsCompacted && offset < log.HighWatermark-1
}

// mayBeEmpty reports whether a delivery may have only a transaction marker or aborted records. Some
// libraries do not commit past those, and so receive them at each start.
func (l *logHistory) mayBeEmpty(d *activity.Event) bool {
	hasAborts := len(l.visible) < len(l.writes)
	return (d.End == d.Offset+1 || hasAborts) && !l.hasRecord(d.Offset, d.End)
}

// position returns the next offset for the client of a Fetched or Waiting event.
func position(e *activity.Event) int64 { return max(e.Offset, e.End) }

// resetCommand returns the command that moves a group to the earliest offsets. It has --create, because a
// group that has never committed may not exist once it has stopped. An existing group ignores that flag.
func resetCommand(group, topic string) string {
	return Command("group reset", group, "--create --to earliest --topic "+humanize.Arg(topic, "TOPIC"))
}

func findStartsAtLatest(a *Analysis) []Finding {
	findings := a.findPerTopic(func(c *consumption) *Finding {
		s := c.lastStartAtLatest()
		if s == nil {
			return nil
		}
		first, hasSkipped := a.firstSkipped(c.key, s.offset, c.deliveries)
		if !hasSkipped {
			return nil
		}
		f := &Finding{
			Problem: humanize.Name(c.group.name) + " has skipped the earlier records of " + c.key.topic,
			Cause: fmt.Sprintf("It had no committed offset, and started at the latest offset. "+
				"In %s, that was %d, so it does not receive %s.", c.key, s.offset, offsetRange(first, s.offset)),
			Remedy: "To read them, set " + optionEarliest.in(s.read.Client) + " and use a new group. " +
				a.withCommand("Or stop the group and reset it, which also redelivers what it has consumed since",
					resetCommand(c.group.name, c.key.topic)),
			Client: s.read.Client.ID, Time: s.listed.Last,
		}
		if c.lastDelivery.IsZero() {
			f.Problem = c.group.name + " has received no records from " + c.key.topic
			f.Time = a.readerOf(s.read).lastFetch.Last
		}
		return f
	})
	if a.selector.IsOverview { // A consumer without a group often wants only the new records.
		return findings
	}
	return append(findings, a.findGrouplessStartsAtLatest()...)
}

// lastStartAtLatest returns the last start at the latest offset, or nil if there is none or the group
// has gone back since, with another start or a reset.
func (p *progress) lastStartAtLatest() *start {
	lowest := int64(math.MaxInt64)
	for _, s := range slices.Backward(p.starts) {
		if s.listed != nil && s.listed.Timestamp == activity.Latest && s.offset <= lowest && !p.wasResetSince(s) {
			return s
		}
		lowest = min(lowest, s.offset)
	}
	return nil
}

// wasResetSince reports whether the group's committed offset has moved below s after that start.
func (p *progress) wasResetSince(s *start) bool {
	commit := lastOf(p.commits)
	return commit != nil && commit.Time.After(s.read.Last) && commit.Offset < s.offset
}

// firstSkipped returns the first offset below start that is in the log but not in deliveries, which are
// assumed to have no gap.
func (a *Analysis) firstSkipped(key partitionKey, start int64, deliveries []delivery) (int64, bool) {
	log, isKnown := a.logOf(key)
	first := log.Start
	for _, d := range deliveries {
		if d.Offset < start {
			first = max(first, d.End)
		}
	}
	return first, isKnown && first < start && start <= log.HighWatermark
}

// findGrouplessStartsAtLatest reports a consumer without a group that has listed the end of a log, and
// has received nothing from its topic.
func (a *Analysis) findGrouplessStartsAtLatest() (findings []Finding) {
	type key struct {
		client activity.ClientKey
		topic  string
	}
	isExplained := map[key]bool{}
	for i := range a.Events {
		e := &a.Events[i]
		isForGroup := e.Kind == activity.ReadCommit || len(a.candidates[e]) > 0
		if e.Kind == activity.Fetched || isForGroup {
			isExplained[key{e.Client.Key(), e.Topic}] = true
		}
	}
	for _, e := range a.eventsOfKind(activity.ListedOffset) {
		k := key{e.Client.Key(), e.Topic}
		if e.Timestamp != activity.Latest || isExplained[k] || isOwnClient(e.Client) {
			continue
		}
		waiting := a.readerOf(e).lastFetch
		first, hasSkipped := a.firstSkipped(partitionOf(e), e.Offset, nil)
		if waiting == nil || waiting.Offset != e.Offset || !hasSkipped {
			continue
		}
		isExplained[k] = true
		findings = append(findings, Finding{
			Problem: clientName(e.Client) + " has received no records from " + e.Topic,
			Cause: fmt.Sprintf("It started at the latest offset. In %s, that was %d, so it does not receive %s.",
				partitionOf(e), e.Offset, offsetRange(first, e.Offset)),
			Remedy: "To read them, start at the earliest offset.",
			Topic:  e.Topic, Client: e.Client.ID, Time: waiting.Last,
		})
	}
	return findings
}

func findResumptionsAtEnd(a *Analysis) []Finding {
	return a.findPerTopic(func(c *consumption) *Finding {
		s := lastOf(c.starts)
		log, isKnown := a.logOf(c.key)
		isAtEnd := s != nil && s.listed == nil && isKnown && s.offset == log.HighWatermark
		if !isAtEnd || log.Start == log.HighWatermark || c.wasResetSince(s) {
			return nil
		}
		// A group that was consuming before a rebalance is only idle.
		since := c.activeSince
		isNewRun := !since.IsZero() && !s.read.Time.Before(since) && c.lastDelivery.Before(since)
		if !isNewRun || !a.isCompleteSince(s.read.Client, since) {
			return nil
		}
		// The group has started at the latest offset in this run, and has committed that.
		if slices.ContainsFunc(c.starts, func(s *start) bool { return s.listed != nil && s.read.Time.After(since) }) {
			return nil
		}
		return &Finding{
			Problem: humanize.Name(c.group.name) + " has nothing new to read in " + c.key.topic,
			Cause: fmt.Sprintf("It resumed at its committed offsets, such as %d in %s, which is the end of the log. "+
				"%s applies only to a group without a committed offset.",
				s.offset, c.key, optionEarliest.in(s.read.Client)),
			Remedy: "To read the records again, use a new group. " +
				a.withCommand("Or stop the group and reset it", resetCommand(c.group.name, c.key.topic)),
			Client: s.read.Client.ID, Time: a.readerOf(s.read).lastFetch.Last,
		}
	})
}

// activeSince returns the last time at which a member has joined the group while it was empty, or zero if
// the history does not have that.
func (g *group) activeSince() (since time.Time) {
	var occupiedUntil time.Time
	for _, m := range g.members {
		if m.joined != nil && m.joined.Time.After(occupiedUntil) {
			since = m.joined.Time
		}
		if m.left == nil {
			break
		}
		if m.left.Time.After(occupiedUntil) {
			occupiedUntil = m.left.Time
		}
	}
	return since
}

// findUnreadPartitions considers the consumers that are no member of a group. If one waits for a
// partition, it reports the other partitions with records that none of them has asked for.
func findUnreadPartitions(a *Analysis) (findings []Finding) {
	const minWait = time.Second // A consumer finds the positions of its partitions one after another.
	if a.IsFiltered {           // The groups of the members may be hidden.
		return nil
	}
	isManual := func(c activity.Client) bool {
		return len(a.assignments[c.Key()]) == 0 && !isOwnClient(c) && !isStreamsClient(c)
	}
	isRead := map[partitionKey]bool{}
	for i := range a.Events {
		if e := &a.Events[i]; isFetch(e) && isManual(e.Client) {
			isRead[partitionOf(e)] = true
		}
	}
	isDone := map[string]bool{}
	for _, e := range slices.Backward(a.eventsOfKind(activity.Waiting)) {
		if isDone[e.Topic] || !isManual(e.Client) || a.Now.Sub(e.Time) < minWait {
			continue
		}
		isDone[e.Topic] = true
		var unread []string
		logs := a.Topics[e.Topic].Logs
		for _, id := range slices.Sorted(maps.Keys(logs)) {
			key := partitionKey{e.Topic, id}
			if logs[id].HighWatermark > logs[id].Start && !isRead[key] {
				unread = append(unread, key.String())
			}
		}
		if len(unread) == 0 || !a.isCompleteSince(e.Client, a.Since) {
			continue
		}
		findings = append(findings, Finding{
			Problem: clientName(e.Client) + " reads only some partitions of " + e.Topic,
			Cause: fmt.Sprintf("It is no member of a group, and waits for %s. It has not asked for the records in %s.",
				partitionOf(e), series(unread, "and")),
			Remedy: "Subscribe with a group ID, or assign all partitions. " +
				"kafka-go's Reader reads one partition without a GroupID.",
			Topic: e.Topic, Client: e.Client.ID, Time: e.Last,
		})
	}
	return findings
}

const (
	// commitDelay is the time within which every library commits automatically by default.
	commitDelay = 7 * time.Second
	// minStall is the shortest time after which a group whose committed offsets do not advance is
	// reported. It is twice the default interval of automatic commits.
	minStall = 10 * time.Second
)

// commitDelayOf returns the time within which a client commits by default. Some frameworks commit less often than
// their library.
func commitDelayOf(c activity.Client) time.Duration {
	switch {
	case isStreamsClient(c):
		return 35 * time.Second
	case isConnectSink(c):
		return 65 * time.Second
	}
	return commitDelay
}

// mayBeSlow is the legitimate reading of a finding whose only evidence is the time without a commit.
const mayBeSlow = "That is normal if it is still processing, or commits less often."

// advancedAt returns the last time at which a Committed event may have advanced the offset. An event
// absorbs advancing commits that are at most mergeGap apart, for at most mergeSpan.
func advancedAt(commit *activity.Event) time.Time {
	const mergeGap, mergeSpan = time.Second, 10 * time.Second
	span := min(time.Duration(commit.Count-1)*mergeGap, mergeSpan)
	return earlier(commit.Last, commit.Time.Add(span))
}

// lastAdvance returns the last time at which one of the group's committed offsets may have advanced. A
// busy consumer works through its buffer, one partition after another.
func (g *group) lastAdvance() (t time.Time) {
	for _, p := range g.partitions {
		if commit := lastOf(p.commits); commit != nil {
			t = later(t, advancedAt(commit))
		}
	}
	return t
}

// commitTimeout returns how long a group may take to commit, judging by its recent commits: a multiple of
// the longest time for which it has had records without advancing. It is 0 before the first commit.
func (a *Analysis) commitTimeout(g *group) time.Duration {
	const factor = 3
	since := later(a.selector.Since, a.Now.Add(-maxAge))
	var longest time.Duration
	for _, p := range g.partitions {
		var previous *activity.Event
		for _, commit := range p.commits {
			if previous != nil && commit.Offset == previous.Offset {
				continue
			}
			if !commit.Time.Before(since) {
				longest = max(longest, p.timeToCommit(previous, commit))
			}
			previous = commit
		}
	}
	return factor * longest
}

// timeToCommit returns for how long the group had uncommitted records before commit, or 0 if that is
// unknown. previous is the commit before it, or nil.
func (p *progress) timeToCommit(previous, commit *activity.Event) time.Duration {
	if len(p.deliveries) == 0 {
		return 0
	}
	pending := p.deliveries[0].Offset
	var advanced time.Time
	if previous != nil {
		// A consumer that commits the last offset is idle until it receives the record after it.
		pending = previous.Offset + 1
		advanced = advancedAt(previous)
	}
	end := sort.Search(len(p.deliveries), func(i int) bool { return p.deliveries[i].Time.After(commit.Time) })
	for _, d := range slices.Backward(p.deliveries[:end]) {
		if d.Offset <= pending {
			return commit.Time.Sub(later(advanced, d.Time))
		}
	}
	return 0
}

// hasTimedOutSince reports whether the group has lost a member to a timeout since it first received
// offset. The finding about that timeout then explains why the offset is not committed.
func (c *consumption) hasTimedOutSince(offset int64) bool {
	i := slices.IndexFunc(c.deliveries, func(d delivery) bool { return covers(d.Event, offset) })
	return i >= 0 && c.lastTimeout().After(c.deliveries[i].Time)
}

// aliveUntil returns the last time at which a member that has an assignment is known to have run.
// Heartbeats are not recorded, so the cases are:
//   - It has been silent for longer than the default session timeout. It would have been removed if it
//     had been killed, so it is still running.
//   - Otherwise it is the time of its last fetch or commit. The other requests of its client may be
//     those of a successor with the same client ID.
func (a *Analysis) aliveUntil(g *group, m *member) time.Time {
	const maxSilence = 50 * time.Second
	last := m.assigned.Time
	for _, t := range m.assigned.Topics {
		for _, id := range t.Partitions {
			key := partitionKey{t.Topic, id}
			if r := a.readers[readerKey{m.client.Key(), key}]; r != nil && r.lastFetch != nil {
				last = later(last, r.lastFetch.Last)
			}
			if p := g.partitions[key]; p != nil && len(p.commits) > 0 {
				last = later(last, lastOf(p.commits).Last)
			}
		}
	}
	if a.Now.Sub(last) > maxSilence {
		return a.Now
	}
	return last
}

// owner returns the live member to which the partition is assigned, or nil. It considers only the
// client that has last fetched it or asked for its committed offset.
func (a *Analysis) owner(c *consumption) *member {
	read := c.latestDelivery()
	if s := lastOf(c.starts); s != nil && (read == nil || s.read.Time.After(read.Time)) {
		read = s.read
	}
	if read == nil {
		return nil
	}
	for _, as := range a.ownersAt(read, a.Now) {
		if as.group == c.group.name {
			return as.member
		}
	}
	return nil
}

// countRetries returns the number of times that the first offset of the last delivery was delivered.
// It omits:
//   - The deliveries before a commit past that offset. Later ones count, because librdkafka commits a
//     record automatically even if the application has sought back to it.
//   - The deliveries up to the first one under a new assignment, unless the client has restarted. Members
//     discard what they have fetched ahead when they rebalance.
//   - The deliveries before a timeout, which has its own finding.
func (a *Analysis) countRetries(c *consumption) (count int) {
	last := c.latestDelivery()
	if last == nil || !a.repeated[last] || c.log.mayBeEmpty(last) {
		return 0
	}
	since := later(a.selector.Since, c.lastTimeout())
	if commit := lastOf(c.commits); commit != nil && commit.Offset > last.Offset {
		since = later(since, commit.Last)
	}
	var previous delivery
	for _, d := range c.deliveries {
		if !covers(d.Event, last.Offset) || d.Last.Before(since) {
			continue
		}
		if previous.Event == nil || d.owner == previous.owner || a.hasRestarted(previous, d) {
			count++
		} else {
			count = 0
		}
		previous = d
	}
	return count
}

// hasRestarted reports whether the client of a delivery has ended its membership, if it had one, and has
// connected again before it received the next.
func (a *Analysis) hasRestarted(previous, next delivery) bool {
	m := previous.owner.member
	isStillMember := m != nil && !a.lastSeen(m).Before(next.Time)
	if isStillMember || previous.Client.Key() != next.Client.Key() {
		return false
	}
	return slices.ContainsFunc(a.eventsBetween(next.Client, previous.Time, next.Time), isConnection)
}

// minRetries is the number of deliveries of one offset at which a consumer is considered stuck.
const minRetries = 3

func (a *Analysis) suggestInspection(key partitionKey, offset int64) string {
	return a.withCommand("Inspect the record",
		Command("consume", key.topic, fmt.Sprintf("--partition %d --offset %d -n 1", key.partition, offset)))
}

// remedyForCompactedOffset is for a consumer that does not advance past an offset that may have no record.
const remedyForCompactedOffset = "The topic is compacted, so that offset may have no record. " +
	"If it has none, the client library may fail to skip it: try a newer version. " +
	"If it has one, check how the application processes it."

// findRepeatedOffsets names a record only if one is known to be at the offset. The cases are:
//   - Compaction may have removed it.
//   - The history lacks its write, or retention has deleted it since.
//   - It exists.
func findRepeatedOffsets(a *Analysis) []Finding {
	return a.findPerTopic(func(c *consumption) *Finding {
		count := a.countRetries(c)
		if count < minRetries || a.commitsLastOffset(c) {
			return nil
		}
		last := c.latestDelivery()
		f := &Finding{
			Problem: fmt.Sprintf("%s is probably stuck at offset %d of %s",
				humanize.Name(c.group.name), last.Offset, c.key),
			Cause:  fmt.Sprintf("It has fetched from that offset %d times.", count),
			Client: last.Client.ID, Time: last.Last,
		}
		log, _ := a.logOf(c.key)
		switch {
		case a.mayBeCompacted(c.key, last.Offset):
			f.Remedy = remedyForCompactedOffset
		case last.Offset < log.Start || !c.log.hasRecord(last.Offset, last.Offset+1):
			f.Remedy = "Look for an error in its log. If that offset has a record, check how the application " +
				"processes it."
		default:
			f.Cause = fmt.Sprintf("It has fetched that record %d times.", count)
			f.Remedy = "Look for an error in its deserializer or handler. Skip such records, or move them to another " +
				"topic. " + a.suggestInspection(c.key, last.Offset)
		}
		if len(c.commits) == 0 { // An application that never commits also fetches its first record on each start.
			f.Remedy = "First check that it commits after processing. " + f.Remedy
		}
		return f
	})
}

// findStalledCommits reports a member that has kept running for long after it received a record, and
// has not committed past it. A Java consumer, for example, throws a deserializer's error from its buffer
// again and again.
func findStalledCommits(a *Analysis) []Finding {
	return a.findPerTopic(func(c *consumption) *Finding {
		commit := lastOf(c.commits)
		if commit == nil || commit.Offset >= c.deliveredEnd || a.Now.Sub(c.lastAdvance) < minStall {
			return nil
		}
		m := a.owner(c)
		i := slices.IndexFunc(c.deliveries, func(d delivery) bool {
			return d.owner.member == m && covers(d.Event, commit.Offset)
		})
		if m == nil || i < 0 || isStreamsClient(m.client) || a.mayHideCommits(c.deliveries[i].Event) {
			return nil
		}
		d := c.deliveries[i]
		stall := a.aliveUntil(c.group, m).Sub(later(d.Last, c.lastAdvance))
		timeout := max(minStall, commitDelayOf(m.client), c.commitTimeout())
		isOverdue := stall >= timeout && c.log.hasRecord(commit.Offset, commit.Offset+1)
		if !isOverdue || c.hasTimedOutSince(commit.Offset) {
			return nil
		}
		if a.commitsLastOffset(c) || a.countRetries(c) >= minRetries { // These have their own findings.
			return nil
		}
		f := &Finding{
			Problem: fmt.Sprintf("%s has not committed past offset %d of %s",
				humanize.Name(c.group.name), commit.Offset, c.key),
			Cause: "It received that record " + a.ago(d.Last) + ". " + mayBeSlow,
			Remedy: "Otherwise, check whether its deserializer fails, or its handler fails or is blocked. " +
				a.suggestInspection(c.key, commit.Offset),
			Client: m.client.ID, Time: a.Now,
		}
		if a.mayBeCompacted(c.key, commit.Offset) {
			f.Cause = "It fetched that offset " + a.ago(d.Last) + ". " + mayBeSlow
			f.Remedy = remedyForCompactedOffset
		}
		return f
	})
}

// mayHideCommits reports whether the snapshot may lack the commits that follow a delivery. A commit in a
// transaction is hidden from a reader who may not describe the transactional ID.
func (a *Analysis) mayHideCommits(delivery *activity.Event) bool {
	return len(a.Missing) > 0 || (a.IsFiltered && delivery.ReadCommitted)
}

// isSettled reports whether a group has had the time to commit what a client received at t, or has no
// member that could.
func (a *Analysis) isSettled(c *consumption, client activity.Client, t time.Time) bool {
	return c.group.hasStopped() || a.Now.Sub(t) >= max(commitDelayOf(client), c.commitTimeout())
}

// hasStopped reports whether all members of the group have left.
func (g *group) hasStopped() bool { return len(g.members) > 0 && g.liveCount == 0 }

// commitsLastOffset reports whether the committed offset is that of the last record that was delivered.
// The last offset of a transaction is its marker, which a correct consumer may commit.
func (a *Analysis) commitsLastOffset(c *consumption) bool {
	commit, last := lastOf(c.commits), c.latestDelivery()
	if commit == nil || last == nil || commit.Offset != last.End-1 || a.mayHideCommits(last) {
		return false
	}
	// A consumer that keeps working commits its position before it has received the next record.
	isCommittedAfterDelivery := slices.ContainsFunc(c.deliveries, func(d delivery) bool {
		return covers(d.Event, commit.Offset) && d.Time.Before(commit.Last)
	})
	// A consumer that fetches the record again without a new assignment is retrying it.
	n := len(c.deliveries)
	isRetry := a.repeated[last] && c.deliveries[n-1].owner == c.deliveries[n-2].owner
	hasRecord := c.log.hasRecord(commit.Offset, last.End) && !a.mayBeCompacted(c.key, commit.Offset)
	if !isCommittedAfterDelivery || isRetry || !hasRecord {
		return false
	}
	return a.hasCommittedAgain(c) || a.isSettled(c, last.Client, later(last.Last, advancedAt(commit)))
}

// hasCommittedAgain reports whether the group has received the record at its committed offset again, and
// has then committed the same offset. c has a commit and a delivery.
func (a *Analysis) hasCommittedAgain(c *consumption) bool {
	commit, last := lastOf(c.commits), c.latestDelivery()
	return a.repeated[last] && last.Offset == commit.Offset && commit.Last.After(last.Last)
}

func findCommitsOfLastOffset(a *Analysis) []Finding {
	return a.findPerTopic(func(c *consumption) *Finding {
		commit := lastOf(c.commits)
		if !a.commitsLastOffset(c) || c.hasTimedOutSince(commit.Offset) {
			return nil
		}
		problem := " probably commits the last offset instead of the next"
		isSlow := c.commitTimeout() > commitDelay
		if isSlow && !c.group.hasStopped() && !a.hasCommittedAgain(c) {
			problem = " is still processing its last record, or commits the last offset instead of the next"
		}
		return &Finding{
			Problem: humanize.Name(c.group.name) + problem,
			Cause: fmt.Sprintf("It has received %s up to offset %d, and committed %d. "+
				"That record is delivered again after each restart or rebalance.", c.key, commit.Offset, commit.Offset),
			Remedy: "Commit the record's offset plus one. If the code already does that, " +
				"check why its handler has not completed this record.",
			Client: commit.Client.ID, Time: later(commit.Last, c.latestDelivery().Last),
		}
	})
}

func findCommitsOfUnfetchedOffsets(a *Analysis) []Finding {
	return a.findPerTopic(func(c *consumption) *Finding {
		commit, s := lastOf(c.commits), lastOf(c.starts)
		if commit == nil || s == nil || commit.Member == "" || c.isAmbiguous || commit.Last.Before(s.read.Time) {
			return nil
		}
		// A consumer that has sought forward commits its position.
		end := max(s.offset, c.deliveredEnd, position(a.readerOf(s.read).lastFetch))
		if commit.Offset <= end || !a.isCompleteSince(s.read.Client, s.read.Time) {
			return nil
		}
		return &Finding{
			Problem: humanize.Name(c.group.name) + " has committed offsets of " + c.key.topic +
				" that it has not fetched",
			Cause: fmt.Sprintf("Its position in %s is %d, but it has committed %d. After a restart it skips %s.",
				c.key, end, commit.Offset, offsetRange(end, commit.Offset)),
			Remedy: "Commit the offset of the last processed record plus one, for that record's partition.",
			Client: commit.Client.ID, Time: commit.Last,
		}
	})
}

// findMissingCommits reports a member that has received records of a partition, if its group has
// committed nothing for their topic since. A consumer that assigns partitions itself often has a group
// ID only because its library demands one.
func findMissingCommits(a *Analysis) []Finding {
	// Other rules explain why these groups could not commit.
	lastFailure := map[string]time.Time{}
	for i := range a.Events {
		e := &a.Events[i]
		hasTimedOut := e.Cause == activity.CausePollTimeout || e.Cause == activity.CauseSessionTimeout
		if hasTimedOut || (e.Kind == activity.Rejected && e.API == "OffsetCommit") {
			lastFailure[e.Group] = later(lastFailure[e.Group], e.Last)
		}
	}
	return a.findPerTopic(func(c *consumption) *Finding {
		if len(c.deliveries) == 0 {
			return nil
		}
		first := c.deliveries[0]
		m := first.owner.member
		hasTried := c.lastCommit.After(first.Time) || lastFailure[c.group.name].After(first.Time)
		if m == nil || hasTried || c.hasTimedOutSince(first.Offset) || a.mayHideCommits(first.Event) {
			return nil
		}
		i := slices.IndexFunc(c.deliveries, func(d delivery) bool { return !c.log.mayBeEmpty(d.Event) })
		if i < 0 {
			return nil
		}
		d := c.deliveries[i]
		isRestarted := m.left != nil && m.left.Time.Before(c.lastDelivery) && c.activeSince.After(m.left.Time)
		isOverdue := isRestarted || a.isSettled(c, d.Client, d.Time)
		if !isOverdue || !a.isCompleteSince(d.Client, d.Time) {
			return nil
		}
		f := &Finding{
			Problem: humanize.Name(c.group.name) + " has not committed the records that it received from " +
				c.key.topic,
			Cause: fmt.Sprintf("It has fetched %s %s, and has committed nothing since. "+
				"A restart or rebalance does not resume after them.", c.key, offsetRange(d.Offset, d.End)),
			Remedy: remedyForMissingCommits(d.Client),
			Client: d.Client.ID, Time: a.readerOf(c.latestDelivery()).lastFetch.Last,
		}
		if !isRestarted && !c.group.hasStopped() {
			f.Problem = c.group.name + " has not yet committed the records that it received from " + c.key.topic
			f.Cause = fmt.Sprintf("It fetched offset %d of %s %s. %s", d.Offset, c.key, a.ago(d.Time), mayBeSlow)
		}
		return f
	})
}

func remedyForMissingCommits(c activity.Client) string {
	remedy := "With " + optionNoAutoCommit.in(c) + ", commit after processing. "
	if isFranzGo(c) {
		remedy += "With kgo.AutoCommitMarks(), call MarkCommitRecords. "
	}
	return remedy + "Otherwise, check whether the handler fails or is blocked, " +
		"and close the consumer before the application exits."
}
