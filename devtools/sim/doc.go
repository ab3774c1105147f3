// Package sim is a deterministic cluster simulator. It runs the production controller, broker,
// coordinator and log code on one goroutine, with a simulated network, disk and clock. It injects
// crashes, network partitions, pauses, power failures and clock drift, and checks safety invariants
// after every event. The same seed always produces the same run.
//
//	scenario.go           cluster setup, fault phase and recovery phase
//	scheduler.go          event queue, virtual time, hosts and processes
//	random.go             replacement of crypto/rand
//	network.go            message delay, duplication and loss
//	controller.go         controller nodes
//	broker.go             broker nodes
//	coordinator.go        group and transaction coordinators on a broker
//	producer.go           idempotent producers
//	coordinatorclient.go  OffsetCommit, OffsetFetch and InitProducerId clients
//	check.go              replication and metadata invariants
//	coordinatorcheck.go   coordinator invariants
//	faults.go             fault injection
//	operationalfaults.go  availability phase: slow, wiped, rolled-back and corrupt disks, duplicate IDs, DNS
//	startupfaults.go      controller startup phase: a cloned disk, a wiped majority, a new directory ID
//	durable.go            flushes, moves between log directories, and power failures of all nodes
//	durablecheck.go       invariants of each replica in a durable scenario
//	journal.go            counts of the cases that meet journal entries
//	killall.go            all brokers stop together, and a majority restarts
//	healthcheck.go        invariants of the health model
//	mirror.go             two clusters that mirror each other, and the link between them
//	mirroroperator.go     state changes of mirror topics: resync, failover, promotion and failback
//	mirrorcheck.go        invariants of mirroring
//
// See docs/internals/testing.md for how to debug a failed run.
package sim
