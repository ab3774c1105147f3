package logstore

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
)

// TestAKilledBrokerKnowsItsEpoch: it has all that it had, and a broker whose machine lost its power may not.
func TestAKilledBrokerKnowsItsEpoch(t *testing.T) {
	fs := vfs.NewMem()
	s, err := twoDirs(t, fs)
	require.NoError(t, err)
	require.EqualValues(t, -1, s.PreviousBrokerEpoch())
	s.scheduler.stop()
	s.createRunningMarkers()
	s.Registered(7)
	s.refreshRunningMarkers()
	epochAfter := func(unsynced vfs.Unsynced, change func(*vfs.Mem)) int64 {
		clone := fs.CrashClone(vfs.CrashOptions{Unsynced: unsynced})
		change(clone)
		next, err := twoDirs(t, clone)
		require.NoError(t, err)
		defer func() { require.NoError(t, next.Close(-1)) }()
		return next.PreviousBrokerEpoch()
	}
	same := func(*vfs.Mem) {}
	require.EqualValues(t, 7, epochAfter(vfs.KeepAll, same), "a kill")
	require.EqualValues(t, -1, epochAfter(vfs.KeepNone, same), "a power failure")
	require.EqualValues(t, -1, epochAfter(vfs.KeepAll, func(m *vfs.Mem) { require.NoError(t, m.Remove("/b/"+runningMarkerFile)) }), "one directory does not say")
	s.Registered(9) // anew, in the same life
	s.refreshRunningMarkers()
	require.EqualValues(t, 9, epochAfter(vfs.KeepAll, same))
	s.dirs[0].invalidateRunningMarker()
	s.Registered(11)
	s.refreshRunningMarkers()
	require.EqualValues(t, -1, epochAfter(vfs.KeepAll, same), "a damaged directory's marker does not come back")
}

// TestAFullDiskWithoutAMarkerServes: a broker that registers while its disk is full goes on.
func TestAFullDiskWithoutAMarkerServes(t *testing.T) {
	full := false
	s, err := twoDirs(t, vfs.Faulty(vfs.NewMem(), func(op vfs.Op, path string, _ int) error {
		if full && op == vfs.OpWrite && strings.HasSuffix(path, runningMarkerFile) {
			return syscall.ENOSPC
		}
		return nil
	}))
	require.NoError(t, err)
	s.scheduler.stop()
	s.createRunningMarkers()
	full = true
	s.Registered(7)
	s.refreshRunningMarkers()
	for _, d := range s.dirs {
		require.NoError(t, d.checkOnline())
	}
}

// TestAStartThatComesToNothingKeepsTheEpoch: a broker that found no controller has written nothing, and is as eligible as before.
func TestAStartThatComesToNothingKeepsTheEpoch(t *testing.T) {
	fs := vfs.NewMem()
	open := func(fs vfs.FS) *Store {
		s, err := twoDirs(t, fs)
		require.NoError(t, err)
		return s
	}
	s := open(fs)
	s.Registered(7)
	require.NoError(t, s.Close(7))
	for _, dir := range []string{"/a/", "/b/"} { // the machine was started anew
		require.NoError(t, fs.Remove(dir+runningMarkerFile))
	}
	s = open(fs)
	killed := open(fs.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll}))
	require.EqualValues(t, 7, killed.PreviousBrokerEpoch(), "it was killed")
	require.NoError(t, killed.Close(-1))
	require.NoError(t, s.Close(-1))
	s = open(fs)
	require.EqualValues(t, 7, s.PreviousBrokerEpoch(), "it was stopped")
	require.NoError(t, s.Close(-1))
}
