package logstore

import (
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
)

// TestCompactedLogOpensWithoutTheCleanersCheckpoint: compaction leaves offsets out between segments, and the checkpoint file that
// says so knows nothing of a log that was put aside. Others remove the file, or bring logs from elsewhere.
func TestCompactedLogOpensWithoutTheCleanersCheckpoint(t *testing.T) {
	for name, lose := range map[string]func(w *compactWorld){
		"stray": func(w *compactWorld) {
			require.NoError(t, w.s.MarkStray(compactTP))
			require.NoError(t, w.s.Close(1))
			w.start(w.fs)
			require.Nil(t, w.l)
			require.NoError(t, w.s.TakeBack(compactTP, UUID{1}))
		},
		"file removed": func(w *compactWorld) {
			w.fs = w.fs.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone})
			require.NoError(t, w.fs.Remove("/d/"+cleanerFile))
			w.start(w.fs)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCompactWorld(t, 1)
			for i := range 200 {
				w.one(fmt.Sprint("key ", i%40))
			}
			w.clean()
			require.NoError(t, w.l.Flush())
			end := w.l.LogEndOffset()
			lose(w)
			for range 2 {
				w.l = w.s.Log(compactTP)
				require.NoError(t, w.l.checkOnline())
				require.Equal(t, end, w.l.LogEndOffset())
				w.l.SetHighWatermark(end)
				w.check(w.l)
				require.NoError(t, w.l.Flush())
				w.start(w.fs.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone})) // the next start knows as little
			}
		})
	}
}

// TestDeletedRecordsOfALogThatIsTakenBackStayDeleted: its directory was away while a topic of the same name had a larger log in another.
func TestDeletedRecordsOfALogThatIsTakenBackStayDeleted(t *testing.T) {
	mem := vfs.NewMem()
	open := func(dirs ...string) *Store {
		s, err := testStore(t, mem, Options{Dirs: dirs, ClusterID: "c"})
		require.NoError(t, err)
		return s
	}
	for _, made := range []struct {
		dir     string
		topic   byte
		records int
	}{{"/old", 1, 50}, {"/new", 2, 10}} {
		s := open(made.dir)
		l, err := s.Create(crashTP, UUID{made.topic}, Config{})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, made.records, 1, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
		l.SetHighWatermark(10)
		require.NoError(t, l.IncrementLogStartOffset(7))
		require.NoError(t, s.Close(1))
	}
	s := open("/old", "/new")
	require.Equal(t, UUID{1}, s.Log(crashTP).TopicID())
	require.NoError(t, s.MarkStray(crashTP))
	require.NoError(t, s.TakeBack(crashTP, UUID{2}))
	require.Equal(t, UUID{2}, s.Log(crashTP).TopicID())
	require.EqualValues(t, 7, s.Log(crashTP).LogStartOffset())
	require.NoError(t, s.Close(1))
}

// TestAStartThatFindsALogTwiceLeavesTheMarkersOfACleanStop: without them the next start would read all logs, and the broker would not be eligible.
func TestAStartThatFindsALogTwiceLeavesTheMarkersOfACleanStop(t *testing.T) {
	mem, dirs := vfs.NewMem(), []string{"/a", "/b"}
	for _, dir := range dirs {
		s, err := testStore(t, mem, Options{Dirs: []string{dir}, ClusterID: "c"})
		require.NoError(t, err)
		l, err := s.Create(crashTP, UUID{1}, Config{})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, 1, 1, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
		require.NoError(t, s.Close(1))
	}
	_, err := testStore(t, mem, Options{Dirs: dirs, ClusterID: "c"})
	require.ErrorContains(t, err, "is in two log directories")
	for _, dir := range dirs {
		clean, _, err := readCleanShutdown(mem, dir)
		require.NoError(t, err)
		require.True(t, clean, dir)
	}
}

