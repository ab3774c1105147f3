package main

// journalMutants covers the invariants of the journal (logstore/journal.go).
var journalMutants = []mutant{ //nolint:gochecknoglobals // immutable table
	{
		breaks: "startup replays the journal",
		pkg:    "logstore",
		old:    "if err := d.writeEntries(contents.Entries, contents.ID); err != nil {",
		new:    "if err := d.writeEntries(nil, contents.ID); err != nil {",
		test:   "TestCrashWithJournalKeepsAcknowledgedAndNoRemovedRecords/seed_1",
	},
	{
		breaks: "a replay syncs the segments before it empties the journal",
		pkg:    "logstore",
		old:    "return eachConcurrently(written, d.flushes.limit(closeConcurrency), sync)",
		new:    "return eachConcurrently(written[:0], 1, sync)",
		test:   "TestReplayedRecordsSurviveSecondPowerFailure",
	},
	{
		breaks: "an entry is replayed only if its marker exists",
		pkg:    "logstore",
		old:    "_, err := d.fs.Stat(filepath.Join(dir, journalMarkerName(id, s.token)))",
		new:    "_, err := d.fs.Stat(dir)",
		test:   "TestJournalIsNotReplayedAfterAnotherBrokerHasWritten",
	},
	{
		breaks: "a log leaves the journal before a truncation",
		pkg:    "logstore",
		old:    "if err := l.leaveJournal(); err != nil || !l.manifest.exists {",
		new:    "if err := error(nil); !l.manifest.exists {",
		test:   "TestReplayDoesNotUndoTruncation",
	},
	{
		breaks: "a log syncs its segment before it leaves the journal",
		pkg:    "logstore",
		old:    "if err := l.journal.syncSegment(d, l.config.Load()); err != nil {",
		new:    "if err := d.checkOnline(); err != nil {",
		test:   "TestRetainedLogHasItsJournaledRecordsAfterPowerFailure",
	},
	{
		breaks: "a truncation lowers the end of the journaled records",
		pkg:    "logstore",
		old:    "l.journal.end.Store(min(l.journal.end.Load(), offset))",
		new:    "",
		test:   "TestReplayDoesNotUndoTruncation",
	},
	{
		breaks: "a checkpoint syncs the segments before it releases their entries",
		pkg:    "logstore",
		old:    "isFlushed := l.logDir() == d && l.Flush() == nil",
		new:    "isFlushed := true",
		test:   "TestCheckpointReleasesEntriesAfterSyncingSegments",
	},
	{
		breaks: "a checkpoint keeps the entries that were committed meanwhile",
		pkg:    "logstore",
		old:    "w.Release(end)",
		new:    "w.Release([]journal.Mark{end, w.End()}[1])",
		test:   "TestCheckpointKeepsEntriesCommittedMeanwhile",
	},
	{
		breaks: "an entry needs a synced partition directory",
		pkg:    "logstore",
		old:    "l.dirDurable && !l.dirDirty.Load() &&",
		new:    "l.dirDurable &&",
		test:   "TestJournalIsNotUsedBeforeDirectoryIsSynced",
	},
	{
		breaks: "a marker without its journal is a reported loss",
		pkg:    "logstore",
		old:    "\t\t\tl.checkJournalMarker(e.Name())\n",
		new:    "",
		test:   "TestJournalDamageAfterPowerFailureIsReported",
	},
}
