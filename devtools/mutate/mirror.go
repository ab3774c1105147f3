package main

// mirrorMutants remove safety checks of the mirroring data path.
var mirrorMutants = []mutant{ //nolint:gochecknoglobals // immutable table
	{
		breaks: "a copy resumes only after its last batch has matched the source's",
		pkg:    "replication/mirror",
		old:    "case r.hasBatch && r.matches && (",
		new:    "case r.hasBatch && (",
		test:   "TestDivergenceKeepsLocalRecords",
	},
	{
		breaks: "the cut of a failover excludes the local abort markers",
		pkg:    "replication/mirror",
		old:    "b.MaxTimestamp() != p.spec.SinceMs {",
		new:    "b.MaxTimestamp() == p.spec.SinceMs {",
		test:   "TestFailoverAndFailbackKeepOffsetsAndTransactions",
	},
	{
		breaks: "a new checksum does not hide corruption at the source",
		pkg:    "replication/mirror",
		old:    "if b != nil && !b.CheckCRC() {",
		new:    "if b != nil && len(b) == 0 {",
		test:   "TestInvalidSourceBatchIsNeverAppended",
	},
	{
		breaks: "a truncation settles only after the followers have truncated",
		pkg:    "replication",
		old:    "s.inMaximalISR(f.id) && f.logEndOffset != logEnd {",
		new:    "s.inMaximalISR(f.id) && f.logEndOffset > logEnd {",
		test:   "TestTruncationSettlesOnlyAfterFollowersHaveTruncated",
	},
}
