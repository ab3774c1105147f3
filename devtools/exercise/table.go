package main

func exercises() []exercise {
	return []exercise{
		{
			name: "retention", file: "logstore/retention.go", function: "Log.countDeletable",
			task: `How many segments may be deleted? l.segments() has them, the oldest first. A segment ends where the next one begins
(its base), and the last one at l.leo. l.config has the limits; a negative one is none. A segment may go
- when it ends at or below l.logStart: somebody has deleted its records;
- with CleanupDelete, when the log without it still has RetentionBytes;
- with CleanupDelete, when it is older than RetentionMs: l.olderThan compares it with a time, l.clock has the present one.
But nothing goes that ends above l.highWatermark, nor a last segment that is empty, and nothing behind one that stays.`,
			tests: []string{"TestRetentionBySizeAndTime"},
			lost:  "A log that forgets too early loses records that its readers still want; one that forgets too late fills the disk.",
		},
		{
			name: "sequence", file: "logstore/producers.go", function: "checkSequence",
			task: `May this batch be appended? It begins with b.BaseSequence(). p is what the log knows of the producer: p.last().LastSequence
is the last one that it has, and p.Epoch the producer's epoch then. A producer that starts anew gets a higher epoch.
- In the same epoch, sequences go on without a gap. After the largest int32 comes 0.
- A new epoch (b.ProducerEpoch()) begins with 0.
- When p is nil or p.Epoch is protocol.NoProducerEpoch, any sequence is good: retention may have deleted what came before.
  Only with r.TransactionV2 and p nil, it has to be 0.
If it may not, the answer is ErrOutOfOrderSeq. What was sent twice has been found before, and does not come here.`,
			// Not TestProducerScenarios, which wants errors word for word.
			tests: []string{"TestIdempotentProducerOverRestart", "TestProducerOfVersionTwoWithoutStateBeginsAtSequenceZero"},
			lost:  "A batch that comes too early is written before the one that it should follow, and the lost one is never missed.",
		},
		{
			name: "range", file: "groupcoord/assign_range.go", function: "rangeTopic.take",
			task: `The members of a group take their partitions of a topic, one member after the other. This is called once for each, and
returns the numbers of its partitions. t is what is left, and yours to change: t.next is the first partition that nobody
has. Each member gets the next t.share partitions. The first t.extra members get one more.`,
			tests: []string{"TestAssignmentsBesideKafkas"},
			lost:  "A partition that two members have is read twice; one that nobody has is not read at all.",
		},
		{
			name: "uniform", file: "groupcoord/assign_uniform.go", function: "uniformShares",
			task: `How many partitions shall each member of a group have? had says how many each has now, and partitions how many there are.
- All get equally many. If that cannot be, some get one more than the others.
- Who gets one more? Choose so that as few partitions as possible move from one member to another. If that leaves a
  choice, the first members in the list get more.`,
			tests: []string{"TestUniformIsBalancedAndMovesNoMoreThanItMust", "TestUniformSpreadsEachTopic"},
			lost:  "For each partition that moves, reading stops for a while; and a member with too many falls behind.",
		},
		{
			name: "watermark", file: "replication/isr.go", function: "isr.advance",
			task: `Raise s.highWatermark to where all replicas that count have the records, and say whether it moved. The leader has those
below s.logEnd, and each f of s.followers those below f.logEndOffset. A follower counts
- when it is in the ISR, or may be before we hear of it: s.inMaximal(f.id);
- when it is about to join: it is f.eligible, and f.caughtUp(s.logEnd, now, s.lagMax).
The high watermark never falls. It stands still while too few replicas are in sync (s.underMin()), and while s.epochStart
is notBegun: a new leader does not know yet where its log ends.`,
			tests: []string{"TestISRScenarios", "TestISRKeepsItsInvariantsInEverySmallWorld"},
			lost: "Too high, and a consumer reads a record that vanishes when another replica becomes the leader; too low, and producers\n" +
				"wait for ever.",
		},
		{
			name: "leader", file: "controller/fsm_election.go", function: "partitionChange.choose",
			task: `Which replica shall lead the partition? c.wanted has its Replicas, the preferred leader first, its ISR, and its ELR: who
has left the ISR, but has all confirmed records. old is the partition as it was. The answer is a replica's id.
- Whoever leads is alive (c.alive), and in the ISR. If the ISR is empty: in the ELR.
- Are there several? With c.electing == electPreferred, take the first of the Replicas, if it is one of them. Else the
  old.Leader, if it is one of them. Else the first of them in the order of the Replicas.
- Is there none? With c.elr, when ISR and ELR are empty and old.LastKnownELR has just one, take that, if it is alive. Else
  the first of the Replicas that is alive, but only with electUnclean. Both may lack records: set c.uncleanLeader.
- Else it is metadata.NoLeader.`,
			tests: []string{"TestScenarios"},
			lost:  "A leader that was not in sync lacks records that were confirmed, and all others throw theirs away to be like it.",
		},
	}
}
