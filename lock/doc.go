// Package lock implements distributed locks and leader election with fencing tokens. It uses only
// the Kafka protocol, so it also works with Apache Kafka, and clients in other languages can contend
// for the same lock. See docs/guides/locks.md.
//
//	held, err := lock.Acquire(ctx, lock.Options{Name: "nightly", ClientOptions: client.Opts()})
//	if err != nil {
//		return err
//	}
//	defer held.Release()
//	return work(held.Context(), held.Token())
//
// A lock is a lease: it cannot stop a process that was paused for longer than the TTL. The protected
// resource must therefore reject a token lower than the highest it has seen.
//
// # Protocol
//
//  1. Contenders join the classic group GroupPrefix+name and subscribe to Topic, which has one
//     partition, with the cooperative-sticky assignor. The session timeout is the TTL.
//  2. The member that is assigned the partition produces a record. Its offset is the token.
//  3. The member commits the token with the generation of that assignment. Only a successful commit
//     grants the lock. A successor is assigned the partition after that commit and produces later,
//     so granted tokens strictly increase.
//  4. The holder repeats the commit every TTL/6. Heartbeats do not renew the lease, because a
//     coordinator that is isolated from its replicas still accepts them.
//  5. The holder considers the lock lost 2/3 of the TTL after it sent the last successful commit.
//
// Tokens survive deletion of the group. On Apache Kafka, they restart at 0 if Topic is deleted and created again.
package lock
