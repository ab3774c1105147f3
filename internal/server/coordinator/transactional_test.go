package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

func TestTransactionalWriteUsesSeparateBatch(t *testing.T) {
	l := &MemLog{}
	s := startShard(t, l)
	require.Equal(t, 2, mustWait(t, s.Write(addStep(2))))
	require.Equal(t, 5, mustWait(t, s.WriteTransactional(Producer{ID: 7, Epoch: 3}, addStep(3))))
	require.Equal(t, 6, mustWait(t, s.Write(addStep(4))), "uncommitted transactional records must not be visible")
	_, err := s.EndTransaction(Marker{ProducerID: 7, ProducerEpoch: 4, CoordinatorEpoch: 9}, nil).Wait(t.Context())
	require.NoError(t, err)
	require.Equal(t, 7, mustWait(t, s.Write(addStep(1))), "appends must continue after the marker")
	l.Lock()
	defer l.Unlock()
	var producers []int64
	for _, b := range l.Batches {
		producers = append(producers, b.ProducerID())
		require.Equal(t, b.ProducerID() == 7, b.IsTransactional())
	}
	require.Equal(t, []int64{-1, 7, -1, 7, -1}, producers)
	marker, ok, err := protocol.ParseMarker(l.Batches[3])
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, protocol.Marker{CoordinatorEpoch: 9}, marker)
}

func TestFencedProducerIsRejectedWithoutFailingShard(t *testing.T) {
	fenced := errors.New("fenced")
	l := &MemLog{ProducerErr: fenced}
	s := startShard(t, l)
	_, err := s.WriteTransactional(Producer{ID: 7}, addStep(3)).Wait(t.Context())
	require.ErrorIs(t, err, fenced)
	_, err = s.EndTransaction(Marker{ProducerID: 7}, nil).Wait(t.Context())
	require.ErrorIs(t, err, fenced)
	require.Equal(t, 2, mustWait(t, s.Write(addStep(2))))
	require.EqualValues(t, 1, l.LogEndOffset())
}

func TestActionsWaitForTheHighWatermark(t *testing.T) {
	l := &MemLog{HoldHW: true}
	o := testOptions(l)
	acted := make(chan any, 1)
	o.RunAction = func(action any) { acted <- action }
	s := Start(o)
	defer s.Stop()
	call := s.Write(func(_ *counterMachine, _ time.Time, from Token) Result {
		return Result{Records: []Record{{Key: []byte("add")}}, Replies: []Reply{{from, 0}}, Actions: []any{"go"}}
	})
	require.Eventually(t, func() bool { return l.LogEndOffset() == 1 }, time.Minute, time.Millisecond)
	require.Empty(t, acted)
	l.Update(func() { l.HoldHW, l.HW = false, l.End })
	mustWait(t, call)
	require.Equal(t, "go", <-acted)
}
