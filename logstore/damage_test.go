package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
	"minikafka/protocol"
)

// indexed is a log of several segments, each with all of its indexes: transaction i of producer 7 is aborted at offset 2i+1.
func indexed(t *testing.T, fs vfs.FS, segments int) (*Store, *Log) {
	t.Helper()
	s, err := testStore(t, fs, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{SegmentBytes: 1000, IndexIntervalBytes: 100})
	require.NoError(t, err)
	for i := int32(0); len(l.segments()) <= segments; i++ {
		for _, b := range [][]byte{txnBatch(t, 7, i), protocol.AppendMarker(nil, 7, 0, protocol.Marker{Commit: false}, 1000+int64(i))} {
			_, err := l.Append(b, 0, OriginCoordinator, -1)
			require.NoError(t, err)
		}
	}
	require.NoError(t, l.Flush())
	return s, l
}

// TestTruncationRebuildsDamagedIndexes truncates into a closed segment whose files were damaged while the log was open.
func TestTruncationRebuildsDamagedIndexes(t *testing.T) {
	shifted := func(data []byte) []byte { // entries increase, and point into the middle of batches
		data = bytes.Clone(data)
		for at := 4; at < len(data); at += offsetEntrySize {
			binary.BigEndian.PutUint32(data[at:], binary.BigEndian.Uint32(data[at:])+1)
		}
		return data
	}
	for name, damage := range map[string]func(data []byte) []byte{
		"garbage": func([]byte) []byte { return []byte("garbage") },
		"gone":    func([]byte) []byte { return nil },
		"shifted": shifted,
	} {
		for _, suffix := range []string{indexSuffix, timeIndexSuffix, txnIndexSuffix} {
			if name == "shifted" && suffix != indexSuffix || name == "gone" && suffix == txnIndexSuffix {
				continue // a missing one has no rows
			}
			t.Run(name+suffix, func(t *testing.T) {
				mem := vfs.NewMem()
				s, l := indexed(t, mem, 3)
				second := l.segments()[1]
				second.indexMu.Lock()
				second.txnIndex = nil // as after a restart: the file has it
				second.indexMu.Unlock()
				path := second.filePath(suffix)
				data, err := mem.ReadFile(path)
				require.NoError(t, err)
				require.NoError(t, mem.Remove(path))
				if data = damage(data); data != nil {
					put(t, mem, path, data)
				}
				to := l.segments()[2].base - 2
				require.NoError(t, l.TruncateTo(to))
				require.Equal(t, to, l.LogEndOffset())
				list, err := l.abortedTxns(second.base, upTo(to))
				require.NoError(t, err)
				require.Len(t, list, int(to/2-second.base/2), "markers have odd offsets")
				_, err = l.Append(testBatch(t, 1, 9000, "behind the cut"), 0, OriginCoordinator, -1)
				require.NoError(t, err)
				require.NoError(t, s.Close(1))
				verify(t, mem, "/d/crash-0")
			})
		}
	}
}

func TestReaderRebuildsADamagedTransactionIndex(t *testing.T) {
	mem := vfs.NewMem()
	s, l := indexed(t, mem, 3)
	require.NoError(t, s.Close(1))
	second := l.segments()[1]
	put(t, mem, second.filePath(txnIndexSuffix), []byte("garbage"))
	s, err := testStore(t, mem, Options{DefaultConfig: *l.config.Load()})
	require.NoError(t, err)
	l = s.Log(crashTP)
	list, err := l.abortedTxns(0, upTo(l.LogEndOffset()))
	require.NoError(t, err)
	require.Len(t, list, int(l.LogEndOffset())/2)
	require.NoError(t, s.Close(2))
	_, err = loadTxnIndex(mem, second.filePath(txnIndexSuffix), second.base)
	require.NoError(t, err, "the file is right again")
}

func TestDiskErrorDuringATruncationTakesTheDirectoryOffline(t *testing.T) {
	mem := vfs.NewMem()
	broken := ""
	s, l := indexed(t, vfs.Faulty(mem, func(op vfs.Op, name string, _ int) error {
		if broken != "" && op != vfs.OpRead && strings.Contains(name, broken) {
			return errors.New("disk is broken")
		}
		return nil
	}), 2)
	s.scheduler.stop()
	require.NoError(t, l.AssignEpoch(5, l.LogEndOffset())) // an epoch without records goes at a truncation
	broken = epochsFile
	require.ErrorIs(t, l.TruncateTo(l.LogEndOffset()), ErrStorage)
	require.ErrorIs(t, l.logDir().checkOnline(), ErrStorage)
	broken = ""
}

