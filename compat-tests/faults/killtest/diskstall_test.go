package killtest

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
)

// A stalled disk must not block requests that do not use it. Garbage collection waits for every
// thread that the Go scheduler considers running, so such a thread blocked in a write would stall
// the whole process.
func TestStalledDiskDoesNotBlockOtherLogDirs(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	t.Setenv("GOGC", "1") // Make the broker collect garbage continuously.
	d := loopdisk.New(t, 256)
	b, good, bad := startWithTwoLogDirs(t, d)
	for _, p := range []int32{good, bad} {
		_, err := produceUntilError(t, b, p, 0, 1000, 10)
		require.NoError(t, err)
	}
	resume := d.Stall()
	stalled := make(chan error, 1)
	go func() { stalled <- produceOne(t.Context(), b, bad, 10) }()
	require.Eventually(t, func() bool { return isBlockedOnDisk(t, b) }, 30*time.Second, 5*time.Millisecond,
		"no broker thread blocked on the disk")

	start := time.Now()
	n, err := produceUntilError(t, b, good, 10, 1000, 500)
	require.NoError(t, err, "the healthy log directory must accept writes")
	require.EqualValues(t, 500, n)
	require.EqualValues(t, 510, countSequentialRecords(t, b, good))
	t.Logf("wrote and read 500 records in %s during the disk stall", time.Since(start))
	select {
	case err := <-stalled:
		t.Fatalf("the disk did not stall: %v", err)
	default:
	}
	resume()
	require.NoError(t, <-stalled)
	require.EqualValues(t, 11, countSequentialRecords(t, b, bad))
}

// produceOne produces a numbered record with a timeout that outlasts the stall.
func produceOne(ctx context.Context, b *brokerproc.Broker, partition int32, number uint64) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DisableIdempotentWrite(), kgo.ProduceRequestTimeout(10*time.Minute))
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.ProduceSync(ctx, &kgo.Record{Partition: partition, Value: binary.BigEndian.AppendUint64(nil, number)}).
		FirstErr()
}

// isBlockedOnDisk reports whether a broker thread is in uninterruptible sleep.
func isBlockedOnDisk(t *testing.T, b *brokerproc.Broker) bool {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", b.Pid()))
	require.NoError(t, err)
	for _, name := range threads {
		stat, err := os.ReadFile(name)
		if err != nil {
			continue // The thread has exited.
		}
		if _, state, _ := strings.Cut(string(stat), ") "); strings.HasPrefix(state, "D") {
			return true
		}
	}
	return false
}
