// Package mistakes makes the mistakes of README.md with real clients, and checks the
// state, finding or log line that explains each. It also checks that the suggested commands help, and
// that correct applications get no finding and no warning.
//
// A scenario is written once, in Go. For each library, one driver process runs the clients of all
// scenarios concurrently. It reads commands from stdin and writes a reply for each to stdout:
//
//	ID OPERATION client=NAME KEY=VALUE...
//	ID ok NUMBER
//	ID error MESSAGE
//
// The operations are:
//
//	producer     bootstrap clientId [security transactionalId transactionTimeoutMs lingerMs]
//	send         topic size [key timestamp exit]; returns the partition
//	begin, commit, abort
//	createTopic  bootstrap clientId topic replicas
//	consumer     bootstrap clientId group topic start commit isolation [protocol timeoutMs handlerMs decode assign]
//	received     returns the number of records that the consumer's handler has completed
//	assigned     returns the number of the consumer's partitions
//	pause, resume, close
//
// An empty clientId selects the library's default. A consumer polls in the background. commit is auto,
// next (the record's offset plus one), early (the same, before the handler), last (the record's offset)
// or none. timeoutMs is the session timeout and the maximum poll interval. With decode, a value without
// the schema registry's magic byte fails, and the consumer tries it again. With assign, a consumer of
// Java or librdkafka reads partition 0 without joining its group. With exit, the process exits without
// waiting for the send.
package mistakes
