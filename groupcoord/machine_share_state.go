package groupcoord

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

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
	m.out.Actions = append(m.out.Actions, g.operation)
}

// CompleteShareState continues an operation with the share coordinator's responses and replies with
// nil. It ignores an action that was already completed or that another Machine emitted.
func (m *Machine) CompleteShareState(
	now time.Time, from coordinator.Token, a *ShareStateAction, responses []sharecoord.Response,
) coordinator.Result {
	return m.runEvent(now, func() {
		if g := m.findShareGroup(a.Group); g != nil && g.operation == a {
			g.operation = nil
			g.checkedVersion = unchecked
			a.complete(responses)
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
// in flight, or during the backoff after a failure.
//
// The partitions of a topic that is new to the group start at share.auto.offset.reset. Partitions
// added later start at offset 0, or "latest" would skip their first records (KAFKA-20742). A topic
// counts as new until all its partitions are initialized, so that a retry makes the same choice.
func (m *Machine) initializeSubscribedPartitions(g *shareGroup, c Client) (done bool) {
	if g.operation != nil || m.now.Before(g.retryAt) {
		return false
	}

	missing := g.uninitializedPartitions(m.topics)
	if len(missing) == 0 {
		g.waitingSince = time.Time{}
		return true
	}
	if g.waitingSince.IsZero() {
		g.waitingSince = m.now
	}
	if apiErr := m.markInitializing(g, c, missing); apiErr != nil {
		m.failInitialization(g, apiErr)
		return false
	}

	var requests []sharecoord.Request
	for _, topic := range sortedTopics(missing) {
		start := int64(sharecoord.Unset)
		if len(g.partitions[topic].initialized) > 0 {
			start = 0
		}
		for _, partition := range missing[topic] {
			requests = append(requests, g.initializeRequest(topic, partition, start))
		}
	}

	m.startShareOperation(g, requests, func(responses []sharecoord.Response) {
		// Only the topics without any error become initialized. One of the errors is logged.
		var failure *apiError
		for topic, apiErr := range topicErrors(requests, responses) {
			delete(missing, topic)
			failure = apiErr
		}
		if apiErr := m.markInitialized(g, missing); apiErr != nil {
			failure = apiErr
		}
		if failure != nil {
			m.failInitialization(g, failure)
		}
	})
	return false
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
