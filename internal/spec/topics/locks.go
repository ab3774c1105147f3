package topics

import "strings"

// LockGroupPrefix precedes a lock's name in its group ID and transactional ID. It is declared here so
// that the broker can recognize locks without importing the client in package lock.
const LockGroupPrefix = "minikafka.lock."

// TaskLockPrefix starts the names of the locks of background tasks, such as "minikafka.balance".
const TaskLockPrefix = "minikafka."

// IsTaskLockGroup reports whether a group ID or transactional ID, or a prefix of such IDs, is
// reserved for the locks of background tasks.
func IsTaskLockGroup(id string) bool { return strings.HasPrefix(id, LockGroupPrefix+TaskLockPrefix) }

// IsLockToken reports whether a group's committed offset for a topic is a fencing token. A token is
// not a read position, so it has no lag.
func IsLockToken(group, topic string) bool {
	return topic == Locks && strings.HasPrefix(group, LockGroupPrefix)
}
