package groupcoord

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/sharecoord"
	"minikafka/protocol"
)

// ShareStateAction asks the Service to send requests to the share coordinator and to pass the
// responses to Machine.CompleteShareState. It runs once the records that announce it are committed.
// An action that is lost in a failover is not resumed: the next heartbeat or the admin client's
// retry starts a new one.
type ShareStateAction struct {
	Group    string
	Requests []sharecoord.Request
	// complete continues the operation on the state machine.
	complete func(responses []sharecoord.Response)
	waiters  []coordinator.Token // Calls of AwaitShareInitialization.
}

// startShareOperation emits the group's only operation in flight.
func (m *Machine) startShareOperation(
	g *shareGroup, requests []sharecoord.Request, complete func([]sharecoord.Response),
) {
	g.operation = &ShareStateAction{Group: g.id, Requests: requests, complete: complete}
	g.verification = nil
	m.out.Actions = append(m.out.Actions, g.operation)
}

// CompleteShareState continues an operation with the share coordinator's responses and replies with
// nil. It ignores an action that was already completed or discarded, or that another Machine emitted.
func (m *Machine) CompleteShareState(
	now time.Time, from coordinator.Token, a *ShareStateAction, responses []sharecoord.Response,
) coordinator.Result {
	return m.runEvent(now, func() {
		switch g := m.findShareGroup(a.Group); {
		case g == nil:
		case g.verification == a:
			g.verification = nil
			a.complete(responses)
		case g.operation == a:
			g.operation = nil
			g.checkedVersion = unchecked
			a.complete(responses)
			if g.operation != nil { // The operation has another step.
				g.operation.waiters = a.waiters
				break
			}
			for _, waiter := range a.waiters {
				m.reply(waiter, nil)
			}
		}
		m.reply(from, nil)
	})
}

// maxShareJoinWait limits the time for which a join waits for the group's first partitions.
const maxShareJoinWait = time.Second

// AwaitShareInitialization replies with nil when the group's initialization in flight completes. It
// replies immediately if there is none, or if the group has already waited for maxShareJoinWait.
func (m *Machine) AwaitShareInitialization(now time.Time, from coordinator.Token, id string) coordinator.Result {
	return m.runEvent(now, func() {
		g := m.findShareGroup(id)
		hasOperation := g != nil && g.operation != nil
		if hasOperation && now.Sub(g.waitingSince) < maxShareJoinWait {
			g.operation.waiters = append(g.operation.waiters, from)
		} else {
			m.reply(from, nil)
		}
	})
}

func groupBudgetError() *apiError {
	return protocol.NewAPIError(
		kerr.CoordinatorLoadInProgress, "The broker's memory budget for groups has been reached.",
	)
}

// Bounds of the backoff after a failed initialization, which grows with the time waited.
const (
	minInitializeBackoff = 200 * time.Millisecond
	maxInitializeBackoff = 30 * time.Second
)

// initializeSubscribedPartitions starts initializing the subscribed partitions that have no state.
// It returns true if there are none. It returns false without checking while another operation is
// in flight, or during the backoff after a failure. It first reads what the share coordinator has for
// them, because an initialization would overwrite that.
func (m *Machine) initializeSubscribedPartitions(g *shareGroup, c Client) (done bool) {
	if g.operation != nil || m.now.Before(g.retryAt) {
		return false
	}

	missing := g.uninitializedPartitions(m.topics)
	if len(missing) == 0 {
		g.waitingSince = time.Time{}
		return true
	}
	before := g.partitions
	if !m.beginInitialization(g, c, missing) {
		return false
	}

	reads := g.summaryRequests(missing)
	m.startShareOperation(g, reads, func(found []sharecoord.Response) {
		errs := topicErrors(reads, found)
		for _, topic := range sortedTopics(errs) {
			delete(missing, topic)
			m.failInitialization(g, errs[topic])
		}
		m.raiseShareGroupEpoch(g, found)
		var requests []sharecoord.Request
		for i, read := range reads {
			key := read.Key
			if errs[key.TopicID] == nil {
				start := m.chooseShareStartOffset(g, key, before[key.TopicID], found[i].State)
				requests = append(requests, g.initializeRequest(key.TopicID, key.Partition, start))
			}
		}
		if len(requests) > 0 {
			m.startInitialization(g, missing, requests)
		}
	})
	return false
}

// chooseShareStartOffset returns the start offset of a partition that the group's record, whose entry
// for the topic is t, does not list as initialized. found is the share coordinator's state. The cases:
//
//   - A partition that was added to an initialized topic starts at offset 0, or "latest" would skip
//     its first records (KAFKA-20742). A topic counts as new until all its partitions are initialized,
//     so that a retry makes the same choice.
//   - A new topic starts at share.auto.offset.reset, which the partition leader applies.
//   - If a new topic has a start offset that no deletion explains, either the group's record or the
//     deletion of the state was lost. It then starts early enough for both: not after that offset, and
//     not after the one that share.auto.offset.reset would choose.
func (m *Machine) chooseShareStartOffset(
	g *shareGroup, key sharecoord.Key, t shareTopic, found sharecoord.State,
) int64 {
	switch {
	case len(t.initialized) > 0:
		return 0
	case found.StartOffset < 0, t.deleting:
		return sharecoord.Unset
	}
	start := int64(0)
	if m.settings.ShareConfig(g.id).OffsetReset.Strategy == config.ResetLatest {
		start = found.StartOffset
	}
	m.warnShareStateMismatch(g, "share group has no record of its partition's state; records may be delivered again",
		key.TopicID, "partitions", []int32{key.Partition}, "startOffset", start)
	return start
}

