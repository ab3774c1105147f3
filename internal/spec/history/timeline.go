package history

import (
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// MaxEvents is the number of events that a Timeline retains.
	MaxEvents = 200
	// maxSubjects and maxDetailBytes bound the size of an Event.
	maxSubjects    = 5
	maxDetailBytes = 300
	// coalesceWindow is the time within which events with the same message share an entry.
	coalesceWindow = 10 * time.Second
)

// Event is a change of the cluster metadata, or several similar changes.
type Event struct {
	Time    time.Time `json:"time"`  // Time of the first change.
	Level   string    `json:"level"` // "info" or "warning".
	Message string    `json:"message"`
	// Subjects names up to five of the changed brokers, topics or partitions.
	Subjects []string `json:"subjects"`
	Count    int      `json:"count"`  // Number of changes.
	Detail   string   `json:"detail"` // Empty if there is none or the changes differ in it.
}

// Timeline retains recent events. It is safe for concurrent use.
type Timeline struct {
	mu     sync.Mutex
	since  time.Time
	events []Event // Newest first.
}

// NewTimeline returns an empty Timeline that records events from the given time on.
func NewTimeline(since time.Time) *Timeline { return &Timeline{since: since} }

// Add records e. It combines e with a recent event that has the same message, unless a subject
// changed in another way in between. A full Timeline evicts an info event of its older half before a
// warning, so that routine changes do not displace failures.
func (t *Timeline) Add(e Event) {
	if len(e.Detail) > maxDetailBytes {
		e.Detail = strings.ToValidUTF8(e.Detail[:maxDetailBytes], "") + "..."
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.findSimilar(&e); old != nil {
		old.Count += e.Count
		old.Subjects = appendSubjects(old.Subjects, e.Subjects)
		if old.Detail != e.Detail {
			old.Detail = ""
		}
		return
	}
	if len(t.events) == MaxEvents {
		evicted := MaxEvents - 1
		for i := evicted; i >= MaxEvents/2; i-- {
			if t.events[i].Level == "info" {
				evicted = i
				break
			}
		}
		t.events = slices.Delete(t.events, evicted, evicted+1)
	}
	e.Subjects = appendSubjects(nil, e.Subjects)
	t.events = slices.Insert(t.events, 0, e)
}

func (t *Timeline) findSimilar(e *Event) *Event {
	for i := range t.events {
		old := &t.events[i]
		switch {
		case e.Time.Sub(old.Time) >= coalesceWindow:
			return nil
		case old.Message == e.Message && old.Level == e.Level:
			return old
		case old.Time.Before(e.Time) &&
			slices.ContainsFunc(old.Subjects, func(s string) bool { return slices.Contains(e.Subjects, s) }):
			return nil // Combining would reorder the changes of this subject.
		}
	}
	return nil
}

// appendSubjects returns a new slice, because callers of Events may still read the old one.
func appendSubjects(subjects, more []string) []string {
	subjects = append([]string{}, subjects...)
	for _, s := range more {
		if len(subjects) < maxSubjects && !slices.Contains(subjects, s) {
			subjects = append(subjects, s)
		}
	}
	return subjects
}

// Events returns the time from which events were recorded, and the events, newest first.
func (t *Timeline) Events() (since time.Time, events []Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.since, slices.Clone(t.events)
}
