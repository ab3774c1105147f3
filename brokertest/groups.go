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

// Rebalance starts a rebalance of a group that has members, and does not wait for them. A classic
// group gets a new generation. The members of a KIP-848 group revoke all their partitions and then
// get them again.
func (f fixtures) Rebalance(group string) {
	f.t.Helper()
	f.call("/rebalance", fields{"group": group}, nil)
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

// Redeliver evicts all members of a group and rewinds its offsets to the start of a topic, as after
// a crash before the commit.
func (f fixtures) Redeliver(group, topic string) {
	f.t.Helper()
	f.call("/redeliver", fields{"group": group, "topic": topic}, nil)
}

// RedeliverLast is like Redeliver for the last n committed records of each partition. It moves no
// offset forward, and a partition without a committed offset is delivered from its start.
func (f fixtures) RedeliverLast(group, topic string, n int) {
	f.t.Helper()
	f.call("/redeliver", fields{"group": group, "topic": topic, "last": n}, nil)
}
