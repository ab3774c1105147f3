package main

// lockMutants remove steps of the protocol in package lock.
var lockMutants = []mutant{ //nolint:gochecknoglobals // immutable table
	{
		breaks: "only a commit in the generation of the assignment grants a lock",
		pkg:    "lock",
		old:    "if err := m.commit(ctx, l.grant, l.generation); err != nil {",
		new:    "if err := ctx.Err(); err != nil {",
		test:   "TestExpiredAssigneeIsNotGrantedLock",
	},
	{
		breaks: "only a commit renews a lease",
		pkg:    "lock",
		old:    "err := l.member.commit(l.ctx, l.grant, generation)",
		new:    "_, err := generation, l.member.heartbeat(l.ctx)",
		test:   "TestHeartbeatsDoNotRenewLease",
	},
}
