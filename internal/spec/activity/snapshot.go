package activity

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Snapshot is the recent activity on one or several brokers, with the state of the topics.
type Snapshot struct {
	// Since is the time from which all of the brokers have recorded events.
	Since time.Time `json:"since"`
	// Now is the brokers' time at the snapshot.
	Now    time.Time `json:"now"`
	Events []Event   `json:"events"` // In the order of Event.Time.
	// Topics holds the existing topics by name. It is nil if they are unknown.
	Topics map[string]Topic `json:"topics"`

	// Truncations lists the clients whose older events were evicted.
	Truncations []Truncation `json:"truncations,omitempty"`
	// DroppedAt is the last activity of a client whose whole history was evicted, or zero.
	DroppedAt time.Time `json:"droppedAt,omitzero"`
	// IsFiltered is true if the snapshot omits something that the reader may not describe.
	IsFiltered bool `json:"isFiltered,omitempty"`
	// OmitsUncheckedNames is true if the snapshot omits an event for which no ACL can be evaluated,
	// because it names a resource that is too long or unprintable.
	OmitsUncheckedNames bool `json:"omitsUncheckedNames,omitempty"`
	// Missing has a sentence for each broker whose events the snapshot lacks.
	Missing []string `json:"missing,omitempty"`
}

// Truncation says that a client's events up to a time may have been evicted.
type Truncation struct {
	Client Client    `json:"client"`
	Until  time.Time `json:"until"`
}

// Topic is the state of a topic.
type Topic struct {
	Partitions int32 `json:"partitions"`
	// Logs holds offsets by partition. It omits the topics that no event names, and the partitions
	// whose leader is not among the snapshot's brokers.
	Logs map[int32]Log `json:"logs,omitempty"`
}

// Log holds the offsets of a partition.
type Log struct {
	Start         int64 `json:"start"`
	LastStable    int64 `json:"lastStable"`
	HighWatermark int64 `json:"highWatermark"`
	// IsCompacted is true if cleanup.policy includes compact, so that an offset may have lost its record.
	IsCompacted bool `json:"isCompacted,omitempty"`
}

// Visibility reports whether a reader may describe a resource.
type Visibility struct {
	Topic, Group, TransactionalID func(name string) bool
}

// Filter removes everything from s that names a resource which the reader may not describe.
//
// Event.Reason is free text that can name other resources than its event does. It is therefore
// removed from all events if the reader is denied any resource in the snapshot. An event
// with an altered name is no such denial: any client can cause one, and it applies to all readers.
func (s *Snapshot) Filter(v Visibility) {
	isHidden := func(mayDescribe func(string) bool, name string) bool {
		isDenied := name != "" && !mayDescribe(name)
		s.IsFiltered = s.IsFiltered || isDenied
		return isDenied
	}
	isHiddenTopic := func(t TopicPartitions) bool { return isHidden(v.Topic, t.Topic) }

	maps.DeleteFunc(s.Topics, func(name string, _ Topic) bool { return isHidden(v.Topic, name) })
	s.Events = slices.DeleteFunc(s.Events, func(e Event) bool {
		s.OmitsUncheckedNames = s.OmitsUncheckedNames || e.hasAlteredName
		return e.hasAlteredName ||
			isHidden(v.Topic, e.Topic) ||
			isHidden(v.Group, e.Group) ||
			isHidden(v.TransactionalID, e.TransactionalID)
	})
	for i := range s.Events {
		e := &s.Events[i]
		if slices.ContainsFunc(e.Topics, isHiddenTopic) {
			e.Topics = slices.DeleteFunc(slices.Clone(e.Topics), isHiddenTopic) // The Store owns the original.
			e.IsPartial = true
		}
	}
	if !s.IsFiltered {
		return
	}

	visible := map[ClientKey]bool{}
	for i := range s.Events {
		s.Events[i].Reason = ""
		visible[s.Events[i].Client.Key()] = true
	}
	s.Truncations = slices.DeleteFunc(s.Truncations, func(t Truncation) bool { return !visible[t.Client.Key()] })
}

// Merge returns the union of the brokers' snapshots. Events of different brokers are ordered by
// those brokers' clocks.
func Merge(snapshots ...*Snapshot) *Snapshot {
	merged := &Snapshot{Events: []Event{}}
	for _, s := range snapshots {
		merged.Since = latest(merged.Since, s.Since)
		merged.Now = latest(merged.Now, s.Now)
		merged.DroppedAt = latest(merged.DroppedAt, s.DroppedAt)
		merged.Events = append(merged.Events, s.Events...)
		merged.Truncations = append(merged.Truncations, s.Truncations...)
		merged.Missing = append(merged.Missing, s.Missing...)
		merged.IsFiltered = merged.IsFiltered || s.IsFiltered
		merged.OmitsUncheckedNames = merged.OmitsUncheckedNames || s.OmitsUncheckedNames
		if s.Topics != nil && merged.Topics == nil {
			merged.Topics = map[string]Topic{}
		}
		for name, t := range s.Topics {
			logs := merged.Topics[name].Logs
			if logs == nil {
				logs = map[int32]Log{}
			}
			maps.Copy(logs, t.Logs)
			merged.Topics[name] = Topic{max(t.Partitions, merged.Topics[name].Partitions), logs}
		}
	}
	sortEvents(merged.Events)

	// A broker that only coordinates a client's group may not have learned its software.
	withSoftware := map[ClientKey]Client{}
	for i := range merged.Events {
		if c := merged.Events[i].Client; c.Software != "" {
			withSoftware[c.Key()] = c
		}
	}
	for i := range merged.Events {
		if c, ok := withSoftware[merged.Events[i].Client.Key()]; ok {
			merged.Events[i].Client = c
		}
	}
	return merged
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func sortEvents(events []Event) {
	slices.SortFunc(events, func(a, b Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	})
}
