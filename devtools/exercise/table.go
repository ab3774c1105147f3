package main

func exercises() []exercise {
	return []exercise{
		{
			name: "retention", file: "logstore/retention.go", function: "Log.countDeletableSegments",
			task: `Return the number of segments to delete. l.segments() lists them, oldest first. A segment ends at the base offset of the
next, and the last ends at l.leo. l.config holds the limits; a negative limit is disabled. A segment is deletable
- if it ends at or below l.logStart, because DeleteRecords removed its records;
- with CleanupDelete, if the log would still hold at least RetentionBytes without it;
- with CleanupDelete, if it is older than RetentionMs: use l.isSegmentOlderThan and l.clock.
Never delete a segment that ends above l.highWatermark, an empty last segment, or a segment after a retained one.

返回应删除的日志段个数。l.segments() 从旧到新列出各段；每段结束于下一段的起始 offset，最后一段结束于 l.leo。
l.config 里是各项上限，负数表示不限制。满足以下任一条件的段可以删除：
- 结束位置不超过 l.logStart（消息已被 DeleteRecords 删除）；
- 启用了 CleanupDelete，且删掉它之后日志仍不小于 RetentionBytes；
- 启用了 CleanupDelete，且它已超过 RetentionMs（用 l.isSegmentOlderThan 和 l.clock 判断）。
结束位置超过 l.highWatermark 的段、空的最后一段、以及排在某个保留段之后的段，都不能删。`,
			tests: []string{"TestRetentionBySizeAndTime"},
			consequence: "Deleting too early loses records that consumers still need. Deleting too late fills the disk.\n" +
				"删早了，消费者还需要的消息就丢了；删晚了，磁盘会被写满。",
		},
		{
			name: "sequence", file: "logstore/producerstate.go", function: "checkSequence",
			task: `Validate the batch's first sequence number, b.BaseSequence(). p is the producer's state: p.lastBatch().LastSequence is
its last appended sequence number and p.Epoch its epoch at that time. A restarted producer gets a higher epoch.
- Within an epoch, sequence numbers are consecutive. They wrap around to 0 after the largest int32.
- A new epoch (b.ProducerEpoch()) starts at sequence 0.
- If p is nil or p.Epoch is protocol.NoProducerEpoch, accept any sequence: retention may have deleted earlier batches.
  As an exception, require 0 if p is nil and r.TransactionV2 is set.
Return ErrOutOfOrderSeq for an invalid batch. The caller has already filtered out duplicates.

校验批次的起始序列号 b.BaseSequence()。p 是生产者状态：p.lastBatch().LastSequence 是它最后写入的序列号，
p.Epoch 是当时的 epoch。生产者重启后会得到更大的 epoch。
- 同一 epoch 内序列号必须连续，到 int32 最大值后回绕到 0。
- 新的 epoch（b.ProducerEpoch()）从序列号 0 开始。
- p 为 nil 或 p.Epoch 为 protocol.NoProducerEpoch 时接受任何序列号，因为之前的批次可能已被清理。
  例外：p 为 nil 且设置了 r.TransactionV2 时必须为 0。
不合法时返回 ErrOutOfOrderSeq。重复的批次已由调用方过滤。`,
			// TestProducerScenarios is omitted because it compares exact error messages.
			tests: []string{
				"TestIdempotentProducerStateSurvivesRestart", "TestTransactionV2RequiresInitialSequenceZero",
			},
			consequence: "Batches could be appended out of order, and a lost batch would go undetected.\n" +
				"批次可能乱序写入，丢了批次也发现不了。",
		},
		{
			name: "range", file: "groupcoord/assign_range.go", function: "rangeTopic.nextRange",
			task: `Return the partitions of a topic to assign to the next group member. The function is called once per member and must
update t. t.next is the first unassigned partition. Each member gets the next t.quota partitions, and the first t.extra
members get one more.

返回分给下一个成员的分区。每个成员调用一次，函数要更新 t。t.next 是第一个还没分配的分区；
每个成员分到接下来的 t.quota 个，前 t.extra 个成员各多分一个。`,
			tests: []string{"TestAssignorsAgainstKafka"},
			consequence: "A partition assigned to two members is consumed twice. An unassigned partition is never consumed.\n" +
				"分给两个成员的分区会被重复消费，没分出去的分区则无人消费。",
		},
		{
			name: "uniform", file: "groupcoord/assign_uniform.go", function: "uniformQuotas",
			task: `Return the number of partitions for each group member. previous holds the current counts and partitions is the total.
- The counts must add up to the total and differ by at most one.
- Choose the members that get an extra partition so that as few partitions as possible move. Break ties in favor of
  members earlier in the list.

返回每个成员应分到的分区数。previous 是各成员现有的分区数，partitions 是分区总数。
- 总和必须等于 partitions，且相差不超过 1。
- 多出来的分区给谁，以迁移最少为准；条件相同时优先给靠前的成员。`,
			tests: []string{
				"TestUniformAssignorBalancesWithMinimalMoves", "TestUniformAssignorSpreadsEachTopicAcrossMembers",
			},
			consequence: "Consumption pauses for every partition that moves, and a member with too many partitions lags.\n" +
				"每迁移一个分区，它的消费就会暂停；分区过多的成员则会积压。",
		},
		{
			name: "watermark", file: "replication/isr.go", function: "isrTracker.advanceHighWatermark",
			task: `Advance s.highWatermark to the lowest log end offset of the leader (s.logEnd) and the required followers
(f.logEndOffset for f in s.followers), and report whether it advanced. A follower is required
- if it is in the ISR or a pending ISR expansion: s.inMaximalISR(f.id);
- if it is about to join the ISR: f.eligible and f.isCaughtUp(s.logEnd, now, s.maxLag).
The high watermark never decreases. It does not advance while the ISR is too small (s.underMinISR()), or while
s.epochStart is epochNotStarted, which means that a new leader's log end offset is not final yet.

把 s.highWatermark 推进到 Leader（s.logEnd）和必须等待的 Follower（s.followers 中的 f.logEndOffset）的最小 LEO，
并返回是否推进了。必须等待的 Follower 是：
- 在 ISR 中，或在尚未确认的 ISR 扩容中：s.inMaximalISR(f.id)；
- 即将加入 ISR：f.eligible 且 f.isCaughtUp(s.logEnd, now, s.maxLag)。
高水位只增不减。ISR 太小（s.underMinISR()）时不推进；s.epochStart 为 epochNotStarted（新 Leader 的 LEO 尚未确定）时也不推进。`,
			tests: []string{"TestISRScenarios", "TestISRInvariantsModelCheck"},
			consequence: "If the high watermark is too high, consumers read records that a leader change can lose. If it is too low,\n" +
				"producers time out.\n" +
				"高水位过高，消费者会读到可能因 Leader 切换而丢失的消息；过低，生产者会超时。",
		},
		{
			name: "leader", file: "controller/fsm/leaderelection.go", function: "partitionChange.chooseLeader",
			task: `Return the broker ID of the partition's new leader. c.target holds the Replicas (preferred leader first), the ISR and the
ELR (replicas that left the ISR but have all committed records). old is the partition's previous state.
- A candidate is available (c.isAvailable) and in the ISR or, if the ISR is empty, in the ELR.
- If c.election is electPreferred and the first replica is a candidate, choose it. Otherwise keep old.Leader if it is a
  candidate. Otherwise choose the first candidate in replica order.
- Without a candidate: if c.elrEnabled is set, the ISR and ELR are empty and old.LastKnownELR has exactly one member, choose
  it if it is an available replica. Otherwise, only for electUnclean, choose the first available replica. In both cases
  set c.uncleanLeader.
- Otherwise return metadata.NoLeader.

返回分区新 Leader 的 Broker ID。c.target 里有 Replicas（第一个是优先副本）、ISR 和 ELR（已离开 ISR、但拥有全部
已提交消息的副本）。old 是分区原来的状态。
- 候选者必须可用（c.isAvailable），并且在 ISR 中；只有 ISR 为空时，才看 ELR。
- c.election 为 electPreferred 且第一个副本是候选者，就选它；否则 old.Leader 是候选者就留任；再否则按副本顺序选第一个候选者。
- 没有候选者时：若 c.elrEnabled、ISR 和 ELR 都为空、且 old.LastKnownELR 恰有一个成员，它是可用的副本就选它；
  否则仅在 electUnclean 时选第一个可用的副本。这两种情况都要设置 c.uncleanLeader。
- 其余情况返回 metadata.NoLeader。`,
			tests: []string{"TestScenarios"},
			consequence: "An out-of-sync leader lacks acknowledged records, and the other replicas truncate their logs to match it.\n" +
				"不同步的副本当选后会缺少已确认的消息，其他副本还会跟着它截断。",
		},
	}
}
