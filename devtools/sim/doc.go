// Package sim runs a whole cluster on one goroutine: the real controllers, brokers, coordinators and logs on a simulated
// network, disk and clock, all from one seed. While it runs, nodes are killed, cut off and stopped, disks lose what was not
// synced, and clocks differ. After every step the promises are checked. The same seed is the same story, always.
//
//	story.go       a story from its seed: the cluster, its troubles, and the peace in which all has to be well again
//	world.go       time and chance; a process, and its machine with disk and clock
//	network.go     messages that come late, twice, or not at all
//	controller.go  a controller's node, and what controllers say to each other
//	broker.go      a broker's node
//	coordinator.go its coordinators
//	client.go      who writes, and what he was promised
//	asker.go       who commits offsets, fetches them, or wants a producer's next epoch
//	check.go       the promises: what must hold after every step
//	owners.go      those of coordinators
//	faults.go      what goes wrong
//
// docs/internals/simulation.md says how to read a story that failed.
//
// Next: [minikafka/devtools/sim/run], which tells such stories.
package sim
