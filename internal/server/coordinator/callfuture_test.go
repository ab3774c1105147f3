package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestWaitBrieflyTimesOutOnSlowCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quick, slow := newCall(), newCall()
		go func() {
			time.Sleep(briefWaitTimeout / 2)
			quick.finish("quick", nil)
			time.Sleep(time.Minute)
			slow.finish("slow", nil)
		}()
		startTime := time.Now()
		resp, err, ready := quick.WaitBriefly()
		require.NoError(t, err)
		require.True(t, ready)
		require.Equal(t, "quick", resp)
		_, _, ready = slow.WaitBriefly()
		require.False(t, ready)
		require.Equal(t, briefWaitTimeout/2+briefWaitTimeout, time.Since(startTime))
		resp, err = slow.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, "slow", resp)
	})
}

func TestWaitListOmitsOnlyShardsThatMoved(t *testing.T) {
	list := func(err error) ([]string, *kerr.Error) {
		return WaitList[string](t.Context(), []*Call{
			CompletedCall([]string{"a"}, nil), CompletedCall(nil, err), CompletedCall([]string{"b"}, nil),
		})
	}
	entries, e := list(ErrNotCoordinator)
	require.Nil(t, e)
	require.Equal(t, []string{"a", "b"}, entries)
	for err, want := range map[error]*kerr.Error{
		ErrUnconfirmed: kerr.CoordinatorNotAvailable,
		ErrFailed:      kerr.CoordinatorNotAvailable,
		ErrTimedOut:    kerr.CoordinatorNotAvailable,
		ErrLoading:     kerr.CoordinatorLoadInProgress,
	} {
		entries, e := list(err)
		require.Equal(t, want, e, err)
		require.Empty(t, entries)
	}
}

func TestWaitListOmitsShardAwaitingPeerOnlyOnRequest(t *testing.T) {
	calls := []*Call{CompletedCall(nil, ErrAwaitingPeer), CompletedCall([]string{"a"}, nil)}
	entries, e := WaitList[string](t.Context(), calls, ErrAwaitingPeer)
	require.Nil(t, e)
	require.Equal(t, []string{"a"}, entries)
	_, e = WaitList[string](t.Context(), calls)
	require.Equal(t, kerr.CoordinatorNotAvailable, e)
	_, e = WaitList[string](t.Context(), append(calls, CompletedCall(nil, ErrUnconfirmed)), ErrAwaitingPeer)
	require.Equal(t, kerr.CoordinatorNotAvailable, e)
}
