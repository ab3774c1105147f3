package replication

import (
	"slices"
	"time"
)

const (
	// confirmationWindow is how long a follower's fetch or poll confirms the leader. It exceeds the
	// interval at which idle partitions are fetched, and is below the default session timeout.
	confirmationWindow = 6 * time.Second
	// confirmationDelay is how long a follower must have been in contact before it confirms the
	// leader. A leader that resumes from a pause first reads fetches that were sent long ago.
	confirmationDelay = time.Second
)

// recordContact records a request with which the follower has acknowledged this leader epoch.
func (f *followerState) recordContact(now time.Time) {
	if now.Sub(f.lastContact) > confirmationWindow {
		f.inContactSince = now
	}
	f.lastContact = now
}

// confirmedByFollowers reports whether every other member of the ISR has recently fetched or polled in
// this leader epoch, so that none of them has been elected. It is false without such members, because a
// replica outside the ISR may have been elected.
func (s *isrTracker) confirmedByFollowers(now time.Time) bool {
	mayHaveBeenElected := func(f followerState) bool { return s.inMaximalISR(f.id) && !f.confirmsLeader(now) }
	return len(s.committed) > 1 && s.mayCommit() && !slices.ContainsFunc(s.followers, mayHaveBeenElected)
}

// confirmsLeader reports whether the follower's last contact is recent, and came at least
// confirmationDelay after the contact began.
func (f *followerState) confirmsLeader(now time.Time) bool {
	isRecent := now.Sub(f.lastContact) <= confirmationWindow
	return isRecent && f.lastContact.Sub(f.inContactSince) >= confirmationDelay
}
