package testapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/handlers"
	"minikafka/internal/lib/humanize"
)

// This file proves that the event of a group has reached its clients. Such an event is a rule whose
// watcher sees each request before its handler does, until the requests show the event's effect. Until then,
// the rule's nearMiss says what is missing, the rule has a warning, and the group's waits do not succeed.

// watcher follows the requests of a group's clients after an event.
type watcher interface {
	// watch may change the request, but must not retain it. Calls are serialized by lockedWatcher.
	watch(ctx context.Context, r watchedRequest)
	// progress reports whether the rule has fired, and returns the effect that is still missing, or "".
	progress() (hasFired bool, missing string)
	// isMissed reports whether the group's state rules out the missing effect. hint continues its description.
	isMissed(g *groupcoord.Membership) (hint string, isMissed bool)
}

// watchedRequest is a request that a broker is about to serve.
type watchedRequest struct {
	*handlers.Request
	body    kmsg.Request
	entries entryWalker
}

// topic returns the name of a topic that the request identifies by name or by ID.
func (r watchedRequest) topic(name string, id [16]byte) string {
	if name != "" {
		return name
	}
	return r.entries.topicName(id)
}

// lockedWatcher serializes the calls of a watcher, and the updates of its rule.
type lockedWatcher struct {
	sync.Mutex
	watcher
}

// addEvent adds the rule of an event.
func (f *Faults) addEvent(event, group string, w watcher) (Fault, error) {
	_, missing := w.progress()
	return f.addRule(&faultRule{
		Fault: Fault{Group: group, Times: 1}, event: event, removed: make(chan struct{}),
		watcher: &lockedWatcher{watcher: w}, isWatching: true, nearMiss: missing,
	})
}

// applyWatchers shows a request to the watchers among rules, and returns the other rules. The request must not be
// a follower's: a watcher may hold its lock until the followers have fetched the record of an eviction.
func (j *injector) applyWatchers(
	ctx context.Context, rules []*faultRule, r *handlers.Request, body kmsg.Request,
) []*faultRule {
	return slices.DeleteFunc(rules, func(rule *faultRule) bool {
		if rule.watcher == nil {
			return false
		}
		switch body.(type) {
		case *kmsg.FetchRequest, *kmsg.OffsetFetchRequest, *kmsg.OffsetCommitRequest, *kmsg.TxnOffsetCommitRequest,
			*kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest, *kmsg.ConsumerGroupHeartbeatRequest:
			j.faults.watch(ctx, rule, watchedRequest{r, body, j.entries})
		}
		return true
	})
}

func isFollowerFetch(body kmsg.Request) bool {
	fetch, ok := body.(*kmsg.FetchRequest)
	return ok && max(fetch.ReplicaID, fetch.ReplicaState.ID) >= 0
}

// watch calls the watcher of a rule, and copies its progress to the rule.
func (f *Faults) watch(ctx context.Context, rule *faultRule, r watchedRequest) {
	rule.watcher.Lock()
	defer rule.watcher.Unlock()
	rule.watcher.watch(ctx, r)
	hasFired, missing := rule.watcher.progress()

	f.mu.Lock()
	defer f.mu.Unlock()
	if !rule.isWatching {
		return
	}
	if hasFired {
		rule.Fired = 1
	}
	rule.nearMiss = missing
	rule.isWatching = missing != ""
	f.updateCanFire()
}

// awaitsRefetch reports whether an event waits for a group to fetch records again. A fetch session would hide that
// fetch if the consumer has sent none since it first fetched them, because it omits an unchanged offset.
func (f *Faults) awaitsRefetch() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.rules, func(r *faultRule) bool {
		hasFailedCommit := r.event == eventFailCommit && r.Fired > 0
		return r.isWatching && (hasFailedCommit || r.event == eventReplay)
	})
}

// failEvent ends the watch of an event that can no longer have its effect, so that it fails only one wait. It
// returns a conflictError with the hint, or nil if the event has had its effect meanwhile.
func (f *Faults) failEvent(id int, hint string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, rule := range f.rules {
		if rule.ID == id && rule.isWatching {
			rule.isWatching = false
			rule.nearMiss += hint
			f.updateCanFire()
			return conflictError(rule.describeMissingEffect())
		}
	}
	return nil
}

func (r *faultRule) describeMissingEffect() string {
	return fmt.Sprintf("The event %s of group %s (fault rule %d) has had no effect: %s",
		r.event, humanize.Name(r.Group), r.ID, r.nearMiss)
}