// verifySharePartitions checks that the initialized partitions have state, once after the load of the
// group and once after each possible load of a share coordinator. The two coordinators write to different
// logs, so a power failure can lose the state and keep the group's record. Kafka then fails every fetch.
//
// Only a response without an error shows that state is missing: a share coordinator that is loading or
// offline returns an error, and a later heartbeat repeats the read. A deletion is not taken for a loss,
// because it first removes the partitions from the record, and discards a read in flight.
func (m *Machine) verifySharePartitions(g *shareGroup, c Client) {
	version := m.topics.ShareStateVersion()
	isBusy := g.operation != nil || g.verification != nil || m.now.Before(g.retryAt)
	if g.verifiedVersion == version || isBusy {
		return
	}
	reads := g.summaryRequests(g.partitions.initialized())
	if len(reads) == 0 {
		g.verifiedVersion = version
		return
	}
	complete := func(found []sharecoord.Response) {
		m.raiseShareGroupEpoch(g, found)
		lost := Assignment{}
		for i, read := range reads {
			_, exists := m.topics.ByID(read.Key.TopicID)
			if exists && found[i].Err == nil && found[i].State.IsUninitialized() {
				lost[read.Key.TopicID] = append(lost[read.Key.TopicID], read.Key.Partition)
			}
		}
		if len(lost) > 0 {
			m.reinitializeSharePartitions(g, c, lost)
		} else if len(topicErrors(reads, found)) == 0 {
			g.verifiedVersion = version
		}
	}
	g.verification = &ShareStateAction{Group: g.id, Requests: reads, complete: complete}
	m.out.Actions = append(m.out.Actions, g.verification)
}

// reinitializeSharePartitions restarts partitions whose state was lost at offset 0, because any later
// offset could skip records.
func (m *Machine) reinitializeSharePartitions(g *shareGroup, c Client, lost Assignment) {
	// This writes a record, so a coordinator that has been replaced sends no request.
	if !m.beginInitialization(g, c, lost) {
		return
	}
	var requests []sharecoord.Request
	for _, topic := range sortedTopics(lost) {
		m.warnShareStateMismatch(g, "share partition state was lost; delivering again from the log start offset",
			topic, "partitions", lost[topic])
		for _, partition := range lost[topic] {
			requests = append(requests, g.initializeRequest(topic, partition, 0))
		}
	}
	m.startInitialization(g, lost, requests)
}

func (m *Machine) warnShareStateMismatch(g *shareGroup, message string, topic UUID, args ...any) {
	t, _ := m.topics.ByID(topic)
	m.out.Events = append(m.out.Events, coordinator.LogEvent{
		Message: message,
		Args:    slices.Concat(g.logAttrs(), []any{"subscribedTopic", t.Name}, args),
		Warning: true,
	})
}

// raiseShareGroupEpoch moves the group's epoch past the state epochs in found if one of them is higher.
// The group has then lost records, and the share coordinator would fence its initializations.
func (m *Machine) raiseShareGroupEpoch(g *shareGroup, found []sharecoord.Response) {
	highest := g.epoch
	for i := range found {
		highest = max(highest, found[i].State.StateEpoch)
	}
	if highest > g.epoch {
		g.epoch = highest
		m.bumpShareGroupEpoch(g)
	}
}

// summaryRequests returns a ReadSummary request for each partition, in order.
func (g *shareGroup) summaryRequests(partitions Assignment) (requests []sharecoord.Request) {
	for _, topic := range sortedTopics(partitions) {
		for _, partition := range partitions[topic] {
			requests = append(requests, sharecoord.Request{
				Operation: sharecoord.ReadSummary,
				Key:       sharecoord.Key{Group: g.id, TopicID: topic, Partition: partition},
			})
		}
	}
	return requests
}

// beginInitialization marks partitions as initializing. If that fails, it starts the backoff and returns false.
func (m *Machine) beginInitialization(g *shareGroup, c Client, partitions Assignment) bool {
	if g.waitingSince.IsZero() {
		g.waitingSince = m.now
	}
	apiErr := m.markInitializing(g, c, partitions)
	if apiErr != nil {
		m.failInitialization(g, apiErr)
	}
	return apiErr == nil
}

// startInitialization sends the Initialize requests of partitions, of which it takes ownership.
func (m *Machine) startInitialization(g *shareGroup, partitions Assignment, requests []sharecoord.Request) {
	m.startShareOperation(g, requests, func(responses []sharecoord.Response) {
		// Only the topics without any error become initialized. One of the errors is logged.
		var failure *apiError
		for topic, apiErr := range topicErrors(requests, responses) {
			delete(partitions, topic)
			failure = apiErr
		}
		if apiErr := m.markInitialized(g, partitions); apiErr != nil {
			failure = apiErr
		}
		if failure != nil {
			m.failInitialization(g, failure)
		}
	})
}

