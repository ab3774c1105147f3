package logstore

import (
	"encoding/binary"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// newShortenedLog returns a killed log that has lost the committed but unflushed offsets 22 and 23.
func newShortenedLog(t *testing.T, c Config, powerFailure bool) *integrityLog {
	t.Helper()
	w := newIntegrityLog(t, c)
	w.s.createRunningMarkers()
	w.l.refreshManifest()
	require.NoError(t, w.s.checkpointAll(highWatermarkFile))
	w.kill()
	w.edit(segmentFileName(16, logSuffix), func(b []byte) []byte { return b[:3*w.batchSize] })
	if powerFailure {
		require.NoError(t, w.fs.Remove("/d/"+runningMarkerFile))
		w.removeManifest()
	}
	w.open()
	return w
}

func TestLostEndIsReportedUntilAcknowledged(t *testing.T) {
	for powerFailure, cause := range map[bool]string{false: "is corrupt", true: "power failure"} {
		w := newShortenedLog(t, Config{}, powerFailure)
		w.l.ReportLostEnd(4)
		_, err := w.l.Append(testBatch(t, 2, 2000, "v"), 4, OriginClient, -1)
		require.NoError(t, err)
		w.l.SetHighWatermark(24)
		w.l.resolveLostEnd()
		w.restart()
		require.False(t, w.l.HasLostEnd())
		files := w.s.SetAsideFiles()
		require.Len(t, files, 1)
		require.True(t, IsLossFile(files[0]))
		text, err := w.fs.ReadFile(files[0])
		require.NoError(t, err)
		require.Contains(t, string(text), "from offset 22 onward")
		require.Contains(t, string(text), cause)

		require.NoError(t, w.fs.Remove(files[0]))
		w.s.forgetDeletedSetAsideFiles(time.Time{})
		require.Empty(t, w.s.SetAsideFiles())
	}
}

func TestLossReportIsDeletedIfReplicaRegainsRecords(t *testing.T) {
	w := newShortenedLog(t, Config{IsReplicated: true}, false)
	w.l.ReportLostEnd(4)
	w.l.resolveLostEnd()
	require.Len(t, w.s.SetAsideFiles(), 1)
	_, err := w.l.Append(w.all[11*w.batchSize:], 5, OriginReplication, -1)
	require.NoError(t, err)
	w.l.SetHighWatermark(24)
	w.l.resolveLostEnd()
	w.restart()
	require.Empty(t, w.s.SetAsideFiles())
}

func TestPowerFailureOfOneOfSeveralReplicasIsNoLoss(t *testing.T) {
	require.False(t, newShortenedLog(t, Config{IsReplicated: true}, true).l.HasLostEnd())
}

// lastBaseOffset returns the base offset of the last batch that a read from offset 16 returns.
func (w *integrityLog) lastBaseOffset() int64 {
	r, err := w.l.Read(16, math.MaxInt64, 1<<20, true)
	require.NoError(w.t, err)
	defer r.Records.Release()
	data, err := r.Records.AppendTo(nil)
	require.NoError(w.t, err)
	return int64(binary.BigEndian.Uint64(data[len(data)-w.batchSize:]))
}

func TestSoleReplicaRestoresRaisedLastOffsetFromCheckpoint(t *testing.T) {
	for _, compact := range []bool{false, true} {
		for _, clean := range []bool{false, true} {
			for _, position := range []int{6, 7} { // The offset is raised by 256 or 1.
				w := newIntegrityLog(t, Config{CleanupCompact: compact})
				require.NoError(t, w.s.checkpointAll(highWatermarkFile))
				if clean {
					require.NoError(t, w.s.Close(1))
				}
				w.kill()
				w.flip(11, position, 1)
				for _, start := range []func(){w.open, w.restart} {
					start()
					w.scrub()
					require.Nil(t, w.l.Corruption())
					require.EqualValues(t, 24, w.l.LogEndOffset())
					require.EqualValues(t, 22, w.lastBaseOffset())
				}
			}
		}
	}
}

func TestSoleReplicaWithholdsUncheckpointedLastBatchAfterGap(t *testing.T) {
	w := newIntegrityLog(t, Config{})
	w.kill()
	w.flip(11, 6, 1)
	for _, start := range []func(){w.open, w.restart} {
		start()
		w.s.SetReplicaHooks(ReplicaHooks{
			OnCorruptionChange: func(*Log) {},
			IsSoleReplica:      func(*Log) bool { return true },
		})
		require.EqualValues(t, 20, w.lastBaseOffset())
		for _, offset := range []int64{22, 256 + 22} {
			_, err := w.l.Read(offset, math.MaxInt64, 1<<20, true)
			require.ErrorIs(t, err, ErrCorruptRecords)
		}
		appended, err := w.l.Append(testBatch(t, 2, 2000, "v"), 3, OriginClient, -1)
		require.NoError(t, err)
		r, err := w.l.Read(appended.FirstOffset, math.MaxInt64, 1<<20, true)
		require.NoError(t, err)
		r.Records.Release()
	}
}

func TestSoleReplicaKeepsCopiedGapBeforeLastBatch(t *testing.T) {
	for name, c := range map[string]struct {
		config Config
		clean  bool
		raise  bool
	}{
		"compacted":                {config: Config{CleanupCompact: true}},
		"mirror":                   {config: Config{IsCopy: true}},
		"checkpointed":             {clean: true},
		"checkpointed, and raised": {clean: true, raise: true},
	} {
		w := newIntegrityLog(t, c.config)
		require.NoError(t, w.l.TruncateTo(22))
		require.NoError(t, w.s.checkpointAll(highWatermarkFile))
		batch := w.all[11*w.batchSize:]
		binary.BigEndian.PutUint64(batch, 30)
		_, err := w.l.Append(batch, 3, OriginReplication, -1)
		require.NoError(t, err, name)
		w.l.SetHighWatermark(32)
		if c.clean {
			require.NoError(t, w.s.Close(1))
		}
		if w.kill(); c.raise {
			w.flip(11, 6, 1)
		}
		w.open()
		require.EqualValues(t, 30, w.lastBaseOffset(), name)
	}
}
