// Package lockname defines the topic and group names of distributed locks, so that the broker can
// recognize them without importing the client in package lock.
package lockname

import "strings"

// Topic is the topic whose offsets are the fencing tokens.
const Topic = "__minikafka_locks"

// GroupPrefix precedes a lock's name in its group ID and transactional ID.
const GroupPrefix = "minikafka.lock."

// IsToken reports whether a group's committed offset for a topic is a fencing token. A token is not
// a read position, so it has no lag.
func IsToken(group, topic string) bool {
	return topic == Topic && strings.HasPrefix(group, GroupPrefix)
}
