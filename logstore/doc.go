// Package logstore implements the on-disk partition log in Apache Kafka's format: segments,
// indexes, the leader epoch cache, producer state, checkpoints, recovery, retention and compaction.
// See docs/internals/storage-format.md.
//
// A [Store] manages the log directories and the [Log] of each partition. [OpenLog] opens a
// standalone log, which is used for the metadata log. An append assigns offsets, validates producer
// state, rolls the segment if needed, writes, indexes and publishes (append.go). A read returns a
// file range from an immutable segment list (read.go). Flushes run in the background (flushqueue.go).
// The small ones of a directory share one sync of its journal (journal.go).
//
// # Parts
//
// Five internal packages hold the file formats and the state that is derived from the batches. None
// of them refers to this package, and aliases.go exports what other components need.
//
//	internal/layout       names in a log directory, checkpoint and properties files, atomic writes
//	internal/segmentfile  reading a .log file; the offset, time and transaction indexes
//	internal/journalfile  the frames and entries of a journal file
//	internal/epochs       the leader epoch cache and its checkpoint
//	internal/producers    sequence numbers, open transactions, snapshots and their memory limit
//
// The main files of this package, by subject:
//
//	Log         log.go, append.go, read.go, readcommitted.go, timestamp.go, flush.go, truncate.go
//	Segments    segment.go, segmentindex.go, segmentscan.go, roll.go, filecache.go, tailcache.go
//	Syncs       flushqueue.go, flushround.go, journal.go, journallog.go, journalreplay.go
//	Producers   producerlog.go, producerlimit.go
//	Cleanup     retention.go, cleaner.go, compact*.go
//	Loading     open.go, load.go, lazyload.go, recover*.go, fastrecovery.go
//	Corruption  corruption.go, verify.go, scrub.go, manifest*.go, repair.go, salvage*.go
//	Losses      lostend.go, lossfiles.go, setaside.go
//	Store       store*.go, create.go, scheduler.go, logdir.go, dirstate.go, futurelog.go, stray.go
//	Tools       inspect.go
//
// # Loading and recovery
//
// load.go opens a log. After a power failure, recover.go verifies all unflushed segments. After a
// process kill the page cache is intact (runningmarker.go), so fastrecovery.go verifies only the
// newest batches. recovertail.go distinguishes a torn tail, which is truncated, from corruption,
// which is left untouched.
//
// With Options.Lazy each log is loaded on first use (lazyload.go). A leader epoch is persisted
// with the first flush of its records, and a clean shutdown skips unmodified logs, so idle logs
// cost no fsync at startup or shutdown.
//
// # Owners
//
// Log and Store delegate to types that hold neither of them.
// A log reaches its store only through logEnv, and reports its damage to replication as a [Condition].
// dirIdentity verifies the directories at startup, logDir owns the files of one of them, and [StrayLogs]
// owns the logs that no partition uses.
//
// # Lock order
//
//	Log.flushMu (held across fdatasync) → Log.appendMu → segment.txnVerifyMu → segment.indexMu, fileCache.mu
//	Log.flushMu, Log.appendMu → journal.writeMu → journal.mu
//	Store.createMu → logDir.checkpointMu → Store.mu
//	any of these → StrayLogs.mu, setAsideFiles.mu
//
// A round of the journal holds the flushMu of many logs, but never waits for one.
// Readers take only indexMu and fileCache.mu, for in-memory work. A reader that races with a
// truncation waits for it to finish, and one that needs an unverified transaction index takes txnVerifyMu.
//
// # Invariants
//
// append.go, recover.go and compact.go each begin with the invariants of their algorithm and the
// reasons for the order of its steps. In addition:
//   - Recovery trusts the indexes of segments that end at or below the recovery point, so rolling a
//     fully flushed segment syncs its indexes immediately.
//   - Before truncating a segment, the log checkpoints a lower recovery point, durably removes
//     later segments, and syncs earlier ones. Otherwise a power failure could leave a gap followed
//     by valid batches, which recovery rejects.
//     Many truncations can share those checkpoint writes (announce.go).
//   - A recreated partition must not inherit the checkpoints of the deleted log
//     (Store.clearStaleCheckpoints).
//   - The batch CRC does not cover the base offset or leader epoch, so a valid batch with a
//     decreasing offset indicates corruption, not a torn tail.
package logstore