// TestOfTwoLogsOneWithoutItsIDGoesIfItIsEmpty: a power failure may take the id of a new log. Of its records nobody knows the topic.
func TestOfTwoLogsOneWithoutItsIDGoesIfItIsEmpty(t *testing.T) {
	for name, lose := range map[string]func(mem *vfs.Mem, path string) error{
		"gone": func(mem *vfs.Mem, path string) error { return mem.Remove(path) },
		"torn": func(mem *vfs.Mem, path string) error { return WriteAtomic(mem, path, []byte("vers")) },
	} {
		for variant := range 8 {
			written := map[string]bool{"/known": variant&1 != 0, "/lost": variant&2 != 0}
			dirs := [][]string{{"/known", "/lost"}, {"/lost", "/known"}}[variant>>2]
			mem := vfs.NewMem()
			for i, dir := range []string{"/known", "/lost"} {
				s, err := testStore(t, mem, Options{Dirs: []string{dir}, ClusterID: "c"})
				require.NoError(t, err)
				l, err := s.Create(crashTP, UUID{byte(1 + i)}, Config{})
				require.NoError(t, err)
				if written[dir] {
					_, err = l.Append(testBatch(t, 1, 1, "v"), 0, OriginClient, -1)
					require.NoError(t, err)
				}
				require.NoError(t, s.Close(1))
			}
			require.NoError(t, lose(mem, "/lost/"+crashTP.dirName()+"/"+partitionMetadataFile))
			s, err := testStore(t, mem, Options{Dirs: dirs, ClusterID: "c"})
			if written["/lost"] {
				require.ErrorContains(t, err, "is in two log directories", "%s %v %v", name, dirs, written)
				continue
			}
			require.NoError(t, err, "%s %v %v", name, dirs, written)
			require.Equal(t, UUID{1}, s.Log(crashTP).TopicID(), "%s %v %v", name, dirs, written)
			require.NoError(t, s.Close(1))
		}
	}
}