// TestCorruptLogKeepsEveryFile: who mends the records must find the rest as it was.
func TestCorruptLogKeepsEveryFile(t *testing.T) {
	mem := vfs.NewMem()
	s, l := indexed(t, mem, 1)
	s.scheduler.stop()
	clone := mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone}) // after a kill alone this segment would not be read
	path := l.segments()[0].filePath(logSuffix)
	data, err := clone.ReadFile(path)
	require.NoError(t, err)
	data[len(data)/2] ^= 1
	put(t, clone, path, data)
	before := contents(t, clone, "/d/crash-0")

	s, err = testStore(t, clone, Options{})
	require.NoError(t, err)
	var corrupt *CorruptError
	require.ErrorAs(t, s.Log(crashTP).checkOnline(), &corrupt)
	require.NoError(t, s.Close(1))
	require.Equal(t, before, contents(t, clone, "/d/crash-0"))
}

func contents(t *testing.T, fs vfs.FS, dir string) map[string]string {
	t.Helper()
	entries, err := fs.ReadDir(dir)
	require.NoError(t, err)
	files := map[string]string{}
	for _, e := range entries {
		data, err := fs.ReadFile(dir + "/" + e.Name())
		require.NoError(t, err)
		files[e.Name()] = string(data)
	}
	return files
}

// TestTruncationThatMeetsADamagedBatchHarmsNoOtherLog: the producers' state is made anew from the batches that stay.
func TestTruncationThatMeetsADamagedBatchHarmsNoOtherLog(t *testing.T) {
	mem := vfs.NewMem()
	s, l := indexed(t, mem, 1)
	l.SetConfig(Config{IndexIntervalBytes: 100})
	for i := range int32(20) {
		_, err := l.Append(txnBatch(t, 8, i), 0, OriginCoordinator, -1)
		require.NoError(t, err)
	}
	path := l.segments().active().filePath(logSuffix)
	data, err := mem.ReadFile(path)
	require.NoError(t, err)
	data[16] = 99 // the first batch's magic
	put(t, mem, path, data)
	require.ErrorIs(t, l.TruncateTo(l.LogEndOffset()-1), ErrStorage)
	var corrupt *CorruptError
	require.ErrorAs(t, l.Usable(), &corrupt)
	require.NoError(t, l.logDir().checkOnline())
	require.NoError(t, s.Close(1))
}

// TestLargestTimestampComesFromTheEndOfTheTimeIndex, as retention asks for it of each log after a start. A page of the disk that went bad
// must not make a segment look old.
func TestLargestTimestampComesFromTheEndOfTheTimeIndex(t *testing.T) {
	mem := vfs.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{IndexIntervalBytes: 1})
	require.NoError(t, err)
	for i := range int64(3000) {
		_, err := l.Append(testBatch(t, 1, 1000+i, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
	}
	l.SetConfig(Config{SegmentBytes: 200})
	_, err = l.Append(testBatch(t, 1, 5000, "v"), 0, OriginClient, -1)
	require.NoError(t, err)
	require.Len(t, l.segments(), 2)
	require.NoError(t, s.Close(1))
	path := l.segments()[0].filePath(timeIndexSuffix)
	whole, err := mem.ReadFile(path)
	require.NoError(t, err)
	last := len(whole) &^ 4095 // where the last page begins
	for name, damage := range map[string]func(data []byte) []byte{
		"whole":           func(data []byte) []byte { return data },
		"a bit":           func(data []byte) []byte { data[len(data)-timeEntrySize+6] ^= 8; return data },
		"an older page":   func(data []byte) []byte { copy(data[last:], whole[last-6*4096:]); return data },
		"half an entry":   func(data []byte) []byte { return data[:len(data)-6] },
		"room at its end": func(data []byte) []byte { return append(data, make([]byte, 100*timeEntrySize)...) },
		"gone":            func([]byte) []byte { return nil },
	} {
		put(t, mem, path, damage(bytes.Clone(whole)))
		counter := &readCounter{FS: mem}
		s, err := testStore(t, counter, Options{})
		require.NoError(t, err)
		before := counter.bytes.Load()
		ts, err := s.Log(crashTP).segments()[0].largestTimestamp()
		require.NoError(t, err)
		require.EqualValues(t, 3999, ts, name)
		if name == "whole" {
			require.LessOrEqual(t, counter.bytes.Load()-before, int64(8<<10))
		}
		require.NoError(t, s.Close(1))
	}
}
