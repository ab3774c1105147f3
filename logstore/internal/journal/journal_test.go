package journal

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
)

const (
	testPath         = "/journal"
	testID, testSalt = 7, 0x0123456789abcdef
)

// testJournal is a Writer with the smallest ring, and the entries that it must contain.
type testJournal struct {
	*Writer
	t     testing.TB
	mem   *vfs.Mem
	rule  vfs.FaultRule // May be nil.
	live  []Entry
	count int64
}

func newTestJournal(t testing.TB) *testJournal {
	j := &testJournal{t: t, mem: vfs.NewMem()}
	disk := vfs.Faulty(j.mem, func(op vfs.Op, name string, n int) error {
		if j.rule == nil {
			return nil
		}
		return j.rule(op, name, n)
	})
	var err error
	j.Writer, err = Create(disk, testPath, testID, testSalt, MinSize)
	require.NoError(t, err)
	return j
}

// commit commits a frame whose one entry has size bytes of data.
func (j *testJournal) commit(size int64) error {
	j.count++
	data := bytes.Repeat([]byte{byte(j.count) | 1}, int(size))
	return j.commitEntry(Entry{Log: "t-0", Token: 1, Segment: 2, Position: j.count, Data: data})
}

func (j *testJournal) commitEntry(e Entry) error {
	var f Frame
	require.NoError(j.t, f.Add(e, len(e.Data), func(data []byte) error { copy(data, e.Data); return nil }))
	require.Equal(j.t, EntrySize(e.Log, int64(len(e.Data))), f.Size())
	err := j.Commit(&f)
	if err == nil {
		j.live = append(j.live, e)
	}
	return err
}

func (j *testJournal) releaseAll() {
	require.NoError(j.t, j.Release(j.End()))
	j.live = nil
}

func (j *testJournal) file() []byte {
	data, err := j.mem.ReadFile(testPath)
	require.NoError(j.t, err)
	return data
}

func readBytes(t testing.TB, data []byte) (Contents, error) {
	mem := vfs.NewMem()
	f, err := mem.OpenFile(testPath, os.O_WRONLY|os.O_CREATE, 0o644)
	require.NoError(t, err)
	_, err = f.WriteAt(data, 0)
	require.NoError(t, err)
	return Read(mem, testPath)
}

func equalEntries(a, b []Entry) bool {
	return slices.EqualFunc(a, b, func(a, b Entry) bool {
		hasSameSource := a.Log == b.Log && a.Token == b.Token && a.Segment == b.Segment
		return hasSameSource && a.Position == b.Position && bytes.Equal(a.Data, b.Data)
	})
}

// Commits of every size up to Capacity alternate with releases, some of which come only when the ring is full.
func TestCrashLeavesEntriesOfLastOrCurrentWrite(t *testing.T) {
	j, r := newTestJournal(t), rand.New(rand.NewPCG(1, 0))
	var crashed []*vfs.Mem
	j.rule = func(op vfs.Op, _ string, n int) error {
		if op == vfs.OpSync {
			for _, unsynced := range []vfs.Unsynced{vfs.KeepNone, vfs.KeepRandom} {
				crashed = append(crashed, j.mem.CrashClone(vfs.CrashOptions{Unsynced: unsynced, Seed: uint64(n)}))
			}
		}
		return nil
	}
	mark, marked, timesFull := j.End(), 0, 0
	for step := range 400 {
		before, capacity := j.live, j.Capacity()-EntrySize("t-0", 0)
		if capacity < 0 {
			timesFull++
			require.True(t, j.IsHalfFull(), "a full ring must ask for a release")
		}
		switch k := r.IntN(20); {
		case capacity < 0 || k == 0:
			require.NoError(t, j.Release(mark), "step %d", step)
			j.live = j.live[marked:]
			mark, marked = j.End(), len(j.live)
		case k < 8:
			require.NoError(t, j.commit(capacity), "step %d", step)
		default:
			require.NoError(t, j.commit(r.Int64N(capacity+1)), "step %d", step)
		}
		for _, disk := range crashed {
			c, err := Read(disk, testPath)
			require.NoError(t, err, "step %d", step)
			require.True(t, equalEntries(c.Entries, before) || equalEntries(c.Entries, j.live), "step %d", step)
		}
		crashed = nil
		c, err := Read(j.mem.CrashClone(vfs.CrashOptions{}), testPath)
		require.NoError(t, err)
		require.True(t, equalEntries(c.Entries, j.live), "step %d", step)
	}
	require.Greater(t, j.end.position, 3*j.ringSize)
	require.Positive(t, timesFull)
	require.Len(t, j.file(), pageSize+MinSize)
}

