//go:build powerloss

package killtest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
	"minikafka/compat-tests/loopdisk"
)

// TestRecordThatAPowerLossTookDoesNotComeBack: ext4 writes a file's pages and its size at different times. One power failure
// keeps a page and not the size, so a record lies beyond the file's end. The next keeps the size and not the page. The old record
// must not stand where a newer one was acknowledged.
func TestRecordThatAPowerLossTookDoesNotComeBack(t *testing.T) {
	d := loopdisk.New(t, 256)
	broker, err := brokerproc.New(t.TempDir(), "log.dirs="+filepath.Join(d.Dir, "data"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Kill() })
	require.NoError(t, broker.Run())
	file := filepath.Join(d.Dir, "data", "back-0", "00000000000000000000.log")
	produce := func(value string) {
		cl, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr), kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()))
		require.NoError(t, err)
		defer cl.Close()
		require.NoError(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "back", Value: []byte(value)}).FirstErr())
	}
	survives := func(value string) bool {
		require.NoError(t, d.CutPower())
		require.NoError(t, broker.Kill())
		d.Remount()
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, broker.Run())
		return bytes.Contains(data, []byte(value))
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr))
	require.NoError(t, err)
	_, err = kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, nil, "back")
	require.NoError(t, err)
	cl.Close()

	// The journal is written when it likes, and then the record is not lost: so this may take another try.
	var old string
	for try := 'a'; old == "" || survives(old); try++ {
		require.Less(t, try, 'k', "no power failure lost the record: the test tests nothing")
		produce("first")
		require.NoError(t, exec.Command("sync", "-f", d.Dir).Run())
		old = "older " + string(try)
		produce(old)
		writePages(t, file)
	}
	produce("newer a")
	writeJournal(t, d.Dir)
	require.False(t, survives(old), "the record that was lost is back, in the place of another")
}

// writePages writes a file's bytes to the disk, and not its size.
func writePages(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	const waitWriteWait = 7 // the three flags of sync_file_range(2)
	require.NoError(t, syscall.SyncFileRange(int(f.Fd()), 0, 0, waitWriteWait))
}

// writeJournal writes the sizes of all files to the disk, and not their bytes.
func writeJournal(t *testing.T, dir string) {
	t.Helper()
	f, err := os.CreateTemp(dir, "")
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Sync())
}
