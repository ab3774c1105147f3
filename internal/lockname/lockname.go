// Package lockname defines the topic and group names of distributed locks, so that the broker can
// recognize them without importing the client in package lock.
package lockname

// Topic is the topic whose offsets are the fencing tokens.
const Topic = "__minikafka_locks"

// GroupPrefix precedes a lock's name in its group ID and transactional ID.
const GroupPrefix = "minikafka.lock."
