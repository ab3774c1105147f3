package txncoord

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/devtools/memlog"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
)

// fakeMarkerWriter records markers. It can be set to fail, or to hang until ctx is canceled.
type fakeMarkerWriter struct {
	mu      sync.Mutex
	fail    error
	hangs   func(TopicPartition) bool // Selects the partitions that hang; may be nil.
	written []coordinator.Marker
	calls   int
}

func (w *fakeMarkerWriter) WriteMarkers(
	ctx context.Context, on []TopicPartition, m coordinator.Marker, done func(TopicPartition, error),
) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, tp := range on {
		w.calls++
		if w.hangs != nil && w.hangs(tp) {
			context.AfterFunc(ctx, func() { done(tp, ctx.Err()) })
			continue
		}
		if w.fail == nil {
			w.written = append(w.written, m)
		}
		done(tp, w.fail)
	}
}

func (w *fakeMarkerWriter) setFaults(fail error, hangs func(TopicPartition) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fail, w.hangs = fail, hangs
}

func (w *fakeMarkerWriter) callCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls
}

func (w *fakeMarkerWriter) writtenCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.written)
}

func newTestService(t *testing.T, w *fakeMarkerWriter) (s *Service, lead func(epoch int32)) {
	log := &memlog.Log[coordinator.ProducerRules]{}
	s = NewService(ServiceOptions{
		NodeID: 1, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler), Config: config.New(map[string]string{}),
		TransactionVersion: func() int16 { return 2 },
		OpenLog:            func(int32, int32) coordinator.Log { return log },
		ProducerIDs: NewProducerIDManager(func(context.Context) (int64, int32, error) {
			return 1000, 1000, nil
		}),
		Markers: w,
	})
	t.Cleanup(s.Close)
	lead = func(epoch int32) {
		topic := &metadata.Topic{
			ID:         metadata.UUID{1},
			Name:       Topic,
			Partitions: []metadata.Partition{{Leader: 1, LeaderEpoch: epoch}},
		}
		s.Apply(metadata.Empty(""), &metadata.Delta{Topics: map[metadata.UUID]*metadata.Topic{topic.ID: topic}})
	}
	return s, lead
}

func beginTransaction(t *testing.T, s *Service, on ...TopicPartition) EndTxnRequest {
	t.Helper()
	got := s.InitProducerID(t.Context(), InitProducerIDRequest{
		TransactionalID: "t",
		TimeoutMs:       60000,
		ProducerID:      -1,
		Epoch:           -1,
	})
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 1000}, got)
	if len(on) == 0 {
		on = testPartitions
	}
	added, e := Wait[AddPartitionsResult](t.Context(), s.AddPartitions(AddPartitionsRequest{
		TransactionalID: "t",
		ProducerID:      1000,
		Version:         2,
		Partitions:      on,
	}))
	require.Nil(t, e)
	require.Nil(t, added.Code)
	return EndTxnRequest{TransactionalID: "t", ProducerID: 1000, Commit: true, TransactionV2: true}
}

func TestMarkerWritesAreRetried(t *testing.T) {
	w := &fakeMarkerWriter{}
	s, lead := newTestService(t, w)
	require.Equal(t, kerr.NotCoordinator, s.EndTxn(t.Context(), EndTxnRequest{TransactionalID: "t"}).Code)
	lead(4)
	end := beginTransaction(t, s)
	w.setFaults(errors.New("no leader"), nil)
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 1000, Epoch: 1}, s.EndTxn(t.Context(), end))
	time.Sleep(2 * markerRetryDelay)
	w.setFaults(nil, nil)
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 1000, Epoch: 1}, s.EndTxn(t.Context(), end),
		"a retry waits for the markers")
	marker := coordinator.Marker{ProducerID: 1000, ProducerEpoch: 1, Commit: true, CoordinatorEpoch: 4, Version: 2}
	require.Equal(t, []coordinator.Marker{marker, marker}, w.written)
}

func TestNewCoordinatorEpochResendsPendingMarkers(t *testing.T) {
	w := &fakeMarkerWriter{hangs: func(TopicPartition) bool { return true }}
	s, lead := newTestService(t, w)
	lead(4)
	end := beginTransaction(t, s)
	require.Nil(t, s.EndTxn(t.Context(), end).Code)
	lead(4)
	require.Eventually(t, func() bool { return w.callCount() == len(testPartitions) }, time.Minute, time.Millisecond)
	w.setFaults(nil, nil)
	lead(5) // This stops the blocked marker senders of epoch 4.
	require.Eventually(t, func() bool { return s.EndTxn(t.Context(), end).Code == nil }, time.Minute,
		time.Millisecond)
	require.Len(t, w.written, len(testPartitions))
	for _, m := range w.written {
		require.EqualValues(t, 5, m.CoordinatorEpoch)
	}
}

func TestUnavailablePartitionDoesNotBlockOtherMarkers(t *testing.T) {
	const partitions = 10_000
	var many []TopicPartition
	for p := range int32(partitions) {
		many = append(many, TopicPartition{"a", p})
	}
	broken := func(on TopicPartition) bool { return on.Partition%2 == 0 }
	w := &fakeMarkerWriter{hangs: broken}
	s, lead := newTestService(t, w)
	lead(4)
	end := beginTransaction(t, s, many...)
	before := runtime.NumGoroutine()
	require.Nil(t, s.EndTxn(t.Context(), end).Code)
	require.Eventually(t, func() bool { return w.writtenCount() == partitions/2 }, time.Minute, time.Millisecond)
	require.Less(t, runtime.NumGoroutine(), before+10)
	require.Equal(t, kerr.ConcurrentTransactions, s.EndTxn(t.Context(), end).Code,
		"the transaction must still be completing")
}

// Before transaction.version 2, producers add partitions explicitly and the leader verifies them on
// produce.
func TestVerifyOnlySucceedsWhenLogIsUnwritable(t *testing.T) {
	s, lead := newTestService(t, &fakeMarkerWriter{})
	lead(4)
	beginTransaction(t, s)
	s.o.OpenLog(0, 4).(*memlog.Log[coordinator.ProducerRules]).RejectWrites(coordinator.ErrUnavailable)
	r := AddPartitionsRequest{TransactionalID: "t", ProducerID: 1000, VerifyOnly: true, Partitions: testPartitions}
	added, e := Wait[AddPartitionsResult](t.Context(), s.AddPartitions(r))
	require.Nil(t, e)
	require.Equal(t, AddPartitionsResult{Missing: map[TopicPartition]bool{}}, added)
	r.VerifyOnly = false
	_, e = Wait[AddPartitionsResult](t.Context(), s.AddPartitions(r))
	require.Equal(t, kerr.CoordinatorNotAvailable, e)
}
