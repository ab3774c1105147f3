package lifecycle

import "time"

// A lease tracks the period during which a broker may trust its metadata about which partitions it
// leads. It is pure: the caller passes in the time.
//
// The controller fences a broker no earlier than one session timeout after its last heartbeat, so
// an acknowledged heartbeat is valid for one session timeout from when it was sent. The response
// does not reveal an earlier fencing, however: that appears only in the metadata log, which is
// fetched separately.
type lease struct {
	session     time.Duration
	from, until time.Time // The lease is valid in [from, until).
	// pending is the oldest acknowledged heartbeat that cannot extend the lease yet, because the
	// broker has not applied the metadata up to its offset. It is nil if there is none.
	pending *leaseRenewal
}

// A leaseRenewal is a heartbeat or registration that the controller acknowledged.
type leaseRenewal struct {
	sentAt time.Time
	// offset is the controller's last applied metadata offset, or -1 if the response omits it, as
	// Apache Kafka controllers do.
	offset int64
}

// addRenewal records an acknowledged request. appliedOffset is the last metadata offset that the
// broker has applied.
func (l *lease) addRenewal(r leaseRenewal, appliedOffset int64) {
	l.applyPendingRenewal(appliedOffset)
	if l.pending == nil || r.offset <= l.pending.offset {
		l.pending = &r
	}
}

// valid reports whether the broker can be sure that it has not been fenced without noticing.
func (l *lease) valid(now time.Time, appliedOffset int64) bool {
	l.applyPendingRenewal(appliedOffset)
	return !now.Before(l.from) && now.Before(l.until)
}

// renewedWithin reports whether the lease is valid and its last renewal was sent less than maxAge ago.
func (l *lease) renewedWithin(maxAge time.Duration, now time.Time, appliedOffset int64) bool {
	return l.valid(now, appliedOffset) && now.Sub(l.until.Add(-l.session)) < maxAge
}

// applyPendingRenewal extends the lease by the pending renewal once the broker's metadata has
// caught up.
func (l *lease) applyPendingRenewal(appliedOffset int64) {
	if l.pending == nil || l.pending.offset > appliedOffset {
		return
	}
	// An expired lease stays invalid for one more session timeout. The response may have come from
	// a stale controller on the broker's side of a network partition, or from one that does not
	// report its offset.
	if !l.until.IsZero() && l.pending.sentAt.After(l.until) {
		l.from = l.pending.sentAt.Add(l.session)
	}
	l.until = l.pending.sentAt.Add(l.session)
	l.pending = nil
}
