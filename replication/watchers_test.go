package replication

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// funcWaiter is a non-comparable Waiter, so a search that compares waiters panics.
type funcWaiter func()

func (c funcWaiter) Wake() { c() }

// Thousands of consumers may unregister after an append, and a linear scan would delay the next
// append.
func TestWaiterUnregistersWithoutScanningList(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicRecords("t", 7, 1, 1)...)
	p := n.Partition("t", 0)
	var woken, want [5]int
	var waiting [5]*WatchSet
	for i := range waiting {
		waiting[i] = NewWatchSet(2)
		for range 2 { // A Fetch request may list a partition twice.
			waiting[i].Add(p, funcWaiter(func() { woken[i]++ }))
		}
		want[i] = 2
	}
	for _, leaves := range []int{1, 4, 0, 3, 2} {
		waiting[leaves].Close()
		waiting[leaves].Close()
		want[leaves] = 0
		clear(woken[:])
		p.watchers.wake(nil)
		require.Equal(t, want, woken)
	}
	require.Zero(t, p.watchers.count.Load())
}