// checkEvents returns an error unless the given events of a group have had their effects. It is a conflictError
// if an effect can no longer follow, and otherwise an unavailableError.
func (k *Kit) checkEvents(ctx context.Context, group string, events ...string) (pending error) {
	for _, rule := range k.Faults.copyRules() {
		if !rule.isWatching || rule.Group != group || !slices.Contains(events, rule.event) {
			continue
		}
		if err := k.failMissedEvent(ctx, &rule); err != nil {
			return err
		}
		pending = unavailableError(fmt.Sprintf("the event %s has had no effect yet: %s", rule.event, rule.nearMiss))
	}
	return pending
}

// failMissedEvent returns a conflictError if an event of a group can no longer have its effect, and otherwise nil.
func (k *Kit) failMissedEvent(ctx context.Context, rule *faultRule) error {
	// The group is read first, so that the watcher has seen each request that has led to that state.
	g, err := k.describeMembership(ctx, rule.Group)
	if err != nil {
		return nil // The caller keeps waiting.
	}
	rule.watcher.Lock()
	defer rule.watcher.Unlock()
	hint, isMissed := rule.watcher.isMissed(cmp.Or(g, new(groupcoord.Membership)))
	if !isMissed {
		return nil
	}
	return k.Faults.failEvent(rule.ID, hint)
}

// awaitReactions gives the clients a moment to react to the events that have started. A test may end as soon as
// a callback has run, which is before the request that proves it.
func (k *Kit) awaitReactions(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, groupListTimeout)
	defer cancel()
	_ = await(ctx, "the clients", func() error { // After a timeout, the rule has a warning.
		hasStarted := func(r faultRule) bool { return r.isWatching && (r.event != eventFailCommit || r.Fired > 0) }
		if slices.ContainsFunc(k.Faults.copyRules(), hasStarted) {
			return unavailableError("an event has had no effect yet")
		}
		return nil
	})
}

// revocationWatcher waits until a member has revoked its partitions. The cases are:
//   - A member of a consumer group (KIP-848) reports no partitions in a heartbeat.
//   - A classic member joins again without partitions, as an eager one always does.
//   - A cooperative member (KIP-429) joins again with its partitions. The watcher then empties its assignment in
//     the leader's SyncGroup request, as an assignor does that moves them to a new member. The member revokes
//     them and joins again, which is the previous case, and the next generation returns them.
type revocationWatcher struct {
	group, protocol    string
	owners             map[string]bool // The members that had partitions at the event. It does not change.
	cooperativeMembers map[string]bool // The owners that have joined again with their partitions.
	hasRevoked         bool
	isUnsupported      bool // An assignment has user data of an unknown format.
}

func newRevocationWatcher(g *groupcoord.Membership) *revocationWatcher {
	w := &revocationWatcher{
		group: g.Group, protocol: g.Protocol, owners: map[string]bool{}, cooperativeMembers: map[string]bool{},
	}
	for _, m := range g.Members {
		if len(m.Assigned) > 0 {
			w.owners[m.ID] = true
		}
	}
	return w
}

func (w *revocationWatcher) watch(_ context.Context, r watchedRequest) {
	switch req := r.body.(type) {
	case *kmsg.ConsumerGroupHeartbeatRequest:
		hasPartitions := func(t kmsg.ConsumerGroupHeartbeatRequestTopic) bool { return len(t.Partitions) > 0 }
		// A null list means that the partitions are unchanged. A member that leaves or was fenced has lost them.
		ownsNone := req.Topics != nil && !slices.ContainsFunc(req.Topics, hasPartitions)
		if req.Group == w.group && w.owners[req.MemberID] && req.MemberEpoch > 0 && ownsNone {
			w.hasRevoked = true
		}
	case *kmsg.JoinGroupRequest:
		switch {
		case req.Group != w.group || !w.owners[req.MemberID]:
		case w.keepsPartitions(req):
			w.cooperativeMembers[strings.Clone(req.MemberID)] = true
		default:
			w.hasRevoked = true
		}
	case *kmsg.SyncGroupRequest:
		for i := range req.GroupAssignment {
			a := &req.GroupAssignment[i]
			if req.Group == w.group && w.cooperativeMembers[a.MemberID] && !w.hasRevoked {
				a.MemberAssignment = w.withoutPartitions(a.MemberAssignment)
			}
		}
	}
}

// keepsPartitions reports whether a member joins with partitions. Some eager clients list their former ones.
func (w *revocationWatcher) keepsPartitions(req *kmsg.JoinGroupRequest) bool {
	return slices.ContainsFunc(req.Protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
		isSelected := w.protocol == "" || p.Name == w.protocol
		if !isSelected || slices.Contains([]string{"range", "roundrobin", "sticky"}, p.Name) {
			return false
		}
		var subscription kmsg.ConsumerMemberMetadata
		hasPartitions := func(t kmsg.ConsumerMemberMetadataOwnedPartition) bool { return len(t.Partitions) > 0 }
		return subscription.ReadFrom(p.Metadata) == nil &&
			slices.ContainsFunc(subscription.OwnedPartitions, hasPartitions)
	})
}

