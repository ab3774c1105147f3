package logstore

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
	"minikafka/protocol"
)

// reopenWithFaults reopens the harness's store with a rule that applies only after the store is open.
func reopenWithFaults(t *testing.T, w *compactionHarness, rule vfs.FaultRule) {
	t.Helper()
	require.NoError(t, w.s.Close(1))
	var armed atomic.Bool
	w.openStore(vfs.Faulty(w.fs, func(op vfs.Op, name string, n int) error {
		if !armed.Load() {
			return nil
		}
		return rule(op, name, n)
	}))
	w.s.SetRetries(true)
	armed.Store(true)
}

// checkDirsAndWait runs one directory check and waits for its probes.
func checkDirsAndWait(s *Store) {
	s.CheckDirs(time.Second, 4*time.Second)
	s.probes.Wait()
}

func TestStalledDirRecoversOnlyAfterPromptProbe(t *testing.T) {
	w := newDirtyLog(t, nil, "a")
	release := make(chan struct{})
	reopenWithFaults(t, w, func(op vfs.Op, name string, _ int) error {
		if op == vfs.OpSync && strings.HasSuffix(name, probeFile) {
			<-release
		}
		return nil
	})
	w.s.opts.ManualScheduling = false
	for range 4 {
		w.s.CheckDirs(time.Second, 4*time.Second)
	}
	before := w.s.DirStatuses()[0]
	w.s.CheckDirs(time.Second, 4*time.Second)
	after := w.s.DirStatuses()[0]
	close(release)
	require.Equal(t, DirOK, before.State)
	require.True(t, before.Slow)
	require.Equal(t, DirStalled, after.State)
	require.False(t, after.Since.IsZero())

	w.s.probes.Wait()
	checkDirsAndWait(w.s)
	require.Equal(t, DirStalled, w.l.DirState(), "completing the stalled write is not enough")
	checkDirsAndWait(w.s)
	require.Equal(t, DirOK, w.l.DirState())
}

func TestProbeErrorTakesIdleDirOffline(t *testing.T) {
	w := newDirtyLog(t, nil, "a")
	reopenWithFaults(t, w, vfs.FailNth(vfs.OpSync, probeFile, 1, false, syscall.EIO))
	checkDirsAndWait(w.s)
	require.Equal(t, DirFailed, w.l.DirState())
}

func TestAppendOnFullDiskIsRejectedAndRecovers(t *testing.T) {
	w := newDirtyLog(t, nil, "a")
	var full atomic.Bool
	reopenWithFaults(t, w, func(op vfs.Op, _ string, _ int) error {
		if op == vfs.OpWrite && full.Load() {
			return tornDiskFull{}
		}
		return nil
	})
	w.appendKey("b")
	var builder protocol.Builder
	builder.Reset(protocol.BuilderOptions{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	builder.Append(w.clock.Now().UnixMilli(), []byte("c"), make([]byte, 200), nil)
	batch, err := builder.AppendTo(nil)
	require.NoError(t, err)

	full.Store(true)
	end, active := w.l.LogEndOffset(), w.l.segments().active()
	_, err = w.l.Append(batch, 7, OriginClient, -1)
	require.ErrorIs(t, err, ErrDiskFull)
	require.Equal(t, end, w.l.LogEndOffset())
	require.NotEqual(t, int32(7), w.l.LatestEpoch())
	info, err := w.fs.Stat(active.filePath(logSuffix))
	require.NoError(t, err)
	require.Equal(t, active.size.Load(), info.Size(), "the partial write must be removed")
	w.l.SetHighWatermark(end)
	w.s.checkpointPeriodically(highWatermarkFile)
	checkDirsAndWait(w.s)
	require.Equal(t, DirFull, w.l.DirState(), "neither the append, the checkpoint nor the probe may fail the directory")

	full.Store(false)
	checkDirsAndWait(w.s)
	require.Equal(t, DirOK, w.l.DirState())
	_, err = w.l.Append(batch, 7, OriginClient, -1)
	require.NoError(t, err)
}

// tornDiskFull is an ENOSPC that occurs after half of the bytes were written.
type tornDiskFull struct{}

func (tornDiskFull) Error() string   { return "disk full after a partial write" }
func (tornDiskFull) Unwrap() []error { return []error{vfs.ErrTorn, syscall.ENOSPC} }

// The test fails each file operation of a roll, flush, checkpoint, swap and truncation in turn.
func TestResourceExhaustionNeverTakesDirOffline(t *testing.T) {
	t.Parallel()
	for _, fault := range []struct {
		op    vfs.Op
		cause error
	}{{vfs.OpOpen, syscall.EMFILE}, {vfs.OpSyncDir, syscall.EMFILE}, {vfs.OpOpen, syscall.ENOSPC}, {vfs.OpWrite, syscall.ENOSPC}, {vfs.OpRename, syscall.ENOSPC}} {
		if !isExhaustion(fault.cause) {
			continue // Windows has no descriptor limit.
		}
		t.Run(string(fault.op)+" "+fault.cause.Error(), func(t *testing.T) {
			t.Parallel()
			for nth := int32(1); ; nth++ {
				w := newDirtyLog(t, nil, "a", "a")
				var armed atomic.Bool
				var seen atomic.Int32
				reopenWithFaults(t, w, func(op vfs.Op, _ string, _ int) error {
					if armed.Load() && op == fault.op && seen.Add(1) == nth {
						return fault.cause
					}
					return nil
				})
				w.appendKey("b")
				w.appendKey("b")
				armed.Store(true)
				require.NoError(t, w.l.roll(w.l.LogEndOffset()))
				require.NoError(t, w.l.Flush())
				require.NoError(t, w.s.checkpointAll(recoveryPointFile))
				w.s.cleaner.cleanDirtiest()
				require.NoError(t, w.l.TruncateTo(w.l.LogEndOffset()-1))
				require.NoError(t, w.l.CheckOnline(), "operation %d", nth)
				if armed.Store(false); seen.Load() < nth {
					require.Greater(t, nth, int32(1))
					return
				}
			}
		})
	}
}

func TestFailedFsyncIsNotRetried(t *testing.T) {
	w := newDirtyLog(t, nil, "a")
	reopenWithFaults(t, w, vfs.FailNth(vfs.OpSync, logSuffix, 1, false, syscall.ENOSPC))
	w.appendKey("b")
	require.ErrorIs(t, w.l.Flush(), ErrStorage)
	require.Equal(t, DirFailed, w.l.DirState())
}
