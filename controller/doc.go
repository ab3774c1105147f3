// Package controller is the metadata quorum and the state machine on it: every create, delete and
// config change is a committed record of __cluster_metadata.
//
// Open makes a Controller, which has a vote, and decides while it leads. Observe makes an Observer: the copy that a broker
// keeps whose controller is another node.
//
//	service.go        Options, Controller: its three parts, how a change gets in and its answer out
//	active.go         the part that decides: changes in, batches out; only the leader has it
//	replica.go        the part that stores: raft, the log, snapshots
//	applier.go        the part that publishes: committed batches in, images and answers out
//	requests.go       the requests that only the active controller answers, as a table
//	fsm/              what they decide: a view of the metadata and a request in, records and an answer out; pure
//	quorum.go         raft: term and vote, what to store, what is committed
//	raftstore.go      raft's storage: one record batch of the log is one entry
//	quorumstate.go    the file quorum-state
//	snapshot.go       *.checkpoint and *.raft files
//	formation.go      how several controllers become a quorum; pure. form.go: its shell
//	member.go         a replica that has others beside it; peers.go: what they say to each other
//	reign.go          the active part comes and goes with the leadership
//	observer.go       the copy of a broker without a vote; link.go: how it asks the active controller
//	open.go, scan.go  start: all is read and checked before anything is changed; format.go: an empty directory;
//	                  succeed.go: one that takes over the log of other controllers; copied.go: a broker becomes a controller
//
// Not obvious:
//   - A broker's epoch is the offset of the first record of the batch that registers it, which may be a
//     partition change (Kafka does the same).
//   - Records are applied when they are proposed (active.proposed), and published when they are committed.
//   - A snapshot that ends at offset 0 is the bootstrap: what `storage format` wrote. Its records are
//     written again, in a transaction, by the first leader.
//   - With an open transaction the image stays behind the log, and no snapshot is taken.
//   - Raft's index is not Kafka's offset, and starts anew where Kafka wrote the snapshot.
//
// Next: [minikafka/coordinator], where groups and transactions are decided in a similar way.
package controller
