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
Never delete a segment that ends above l.highWatermark, an empty last segment, or a segment after a retained one.`,
			tests:       []string{"TestRetentionBySizeAndTime"},
			consequence: "Deleting too early loses records that consumers still need. Deleting too late fills the disk.",
		},
		{
			name: "sequence", file: "logstore/producerstate.go", function: "checkSequence",
			task: `Validate the batch's first sequence number, b.BaseSequence(). p is the producer's state: p.lastBatch().LastSequence is
its last appended sequence number and p.Epoch its epoch at that time. A restarted producer gets a higher epoch.
- Within an epoch, sequence numbers are consecutive. They wrap around to 0 after the largest int32.
- A new epoch (b.ProducerEpoch()) starts at sequence 0.
- If p is nil or p.Epoch is protocol.NoProducerEpoch, accept any sequence: retention may have deleted earlier batches.
  As an exception, require 0 if p is nil and r.TransactionV2 is set.
Return ErrOutOfOrderSeq for an invalid batch. The caller has already filtered out duplicates.`,
			// TestProducerScenarios is omitted because it compares exact error messages.
			tests: []string{
				"TestIdempotentProducerStateSurvivesRestart", "TestTransactionV2RequiresInitialSequenceZero",
			},
			consequence: "Batches could be appended out of order, and a lost batch would go undetected.",
		},
		{
			name: "range", file: "groupcoord/assign_range.go", function: "rangeTopic.nextRange",
			task: `Return the partitions of a topic to assign to the next group member. The function is called once per member and must
update t. t.next is the first unassigned partition. Each member gets the next t.quota partitions, and the first t.extra
members get one more.`,
			tests:       []string{"TestAssignorsAgainstKafka"},
			consequence: "A partition assigned to two members is consumed twice. An unassigned partition is never consumed.",
		},
		{
			name: "uniform", file: "groupcoord/assign_uniform.go", function: "uniformQuotas",
			task: `Return the number of partitions for each group member. previous holds the current counts and partitions is the total.
- The counts must add up to the total and differ by at most one.
- Choose the members that get an extra partition so that as few partitions as possible move. Break ties in favor of
  members earlier in the list.`,
			tests: []string{
				"TestUniformAssignorBalancesWithMinimalMoves", "TestUniformAssignorSpreadsEachTopicAcrossMembers",
			},
			consequence: "Consumption pauses for every partition that moves, and a member with too many partitions lags.",
		},
		{
			name: "watermark", file: "replication/isr.go", function: "isrTracker.advanceHighWatermark",
			task: `Advance s.highWatermark to the lowest log end offset of the leader (s.logEnd) and the required followers
(f.logEndOffset for f in s.followers), and report whether it advanced. A follower is required
- if it is in the ISR or a pending ISR expansion: s.inMaximalISR(f.id);
- if it is about to join the ISR: f.eligible and f.isCaughtUp(s.logEnd, now, s.maxLag).
The high watermark never decreases. It does not advance while the ISR is too small (s.underMinISR()), or while
s.epochStart is epochNotStarted, which means that a new leader's log end offset is not final yet.`,
			tests: []string{"TestISRScenarios", "TestISRInvariantsModelCheck"},
			consequence: "If the high watermark is too high, consumers read records that a leader change can lose. If it is too low,\n" +
				"producers time out.",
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
- Otherwise return metadata.NoLeader.`,
			tests:       []string{"TestScenarios"},
			consequence: "An out-of-sync leader lacks acknowledged records, and the other replicas truncate their logs to match it.",
		},
	}
}
