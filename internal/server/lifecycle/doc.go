// Package lifecycle manages a broker's membership in the cluster (KIP-631): registration,
// heartbeats, unfencing and controlled shutdown. It corresponds to Apache Kafka's
// BrokerLifecycleManager.
//
// [Machine] is the pure state machine, which the simulator drives directly. [Manager] runs it on a
// goroutine and tracks the lease that bounds how long the broker trusts its own metadata.
package lifecycle