func TestFlippedBitIsDamageOnlyInHeaderAndLiveFramesBeforeNewest(t *testing.T) {
	j := newTestJournal(t)
	require.NoError(t, j.commit(5))
	dead := j.End()
	require.NoError(t, j.commit(5))
	require.NoError(t, j.Release(dead))
	j.live = j.live[1:]
	require.NoError(t, j.commit(5))
	newest := j.End()
	require.NoError(t, j.commit(5))
	data := j.file()
	for i := range pageSize + j.end.position + 8 {
		if i > headerSize && i < pageSize {
			continue
		}
		data[i] ^= 1 << (i % 8)
		c, err := readBytes(t, data)
		data[i] ^= 1 << (i % 8)
		switch position := i - pageSize; {
		case i < headerSize:
			require.ErrorIs(t, err, ErrCorrupt, "byte %d", i)
		case position < dead.position || position >= j.end.position:
			require.NoError(t, err, "byte %d", i)
			require.Equal(t, j.live, c.Entries, "byte %d", i)
		case position >= newest.position:
			require.NoError(t, err, "byte %d", i)
			require.Equal(t, j.live[:2], c.Entries, "byte %d", i)
		default:
			require.ErrorIs(t, err, ErrCorrupt, "byte %d", i)
			require.Subset(t, j.live, c.Entries, "byte %d", i)
			require.GreaterOrEqual(t, len(c.Entries), 2, "byte %d must damage only its frame", i)
		}
	}
}

func TestTruncatedOrZeroedFileIsDamaged(t *testing.T) {
	j := newTestJournal(t)
	require.NoError(t, j.commit(5))
	data := j.file()
	for name, damaged := range map[string][]byte{
		"empty":             nil,
		"partial header":    data[:headerSize-1],
		"only header":       data[:headerSize],
		"without last byte": data[:len(data)-1],
		"zeroed":            make([]byte, len(data)),
		"zeroed ring":       append(slices.Clone(data[:pageSize]), make([]byte, MinSize)...),
	} {
		_, err := readBytes(t, damaged)
		require.ErrorIs(t, err, ErrCorrupt, name)
	}
	c, err := readBytes(t, Empty(testID))
	require.NoError(t, err)
	require.Equal(t, Contents{ID: testID, IsEmpty: true}, c)
}

func TestOnlyReadErrorOfDiskIsDamage(t *testing.T) {
	j := newTestJournal(t)
	_, err := Read(vfs.Faulty(j.mem, vfs.FailNth(vfs.OpRead, testPath, 1, true, syscall.EIO)), testPath)
	require.ErrorIs(t, err, ErrCorrupt)
	_, err = Read(vfs.Faulty(j.mem, vfs.FailNth(vfs.OpOpen, testPath, 1, true, fs.ErrPermission)), testPath)
	require.ErrorIs(t, err, fs.ErrPermission)
	require.NotErrorIs(t, err, ErrCorrupt)
}

func TestRecordThatContainsFrameIsNotTakenForOne(t *testing.T) {
	j := newTestJournal(t)
	require.NoError(t, j.commitEntry(Entry{Log: "t-0", Data: new(Frame).seal(testSalt+1, 100, 100)}))
	require.NoError(t, j.commit(5))
	c, err := Read(j.mem, testPath)
	require.NoError(t, err)
	require.Equal(t, j.live, c.Entries)
}