func TestADeletedLogDoesNotComeBackBesideItsSuccessor(t *testing.T) {
	mem := vfs.NewMem()
	s, err := testStore(t, mem, Options{Dirs: []string{"/old", "/new"}, ClusterID: "c"})
	require.NoError(t, err)
	for i, dir := range []string{"/old", "/new"} {
		require.NoError(t, s.Delete(crashTP))
		s.Want(crashTP, dir)
		l, err := s.Create(crashTP, UUID{byte(1 + i)}, Config{FileDeleteDelay: time.Hour})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, 1, 1, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
		require.NoError(t, l.Flush())
	}
	after := mem.CrashClone(vfs.CrashOptions{})
	require.NoError(t, s.Close(1))
	_, err = after.ReadDir("/new/" + crashTP.dirName())
	require.NoError(t, err)
	_, err = after.ReadDir("/old/" + crashTP.dirName())
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// strayBesideSuccessor has a stray of topic 1 with 5 records, and the log of topic 2, which begins at offset 7, under the same name.
func strayBesideSuccessor(t *testing.T) *vfs.Mem {
	mem := vfs.NewMem()
	s, err := testStore(t, mem, Options{Dirs: []string{"/d"}, ClusterID: "c"})
	require.NoError(t, err)
	var l *Log
	for i, records := range []int{5, 10} {
		require.NoError(t, s.MarkStray(crashTP))
		l, err = s.Create(crashTP, UUID{byte(1 + i)}, Config{})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, records, 1, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
		require.NoError(t, l.Flush())
	}
	l.SetHighWatermark(10)
	require.NoError(t, l.IncrementLogStartOffset(7))
	require.NoError(t, s.Close(1))
	return mem
}

// Checkpoint files know a log by its name alone.
func TestALogThatIsTakenBackDoesNotGetTheCheckpointsOfItsSuccessor(t *testing.T) {
	mem := strayBesideSuccessor(t)
	s, err := testStore(t, mem, Options{Dirs: []string{"/d"}, ClusterID: "c"})
	require.NoError(t, err)
	require.NoError(t, s.MarkStray(crashTP))
	require.NoError(t, s.TakeBack(crashTP, UUID{1}))
	after := mem.CrashClone(vfs.CrashOptions{})
	require.NoError(t, s.Close(1))

	s, err = testStore(t, after, Options{Dirs: []string{"/d"}, ClusterID: "c"})
	require.NoError(t, err)
	l := s.Log(crashTP)
	require.NoError(t, l.checkOnline())
	require.Equal(t, UUID{1}, l.TopicID())
	require.Zero(t, l.LogStartOffset())
	require.EqualValues(t, 5, l.LogEndOffset())
	require.NoError(t, s.Close(1))
}

// Else the partition would begin anew at offset 0, and never take its records back.
func TestAStrayThatCannotBeReadIsNotTakenForAnotherTopics(t *testing.T) {
	broken := vfs.Faulty(strayBesideSuccessor(t), func(_ vfs.Op, name string, _ int) error {
		if strings.HasSuffix(name, strayDirSuffix+"/"+partitionMetadataFile) {
			return syscall.EIO
		}
		return nil
	})
	s, err := testStore(t, broken, Options{Dirs: []string{"/d"}, ClusterID: "c"})
	require.NoError(t, err)
	require.NoError(t, s.TakeBack(crashTP, UUID{2}), "a log with records needs no stray")
	require.NoError(t, s.Close(1))

	s, err = testStore(t, broken, Options{Dirs: []string{"/d"}, ClusterID: "c"})
	require.NoError(t, err)
	require.NoError(t, s.MarkStray(crashTP))
	for range 2 {
		require.ErrorIs(t, s.TakeBack(crashTP, UUID{1}), syscall.EIO)
	}
	require.NoError(t, s.Close(1))
}

func TestAPartitionDoesNotBeginAnewWhileTheDirectoryOfItsStrayIsOffline(t *testing.T) {
	s, err := testStore(t, strayBesideSuccessor(t), Options{Dirs: []string{"/d", "/other"}, ClusterID: "c"})
	require.NoError(t, err)
	require.NoError(t, s.MarkStray(crashTP))
	s.dirByPath("/d").markOffline(syscall.EIO)
	require.ErrorIs(t, s.TakeBack(crashTP, UUID{1}), ErrStorage)
	require.NoError(t, s.TakeBack(crashTP, UUID{3}), "a topic of which it has nothing")
	_ = s.Close(1)
}

// On a disk that was unmounted all names are gone. That is not an operator who has removed the stray.
func TestAPartitionDoesNotBeginAnewWhileTheDiskOfItsStrayIsGone(t *testing.T) {
	for _, failed := range []bool{false, true} {
		mem := strayBesideSuccessor(t)
		s, err := testStore(t, mem, Options{Dirs: []string{"/d", "/other"}, ClusterID: "c"})
		require.NoError(t, err)
		require.NoError(t, s.MarkStray(crashTP))
		require.NoError(t, mem.RemoveAll(s.strays[crashTP][0].path))
		if failed {
			s.dirByPath("/d").markOffline(fs.ErrNotExist)
			require.ErrorIs(t, s.TakeBack(crashTP, UUID{1}), ErrStorage)
		} else {
			require.NoError(t, s.TakeBack(crashTP, UUID{1}))
		}
		_ = s.Close(1)
	}
}

// A stray may have met a power failure, and no start has read it since.
func TestAStartAfterAKillDoesNotTrustALogThatWasTakenBack(t *testing.T) {
	s, err := testStore(t, strayBesideSuccessor(t), Options{Dirs: []string{"/d"}, ClusterID: "c"})
	require.NoError(t, err)
	trusted := func() bool {
		s.createRunningMarkers()
		_, err := s.opts.FS.Stat("/d/" + runningMarkerFile)
		return err == nil
	}
	require.NoError(t, s.MarkStray(crashTP))
	require.True(t, trusted())
	require.NoError(t, s.TakeBack(crashTP, UUID{1}))
	require.False(t, trusted())
	require.NoError(t, s.Close(1))
}