// uninitializedPartitions returns the partitions of the subscribed topics that are not initialized.
func (g *shareGroup) uninitializedPartitions(topics Topics) Assignment {
	missing := Assignment{}
	for name := range g.subscribers {
		t, exists := topics.ByName(name)
		if !exists {
			continue
		}
		partitions := subtractPartitions(allPartitions(t), g.partitions[t.ID].initialized)
		if len(partitions) > 0 {
			missing[t.ID] = partitions
		}
	}
	return missing
}

func (g *shareGroup) initializeRequest(topic UUID, partition int32, startOffset int64) sharecoord.Request {
	return sharecoord.Request{
		Operation: sharecoord.Initialize,
		Key:       sharecoord.Key{Group: g.id, TopicID: topic, Partition: partition},
		State:     sharecoord.State{StateEpoch: g.epoch, StartOffset: startOffset},
	}
}

// topicErrors returns the first error of each topic that has one.
func topicErrors(requests []sharecoord.Request, responses []sharecoord.Response) map[UUID]*apiError {
	errs := map[UUID]*apiError{}
	for i := range responses {
		if topic := requests[i].Key.TopicID; responses[i].Err != nil && errs[topic] == nil {
			errs[topic] = responses[i].Err
		}
	}
	return errs
}

// markInitializing records partitions as initializing, if the memory budget and the record size
// allow it.
func (m *Machine) markInitializing(g *shareGroup, c Client, partitions Assignment) *apiError {
	// The budget also covers the requests and the share coordinator's copy of the group ID.
	const requestBytes = 300
	bytes := 0
	for _, list := range partitions {
		bytes += len(list) * (requestBytes + len(g.id))
	}
	if !m.reserveAs(coordinator.ActiveGrowth, c, g.id, bytes) {
		return groupBudgetError()
	}
	if !m.saveSharePartitions(g, g.partitions.withInitializing(partitions, m.topics)) {
		return recordTooLargeError("the share partitions", g.id)
	}
	return nil
}

func (m *Machine) markInitialized(g *shareGroup, partitions Assignment) *apiError {
	if len(partitions) == 0 {
		return nil
	}
	if !m.saveSharePartitions(g, g.partitions.withInitialized(partitions)) {
		return recordTooLargeError("the share partitions", g.id)
	}
	g.assignNow = true
	return nil
}

func (m *Machine) failInitialization(g *shareGroup, cause *apiError) {
	backoff := min(max(m.now.Sub(g.waitingSince), minInitializeBackoff), maxInitializeBackoff)
	g.retryAt = m.now.Add(backoff)
	m.out.Events = append(m.out.Events, coordinator.LogEvent{
		Message: "failed to initialize share partitions; members do not receive them until a retry succeeds",
		Args:    append(g.logAttrs(), "error", cause, "backoff", backoff),
		Warning: true,
	})
}

// removeDeletedShareTopics drops deleted topics from a share group's partitions and returns the
// scan cost. The share coordinator deletes their state by itself.
func (m *Machine) removeDeletedShareTopics(id string) (cost int) {
	g := m.findShareGroup(id)
	if g == nil {
		return 0
	}
	if deleted := g.partitions.deletedTopics(m.topics); len(deleted) > 0 {
		m.saveSharePartitions(g, g.partitions.without(deleted))
	}
	return len(g.partitions) * scanCostPerEntry
}

// deleteShareState deletes the state of the given existing topics and then calls done with the
// error of each topic that failed. Those topics stay marked as deleting, so that a retry finds
// them. If it returns an error, it does not call done.
func (m *Machine) deleteShareState(g *shareGroup, topics []UUID, done func(failed map[UUID]*apiError)) *apiError {
	var requests []sharecoord.Request
	for _, id := range topics {
		t, _ := m.topics.ByID(id)
		for partition := range t.Partitions {
			requests = append(requests, sharecoord.Request{
				Operation: sharecoord.Delete,
				Key:       sharecoord.Key{Group: g.id, TopicID: id, Partition: partition},
			})
		}
	}

	if len(requests) == 0 {
		done(nil)
		return nil
	}

	marked := g.partitions.with(topics, func(_ UUID, t *shareTopic) {
		*t = shareTopic{name: t.name, deleting: true}
	})
	if !m.saveSharePartitions(g, marked) {
		return recordTooLargeError("the share partitions", g.id)
	}

	m.startShareOperation(g, requests, func(responses []sharecoord.Response) {
		failed := topicErrors(requests, responses)
		var deleted []UUID
		for _, id := range topics {
			// A failure does not count if the topic itself has been deleted meanwhile.
			_, exists := m.topics.ByID(id)
			if failed[id] == nil || !exists {
				deleted = append(deleted, id)
				delete(failed, id)
			}
		}
		m.saveSharePartitions(g, g.partitions.without(deleted))
		done(failed)
	})
	return nil
}
