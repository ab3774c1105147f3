package network

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/diagnosis/activity"
)

func TestUnreachableAdvertisedAddressIsLoggedOnce(t *testing.T) {
	yes, no := func() bool { return true }, func() bool { return false }
	for name, c := range map[string]struct {
		do   func(*advertisedListenerCheck)
		want int
	}{
		"client keeps its connection open": {
			func(w *advertisedListenerCheck) { w.recordMetadataResponse("/h", "c", "kafka:9092", yes) }, 1,
		},
		"client fetches metadata once and disconnects": {
			func(w *advertisedListenerCheck) { w.recordMetadataResponse("/h", "c", "kafka:9092", no) }, 0,
		},
		"KafkaJS consumer disconnects before it restarts": {func(w *advertisedListenerCheck) {
			start := time.Now()
			w.recordMetadataResponse("/h", "c", "kafka:9092", func() bool { return time.Since(start) < 8*time.Second })
		}, 1},
		"client retries Metadata": {func(w *advertisedListenerCheck) {
			w.recordMetadataResponse("/h", "c", "kafka:9092", no)
			w.recordMetadataResponse("/h", "c", "a", no)
			w.recordMetadataResponse("/h", "c", "a", no)
		}, 1},
		"consumer has found its coordinator": {
			func(w *advertisedListenerCheck) { w.recordCoordinatorResponse("/h", "c", "kafka:9092", yes) }, 1,
		},
		"consumer waits for its topic on a connection to the coordinator": {func(w *advertisedListenerCheck) {
			for range minMetadataRetries {
				w.recordCoordinatorResponse("/h", "c", "kafka:9092", yes)
			}
			w.recordHandshake("/h", "c", yes)
			w.recordCoordinatorResponse("/h", "c", "kafka:9092", yes)
		}, 0},
		"consumer bootstraps again while another client is idle": {func(w *advertisedListenerCheck) {
			w.recordCoordinatorResponse("/h", "c", "kafka:9092", yes)
			w.recordHandshake("/h", "c", no)
			w.recordHandshake("/h", "other", yes)
		}, 1},
		"consumer bootstraps again just before the check": {func(w *advertisedListenerCheck) {
			w.recordCoordinatorResponse("/h", "c", "kafka:9092", no)
			time.Sleep(advertisedConnectTimeout - time.Second)
			w.recordHandshake("/h", "c", yes)
			time.Sleep(2 * time.Second)
			w.recordCoordinatorResponse("/h", "c", "kafka:9092", yes)
			time.Sleep(advertisedConnectTimeout)
		}, 1},
		"tool finds a coordinator and disconnects": {
			func(w *advertisedListenerCheck) { w.recordCoordinatorResponse("/h", "c", "kafka:9092", no) }, 0,
		},
		"idempotent producer is idle after its start": {func(w *advertisedListenerCheck) {
			w.recordMayBeIdle("/h")
			for range minMetadataRetries {
				w.recordMetadataResponse("/h", "c", "kafka:9092", yes)
			}
		}, 0},
		"idempotent producer retries Metadata": {func(w *advertisedListenerCheck) {
			w.recordMayBeIdle("/h")
			for range minMetadataRetries {
				w.recordMetadataResponse("/h", "c", "kafka:9092", no)
				time.Sleep(3 * time.Second)
			}
		}, 1},
		"client connects": {func(w *advertisedListenerCheck) {
			w.recordMetadataResponse("/h", "c", "kafka:9092", yes)
			w.recordConnected("/h")
		}, 0},
		"client on the same host connected earlier": {func(w *advertisedListenerCheck) {
			w.recordConnected("/h")
			w.recordMetadataResponse("/h", "c", "kafka:9092", yes)
		}, 0},
		"only a client on another host connected": {func(w *advertisedListenerCheck) {
			w.recordConnected("/i")
			w.recordMetadataResponse("/h", "c", "kafka:9092", yes)
		}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			w := &advertisedListenerCheck{log: slog.New(slog.NewTextHandler(&log, nil))}
			w.activity = activity.NewStore(1, time.Now)
			for range 2 {
				c.do(w)
				time.Sleep(advertisedConnectTimeout)
				synctest.Wait()
			}
			require.Equal(t, c.want, bytes.Count(log.Bytes(), []byte("address=kafka:9092")), name)
			require.Len(t, w.activity.Snapshot().Events, c.want, name)
		})
	}
}
