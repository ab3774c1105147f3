package topics

import "strings"

// LockGroupPrefix precedes a lock's name in its group ID and transactional ID. It is declared here so
// that the broker can recognize locks without importing the client in package lock.
const LockGroupPrefix = "minikafka.lock."

// IsLockToken reports whether a group's committed offset for a topic is a fencing token. A token is
// not a read position, so it has no lag.
func IsLockToken(group, topic string) bool {
	return topic == Locks && strings.HasPrefix(group, LockGroupPrefix)
}
