package logstore

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
)

// smallDisk is a file system of 8 GiB with as much free as the test says.
type smallDisk struct {
	vfs.FS
	free atomic.Int64
}

func (d *smallDisk) Space(string) (total, usable int64, err error) {
	return 8 << 30, d.free.Load(), nil
}

// TestAFullDiskRefusesClientsUntilThereIsRoom: the directory stays online, and coordinators go on for a while.
func TestAFullDiskRefusesClientsUntilThereIsRoom(t *testing.T) {
	disk := &smallDisk{FS: vfs.NewMem()}
	disk.free.Store(diskReserveBytes + 100)
	s, err := testStore(t, disk, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	send := func(origin Origin) error {
		_, err := l.Append(testBatch(t, 1, 1000, "value"), 0, origin, -1)
		return err
	}
	require.NoError(t, send(OriginClient))
	disk.free.Store(diskReserveBytes)
	require.ErrorIs(t, send(OriginClient), ErrNoRoom)
	require.NoError(t, send(OriginCoordinator))
	require.True(t, l.HasRoom())
	disk.free.Store(diskReserveBytes / 3)
	require.False(t, l.HasRoom())

	disk.free.Store(diskReserveBytes + 2*spaceCheckIntervalBytes)
	require.NoError(t, send(OriginClient))
	require.True(t, l.HasRoom())
	require.EqualValues(t, 3, l.LogEndOffset())
	readAll(t, l)
	require.NoError(t, s.Close(1))
}

// TestAFullDiskIsSeenWhileItFills: what others write counts too, within spaceCheckIntervalBytes bytes of ours.
func TestAFullDiskIsSeenWhileItFills(t *testing.T) {
	disk := &smallDisk{FS: vfs.NewMem()}
	disk.free.Store(1 << 30)
	s, err := testStore(t, disk, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	batch, sent := testBatch(t, 1, 1000, string(make([]byte, 1<<20))), 0
	for ; err == nil; sent++ {
		disk.free.Store(diskReserveBytes)
		_, err = l.Append(batch, 0, OriginClient, -1)
	}
	require.ErrorIs(t, err, ErrNoRoom)
	require.LessOrEqual(t, sent, spaceCheckIntervalBytes>>20+1)
	require.NoError(t, s.Close(1))
}

// dirtyLog has something to compact, as soon as somebody asks for it.
func dirtyLog(t *testing.T, disk vfs.FS) (*Store, *Log) {
	t.Helper()
	at := clock.NewManual(time.UnixMilli(1_700_000_000_000))
	s, err := testStore(t, disk, Options{Clock: at, Cleaner: CleanerConfig{Disabled: true}})
	require.NoError(t, err)
	l, err := s.Create(compactTP, UUID{1}, compactConfig())
	require.NoError(t, err)
	for i := range 100 {
		fill(t, l, at, i)
	}
	return s, l
}

// TestCompactionWaitsWhileADiskIsFull: what has no room now is not tried again at once, and nobody else waits for it.
func TestCompactionWaitsWhileADiskIsFull(t *testing.T) {
	disk := &smallDisk{FS: vfs.NewMem()}
	disk.free.Store(2 << 30)
	s, l := dirtyLog(t, disk)
	disk.free.Store(diskReserveBytes)
	require.True(t, s.cleaner.cleanDirtiest())
	require.EqualValues(t, 0, l.cleanedTo.Load())
	require.False(t, s.cleaner.cleanDirtiest())
	disk.free.Store(2 << 30)
	s.cleaner.cleanAll()
	require.Positive(t, l.cleanedTo.Load())
	require.NoError(t, s.Close(1))
}

// TestCompactionStopsWhenADiskFills: its copy takes nothing of what clients have to leave free. They write on beside it, into
// the room that was there for both when it began.
func TestCompactionStopsWhenADiskFills(t *testing.T) {
	disk, written := &smallDisk{}, 0
	disk.free.Store(2 << 30)
	disk.FS = vfs.Faulty(vfs.NewMem(), func(op vfs.Op, name string, _ int) error {
		if strings.HasSuffix(name, logSuffix+cleanedSuffix) {
			disk.free.Store(diskReserveBytes)
			if op == vfs.OpWrite {
				written++
			}
		}
		return nil
	})
	s, l := dirtyLog(t, disk)
	require.True(t, s.cleaner.cleanDirtiest())
	require.Zero(t, written)
	require.EqualValues(t, 0, l.cleanedTo.Load())
	require.False(t, s.cleaner.cleanDirtiest(), "it waits")
	require.NoError(t, s.Close(1))
}
