package brokertest

// AwaitAssigned waits until a group is stable, and each partition of the topics has a consumer
// whose starting position is fixed. A later record then reaches the group even if it starts at the
// latest offset. Without topics, it waits for all that the group subscribes to.
func (f fixtures) AwaitAssigned(group string, topics ...string) {
	f.t.Helper()
	if len(topics) == 0 {
		f.call("/await-assigned", fields{"group": group}, nil)
	}
	for _, topic := range topics {
		f.call("/await-assigned", fields{"group": group, "topic": topic}, nil)
	}
}

// Rebalance makes the members of a group revoke their partitions and get them again, under any assignor. It
// does not wait for them, but AwaitAssigned and AwaitCaughtUp do. The test fails unless a member revokes.
func (f fixtures) Rebalance(group string) *FaultRule {
	f.t.Helper()
	return f.addEvent("/rebalance", fields{"group": group})
}

// FailCommit fails the group's next commit of a record, plain or transactional, by evicting the member that
// sends it. Call it before Seed. The test fails unless the group fetches the records again.
func (f fixtures) FailCommit(group string) *FaultRule {
	f.t.Helper()
	return f.addEvent("/fail-commit", fields{"group": group})
}

// Evict removes all members of a group as if their sessions had expired, and returns their IDs.
func (f fixtures) Evict(group string) []string {
	f.t.Helper()
	return f.EvictMember(group, "")
}

// EvictMember is like Evict for the members with a member ID, instance ID or client ID.
func (f fixtures) EvictMember(group, member string) []string {
	f.t.Helper()
	var response struct{ Members []string }
	f.call("/evict", fields{"group": group, "member": member}, &response)
	return response.Members
}

// Replay evicts all members of a group and rewinds its offsets to the start of a topic, as an operator does to
// process records again. The test fails if a transaction has committed the offsets, or unless the group fetches
// the records again.
func (f fixtures) Replay(group, topic string) *FaultRule {
	f.t.Helper()
	return f.addEvent("/replay", fields{"group": group, "topic": topic})
}

// ReplayLast is like Replay for the last n committed records of each partition. It moves no offset
// forward, and a partition without a committed offset is delivered from its start.
func (f fixtures) ReplayLast(group, topic string, n int) *FaultRule {
	f.t.Helper()
	return f.addEvent("/replay", fields{"group": group, "topic": topic, "last": n})
}