func TestFailedFillAddsNoEntry(t *testing.T) {
	var f Frame
	require.ErrorIs(t, f.Add(Entry{Log: "t-0"}, 10, func([]byte) error { return syscall.EIO }), syscall.EIO)
	require.Zero(t, f.Size())
}

func TestWriterFailsPermanentlyAfterIOError(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpWrite, vfs.OpSync} {
		j := newTestJournal(t)
		j.rule = vfs.FailNth(op, testPath, 1, false, syscall.EIO)
		require.ErrorIs(t, j.commit(5), syscall.EIO)
		require.ErrorIs(t, j.commit(5), syscall.EIO)
		require.ErrorIs(t, j.Release(j.End()), syscall.EIO)
	}
}

// The failed write stores its entire frame at the start of the ring. The next frame has the same sequence number, but
// still fits at the end.
func TestFrameOfFailedWriteDoesNotHideNextCommit(t *testing.T) {
	j := newTestJournal(t)
	for j.end.position < j.ringSize-500 {
		require.NoError(t, j.commit(200))
		j.releaseAll()
	}
	j.rule = vfs.FailNth(vfs.OpWrite, testPath, 1, false, errors.Join(vfs.ErrTorn, syscall.ENOSPC))
	require.ErrorIs(t, j.commit(1000), ErrNotWritten)
	require.NoError(t, j.commit(5))
	require.Less(t, j.end.position, j.ringSize)
	c, err := Read(j.mem.CrashClone(vfs.CrashOptions{}), testPath)
	require.NoError(t, err)
	require.Contains(t, c.Entries, j.live[0])
}

func TestFailedCreationKeepsPreviousJournal(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpOpen, vfs.OpWrite, vfs.OpSync, vfs.OpRename} {
		j := newTestJournal(t)
		disk := vfs.Faulty(j.mem, vfs.FailNth(op, testPath, 1, true, syscall.ENOSPC))
		_, err := Create(disk, testPath, testID+1, testSalt, MinSize)
		require.ErrorIs(t, err, syscall.ENOSPC, op)
		c, err := Read(j.mem, testPath)
		require.NoError(t, err, op)
		require.EqualValues(t, testID, c.ID, op)
		files, err := j.mem.ReadDir("/")
		require.NoError(t, err)
		require.Len(t, files, 1, "%s: the temporary file must be deleted", op)
	}
}

// FuzzRead reads raw as a file, as a ring, and as the payload of an intact frame, which mutations rarely produce.
func FuzzRead(f *testing.F) {
	j := newTestJournal(f)
	require.NoError(f, errors.Join(j.commit(5), j.Release(j.End()), j.commit(0), j.commit(9)))
	ring := j.file()[pageSize : pageSize+j.end.position]
	f.Add(ring, uint64(0), uint64(0))
	f.Add(ring[len(ring)-int(EntrySize("t-0", 9)):], uint64(3), uint64(3))
	f.Add(Empty(testID), ^uint64(0), uint64(1))
	f.Fuzz(func(t *testing.T, raw []byte, sequence, firstLive uint64) {
		withRing := func(ring []byte) []byte {
			file := make([]byte, pageSize)
			copy(file, header{testID, testSalt, int64(len(ring))}.encode())
			return slices.Concat(file, ring)
		}
		frame := Frame{buf: append(withHeader(nil), raw...)}
		for _, file := range [][]byte{raw, withRing(raw), withRing(frame.seal(testSalt, sequence, firstLive))} {
			c, err := readBytes(t, file)
			if err != nil {
				require.ErrorIs(t, err, ErrCorrupt)
			}
			var encoded Frame
			for _, e := range c.Entries {
				encoded.Reset()
				require.NoError(t, encoded.Add(e, len(e.Data), func(b []byte) error { copy(b, e.Data); return nil }))
				require.True(t, bytes.Contains(raw, encoded.buf[frameHeaderSize:]), "the input has no entry %v", e)
			}
		}
	})
}