// withoutPartitions returns a ConsumerProtocolAssignment without its partitions. It returns encoded itself if its
// user data is unknown, because that may have to agree with the partitions.
func (w *revocationWatcher) withoutPartitions(encoded []byte) []byte {
	var assignment kmsg.ConsumerMemberAssignment
	isKnown := assignment.ReadFrom(encoded) == nil
	// librdkafka's user data only repeats that of the subscription.
	if isKnown && len(assignment.UserData) > 0 && w.protocol != groupcoord.CooperativeProtocol {
		assignment.UserData = withoutStreamsTasks(assignment.UserData)
		isKnown = w.protocol == groupcoord.StreamsProtocol && assignment.UserData != nil
	}
	if !isKnown {
		w.isUnsupported = true
		return encoded
	}
	assignment.Topics = nil
	return assignment.AppendTo(nil)
}

// withoutStreamsTasks returns an AssignmentInfo of Kafka Streams with the same versions as info, and without tasks
// and hosts. It returns nil unless the version is from 7 to 11, which Kafka 2.6 to 4.4 use.
func withoutStreamsTasks(info []byte) []byte {
	const versionBytes = 8 // The used version, and the commonly supported one.
	if len(info) < versionBytes || binary.BigEndian.Uint32(info) < 7 || binary.BigEndian.Uint32(info) > 11 {
		return nil
	}
	// The active tasks, standby tasks, topic names and both maps of hosts have no entries, and the error code is 0.
	empty := append(slices.Clone(info[:versionBytes]), make([]byte, 6*4)...)
	return binary.BigEndian.AppendUint64(empty, math.MaxInt64) // No further rebalance is scheduled.
}

func (w *revocationWatcher) progress() (hasFired bool, missing string) {
	switch {
	case w.hasRevoked:
		return true, ""
	case w.isUnsupported:
		return false, fmt.Sprintf("the members keep their partitions, because the kit cannot change "+
			"an assignment of %s; start a second instance, or use evict", humanize.Name(w.protocol))
	}
	return false, "no member has revoked its partitions and joined again"
}

func (w *revocationWatcher) isMissed(g *groupcoord.Membership) (hint string, isMissed bool) {
	if w.isUnsupported {
		return "", true
	}
	hasOwner := slices.ContainsFunc(g.Members, func(m groupcoord.Member) bool { return w.owners[m.ID] })
	return ", and they have all left the group", !hasOwner
}

// refetchWatcher waits until a group has fetched records again. Fetch names no group, so it counts the fetches of
// the clients that have asked for the group's offsets since the event.
type refetchWatcher struct {
	group string
	// positions holds the offset that the group had reached in each partition that it has yet to fetch again.
	positions map[groupcoord.Partition]int64
	clientIDs []string
}

// maxWatchedClients limits refetchWatcher.clientIDs.
const maxWatchedClients = 1000

func (w *refetchWatcher) watch(_ context.Context, r watchedRequest) {
	isReader := slices.Contains(w.clientIDs, r.ClientID)
	switch req := r.body.(type) {
	case *kmsg.OffsetFetchRequest:
		isGroup := func(g kmsg.OffsetFetchRequestGroup) bool { return g.Group == w.group }
		namesGroup := req.Group == w.group || slices.ContainsFunc(req.Groups, isGroup)
		if namesGroup && !isReader && len(w.clientIDs) < maxWatchedClients {
			w.clientIDs = append(w.clientIDs, strings.Clone(r.ClientID))
		}
	case *kmsg.FetchRequest:
		for _, t := range req.Topics {
			for _, fetched := range t.Partitions {
				p := groupcoord.Partition{Topic: r.topic(t.Topic, t.TopicID), Index: fetched.Partition}
				if isReader && fetched.FetchOffset < w.positions[p] {
					delete(w.positions, p)
				}
			}
		}
	}
}

func (w *refetchWatcher) progress() (hasFired bool, missing string) {
	var names []string
	for p := range w.positions {
		names = append(names, fmt.Sprintf("%s-%d", p.Topic, p.Index))
	}
	if len(names) == 0 {
		return true, ""
	}
	return false, fmt.Sprintf("the group has not fetched the records of %s again", slices.Min(names))
}

