package handlers

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/activity"
	"minikafka/internal/spec/privatetag"
)

// maxSnapshotEntries limits the topics, and the logs, in a snapshot of the activity.
const maxSnapshotEntries = 20_000

// maxHistoryQueryBytes limits an encoded history.Query. It allows for the longest group ID.
const maxHistoryQueryBytes = 64 << 10

// activityClient returns the sender of the request. A deferred response may call it too: only
// ApiVersions changes the software, and it waits for all earlier responses of its connection.
func (r *Request) activityClient() activity.Client {
	client := activity.Client{ID: r.ClientID, Host: r.ClientHost}
	if r.Software != nil {
		client.Software = r.Software.Name
		client.Version = r.Software.Version
	}
	return client
}

// ActivitySnapshot returns the recent activity on this broker with the state of the topics, or nil
// if recording is disabled. It applies no ACLs.
func (h *Handlers) ActivitySnapshot() *activity.Snapshot {
	s := h.Activity.Snapshot()
	image := h.Image()
	if s == nil || image.TopicCount() > maxSnapshotEntries {
		return s
	}

	s.Topics = make(map[string]activity.Topic, image.TopicCount())
	for t := range image.Topics() {
		s.Topics[t.Name] = activity.Topic{Partitions: int32(len(t.Partitions))}
	}

	// Only the topics that the events name get their log offsets, and only for all partitions or
	// none.
	remaining := maxSnapshotEntries
	addLogs := func(name string) {
		t, exists := s.Topics[name]
		if !exists || t.Logs != nil || int(t.Partitions) > remaining {
			return
		}
		remaining -= int(t.Partitions)
		t.Logs = h.ledLogs(name, t.Partitions)
		s.Topics[name] = t
	}
	for i := range s.Events {
		addLogs(s.Events[i].Topic)
		for _, t := range s.Events[i].Topics {
			addLogs(t.Topic)
		}
	}
	return s
}

// estimateActivityBytes returns the memory that a request needs for a snapshot of the activity, or 0
// if it asks for none.
func (h *Handlers) estimateActivityBytes(req *kmsg.DescribeClusterRequest) int {
	value, _ := privatetag.Find(&req.UnknownTags, uint32(privatetag.History))
	if h.Activity == nil || len(value) > maxHistoryQueryBytes {
		return 0
	}
	query, ok, _ := privatetag.History.Request().Get(&req.UnknownTags)
	if !ok || !query.Activity {
		return 0
	}
	const copies = 3 // The snapshot, its JSON and the response frame.
	entries := min(countTopicsAndPartitions(h.Image()), 2*maxSnapshotEntries)
	return copies*h.Activity.SnapshotBytes() + responseEntryBytes*entries
}

// ledLogs returns the offsets of the partitions of a topic that this broker leads.
func (h *Handlers) ledLogs(topic string, partitions int32) map[int32]activity.Log {
	logs := map[int32]activity.Log{}
	for id := range partitions {
		p := h.Partitions.Partition(topic, id)
		if p == nil {
			continue
		}
		_, _, isLeader := p.Leader()
		start, highWatermark, lastStable, _ := p.Offsets()
		if isLeader && highWatermark >= 0 {
			logs[id] = activity.Log{
				Start: start, LastStable: lastStable, HighWatermark: highWatermark,
				IsCompacted: p.Log().Config().CleanupCompact,
			}
		}
	}
	return logs
}

// visibleActivity is like ActivitySnapshot, but omits what the client may not describe.
func (h *Handlers) visibleActivity(r *Request) *activity.Snapshot {
	s := h.ActivitySnapshot()
	if s == nil || r.auth == nil {
		return s
	}
	mayDescribe := func(resourceType kmsg.ACLResourceType) func(string) bool {
		return func(name string) bool { return r.authorizeUnaudited(opDescribe, resourceType, name) }
	}
	s.Filter(activity.Visibility{
		Topic:           mayDescribe(resourceTopic),
		Group:           mayDescribe(resourceGroup),
		TransactionalID: mayDescribe(resourceTransactionalID),
	})
	return s
}
