package lifecycle

import "time"

// A lease says when a broker may trust its metadata on which partitions it leads. It is pure: time comes in as an argument.
//
// The controller fences a broker one session after its last heartbeat, at the earliest. So an answered heartbeat is good for one session from
// when it was sent. But the answer does not tell of a fence that came before it: that is in the metadata, which come another way.
type lease struct {
	session     time.Duration
	from, until time.Time // it holds between them
	// owed is the oldest answer whose metadata the broker did not have yet; nil: none.
	owed *renewal
}

// A renewal is an answered request.
type renewal struct {
	asked  time.Time
	offset int64 // the last of the controller's metadata; -1: not told, as by Apache Kafka's
}

// answered takes the controller's answer. has is the last offset of the broker's metadata, here and below.
func (l *lease) answered(r renewal, has int64) {
	l.renew(has)
	if l.owed == nil || r.offset <= l.owed.offset {
		l.owed = &r
	}
}

// holds says that the broker has not been fenced without its knowledge.
func (l *lease) holds(now time.Time, has int64) bool {
	l.renew(has)
	return !now.Before(l.from) && now.Before(l.until)
}

// renew counts the answer that is owed, if its metadata are there.
func (l *lease) renew(has int64) {
	if l.owed == nil || l.owed.offset > has {
		return
	}
	// When the lease had run out, the broker doubts for one more session. The answer may be from a controller that was cut off with it, and does not
	// know that it is deposed; or from one that does not tell its offset.
	if !l.until.IsZero() && l.owed.asked.After(l.until) {
		l.from = l.owed.asked.Add(l.session)
	}
	l.until, l.owed = l.owed.asked.Add(l.session), nil
}
