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

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
)

// ext4 persists a file's pages and its size separately. One power failure can keep a page but not
// the size, leaving a record beyond the end of the file. A second can keep the size but not the
// page. The stale record must not then replace a newer acknowledged record.
func TestPowerLossDoesNotResurrectLostRecord(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	d := loopdisk.New(t, 256)
	broker, err := brokerproc.New(t.TempDir(), brokerproc.NotDurable, "log.dirs="+filepath.Join(d.Dir, "data"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Kill() })
	require.NoError(t, broker.Run())
	file := filepath.Join(d.Dir, "data", "back-0", "00000000000000000000.log")
	produce := func(value string) {
		cl, err := kgo.NewClient(
			kgo.SeedBrokers(broker.Addr),
			kgo.DisableIdempotentWrite(),
			kgo.ProducerBatchCompression(kgo.NoCompression()),
		)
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

	// A background journal commit can preserve the record, so retry until it is lost.
	var old string
	for try := 'a'; old == "" || survives(old); try++ {
		require.Less(t, try, 'k', "test is vacuous: no power failure lost the record")
		produce("first")
		require.NoError(t, exec.Command("sync", "-f", d.Dir).Run())
		old = "older " + string(try)
		produce(old)
		flushDataPages(t, file)
	}
	produce("newer a")
	commitJournal(t, d.Dir)
	require.False(t, survives(old), "the lost record reappeared in place of a newer record")
}

// flushDataPages persists a file's data but not its size.
func flushDataPages(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	const waitWriteWait = 7 // SYNC_FILE_RANGE_WAIT_BEFORE, _WRITE and _WAIT_AFTER
	require.NoError(t, syscall.SyncFileRange(int(f.Fd()), 0, 0, waitWriteWait))
}

// commitJournal forces an ext4 journal commit, which persists file sizes but not their data.
func commitJournal(t *testing.T, dir string) {
	t.Helper()
	f, err := os.CreateTemp(dir, "")
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Sync())
}