func (w *refetchWatcher) isMissed(g *groupcoord.Membership) (hint string, isMissed bool) {
	for p, position := range w.positions {
		isMissed = isMissed || g.Committed[p] >= position
	}
	return ", but has committed past them; its consumer may keep a position of its own, or have started at the " +
		"latest offset because it had no committed one", isMissed
}

// commitWatcher fails one commit of a group, and then waits until the group has fetched its records again.
type commitWatcher struct {
	kit   *Kit
	group string
	// hasAnonymousCommit is true if a client has committed records without naming a member.
	hasAnonymousCommit bool
	hasFailed          bool
	refetch            refetchWatcher // It is empty until hasFailed.
}

func (w *commitWatcher) watch(ctx context.Context, r watchedRequest) {
	if w.hasFailed {
		w.refetch.watch(ctx, r)
		return
	}
	group, member, offsets := r.commit()
	if group != w.group {
		return
	}
	if r.Actions != nil {
		r.Actions.TryCompleteAll() // See injection.completeUnblocked.
	}
	g, err := w.kit.describeMembership(ctx, w.group)
	if err != nil { // The commit fails anyway, so the rule waits for the next.
		return
	}
	g = cmp.Or(g, new(groupcoord.Membership))
	// Many clients repeat an unchanged offset. The failure of such a commit would deliver nothing again.
	maps.DeleteFunc(offsets, func(p groupcoord.Partition, offset int64) bool {
		return !w.kit.hasRecord(ctx, p, g.Committed[p], offset)
	})
	if len(offsets) == 0 {
		return
	}
	if member == "" {
		w.hasAnonymousCommit = true
		return
	}

	member = strings.Clone(member)
	n, result, err := callCoordinator[groupcoord.Disturbance](ctx, w.kit, w.group,
		func(s *groupcoord.Service) *groupcoord.Call { return s.FenceCommit(w.group, member) })
	if err != nil || result.Err != nil {
		return
	}
	n.Logger.Info("test kit evicted a member to fail its commit", "group", w.group, "member", member)
	w.hasFailed = true
	w.refetch = refetchWatcher{group: w.group, positions: offsets}
	// An application that seeks back after the failure fetches before it asks for the offsets.
	for _, m := range g.Members {
		w.refetch.clientIDs = append(w.refetch.clientIDs, m.ClientID)
	}
}

// commit returns the group, the member ID and the offsets of a commit. group is empty for another request.
func (r watchedRequest) commit() (group, member string, offsets map[groupcoord.Partition]int64) {
	offsets = map[groupcoord.Partition]int64{}
	add := func(topic string, id [16]byte, partition int32, offset int64) {
		offsets[groupcoord.Partition{Topic: strings.Clone(r.topic(topic, id)), Index: partition}] = offset
	}
	switch req := r.body.(type) {
	case *kmsg.OffsetCommitRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				add(t.Topic, t.TopicID, p.Partition, p.Offset)
			}
		}
		return req.Group, req.MemberID, offsets
	case *kmsg.TxnOffsetCommitRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				add(t.Topic, t.TopicID, p.Partition, p.Offset)
			}
		}
		return req.Group, req.MemberID, offsets
	}
	return "", "", nil
}

// hasRecord reports whether a partition is known to have a committed record from start up to end, which is exclusive.
func (k *Kit) hasRecord(ctx context.Context, p groupcoord.Partition, start, end int64) bool {
	topic, err := k.latestTopic(p.Topic)
	if err != nil || p.Index < 0 || int(p.Index) >= len(topic.Partitions) {
		return false
	}
	leader, err := k.leaderReplica(topic, p.Index)
	if err != nil {
		return false
	}
	logStart, _, lastStable, _ := leader.Offsets()
	first, err := committedRange{leader: leader, start: logStart, end: min(end, lastStable)}.firstRecord(ctx, start)
	return err == nil && first != nil
}

func (w *commitWatcher) progress() (hasFired bool, missing string) {
	switch {
	case w.hasFailed:
		if _, missing = w.refetch.progress(); missing != "" {
			missing = "after the failed commit, " + missing
		}
		return true, missing
	case w.hasAnonymousCommit:
		return false, "the group's commits name no member, so no eviction can fail them; " +
			"a consumer that calls assign() commits like that, and so does a transaction without " +
			"the consumer's group metadata"
	}
	return false, "the group has committed no record since the event" + seedOrderHint
}

// seedOrderHint is for the author of a test. A group test omits it.
const seedOrderHint = "; call failCommit before seed"

func (w *commitWatcher) isMissed(g *groupcoord.Membership) (hint string, isMissed bool) {
	if w.hasFailed {
		return w.refetch.isMissed(g)
	}
	return "", w.hasAnonymousCommit
}
