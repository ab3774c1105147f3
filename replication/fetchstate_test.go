package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
)

// epochLog models a log as the leader epoch of each offset.
type epochLog []int32

func (l epochLog) view() logView {
	return logView{endOffset: int64(len(l)), endOffsetForEpoch: l.endOffsetForEpoch}
}

func (l epochLog) endOffsetForEpoch(epoch int32) (int32, int64) {
	found, end := int32(-1), int64(-1)
	for i, e := range l {
		if e <= epoch {
			found, end = e, int64(i)+1
		}
	}
	return found, end
}

// reconcile truncates l until it can append from leader. It mirrors Partition.checkDivergence for
// the leader's side.
func (l epochLog) reconcile(t *testing.T, leader epochLog) epochLog {
	f := &partitionFetchState{}
	for range 20 {
		epoch, end := int32(-1), int64(-1)
		if len(l) > 0 {
			last := l[len(l)-1]
			e, o := leader.endOffsetForEpoch(last)
			if e < 0 {
				return l[:0] // The leader would return OFFSET_OUT_OF_RANGE.
			}
			if e < last || o < int64(len(l)) {
				epoch, end = e, o
			}
		}
		action, offset := f.onFetchResponse(time.Time{}, l.view(), 0, epoch, end)
		if action == actionAppend {
			return l
		}
		require.Equal(t, actionTruncate, action)
		require.Less(t, offset, int64(len(l)), "truncation made no progress: follower %v, leader %v", l, leader)
		l = l[:offset]
	}
	t.Fatalf("follower %v did not converge with leader %v", l, leader)
	return nil
}

// For every pair of logs that elections can produce, truncation must leave exactly their common
// prefix.
func TestFollowerTruncatesToCommonPrefix(t *testing.T) {
	var logs []epochLog
	var grow func(l epochLog)
	grow = func(l epochLog) {
		logs = append(logs, l)
		if len(l) == 5 {
			return
		}
		from := int32(0)
		if len(l) > 0 {
			from = l[len(l)-1]
		}
		for e := from; e < 4; e++ {
			grow(append(append(epochLog{}, l...), e))
		}
	}
	grow(nil)
	// An epoch has one leader, so equal epochs at an offset mean equal records. Two logs can
	// coexist only if they share no epoch after their first difference.
	possible := func(a, b epochLog) bool {
		for i := range min(len(a), len(b)) {
			if a[i] == b[i] {
				continue
			}
			for _, e := range a[i:] {
				for _, f := range b[i:] {
					if e == f {
						return false
					}
				}
			}
			return true
		}
		return true
	}
	pairs := 0
	for _, local := range logs {
		for _, leader := range logs {
			if !possible(local, leader) {
				continue
			}
			pairs++
			common := 0
			for common < min(len(local), len(leader)) && local[common] == leader[common] {
				common++
			}
			require.Equal(t, local[:common], local.reconcile(t, leader), "follower %v, leader %v", local, leader)
		}
	}
	require.Greater(t, pairs, 1000)
}

func TestOutOfRangeFollowerResetsToLeaderOffsets(t *testing.T) {
	f, log := &partitionFetchState{}, logView{endOffset: 10}
	action, _ := f.onFetchResponse(time.Time{}, log, kerr.OffsetOutOfRange.Code, -1, -1)
	require.Equal(t, actionListOffsets, action)
	for _, c := range []struct {
		start, end int64
		want       fetchAction
		offset     int64
	}{
		{0, 7, actionTruncate, 7},
		{12, 20, actionTruncateFully, 12},
		{3, 20, actionAppend, 0},
		{10, 10, actionAppend, 0},
	} {
		action, offset := f.resolveOutOfRange(log, c.start, c.end)
		require.Equal(t, c.want, action)
		require.Equal(t, c.offset, offset)
	}
}

func TestFetchBackoffGrowsExponentially(t *testing.T) {
	now := time.Unix(100, 0)
	f := &partitionFetchState{}
	for _, ms := range []int{5, 10, 20, 40, 80, 160, 320, 640, 1000, 1000} {
		action, _ := f.onFetchResponse(now, logView{}, kerr.UnknownLeaderEpoch.Code, -1, -1)
		require.Equal(t, actionBackOff, action)
		require.Equal(t, now.Add(time.Duration(ms)*time.Millisecond), f.retryAt)
		require.False(t, f.readyToFetch(now))
	}
	action, _ := f.onFetchResponse(now, logView{}, 0, -1, -1)
	require.Equal(t, actionAppend, action)
	require.False(t, f.readyToFetch(now), "the backoff must remain until the append succeeds")
	f.resetBackoff()
	require.True(t, f.readyToFetch(now))
	action, _ = f.onFetchResponse(now, logView{}, kerr.FencedLeaderEpoch.Code, -1, -1)
	require.Equal(t, actionStopFetching, action)
}
