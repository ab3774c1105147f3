package coordinator

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDeadlinesFireOnceAtRescheduledTime(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	var timers Deadlines[string]
	byName := map[string]*Deadline{"moved": {}, "sooner": {}, "cleared": {}, "gone": {}, "same": {}}
	var fired []string
	fire := func(now int) []string {
		fired = nil
		timers.Fire(at(now), func(name string) (*Deadline, func()) {
			if byName[name] == nil {
				return nil, nil
			}
			return byName[name], func() { fired = append(fired, name) }
		})
		return fired
	}
	require.True(t, timers.Next().IsZero())
	timers.Set(byName["moved"], at(1), "moved")
	timers.Set(byName["moved"], at(5), "moved")
	timers.Set(byName["sooner"], at(9), "sooner")
	timers.Set(byName["sooner"], at(2), "sooner")
	timers.Set(byName["same"], at(2), "same")
	timers.Set(byName["cleared"], at(2), "cleared")
	timers.Set(byName["gone"], at(2), "gone")
	byName["cleared"].Clear()
	delete(byName, "gone")
	require.Equal(t, at(1), timers.Next())
	require.Empty(t, fire(1))
	require.Equal(t, []string{"sooner", "same"}, fire(3))
	require.Equal(t, at(5), byName["moved"].At())
	require.Equal(t, []string{"moved"}, fire(20))
	require.True(t, timers.Next().IsZero())
	for n := range 100 {
		timers.Set(byName["moved"], at(30+n), "moved")
	}
	require.Len(t, timers.heap, 1, "extending a deadline must not add heap entries")
}

// A transaction's deadline alternates between its timeout of minutes and the one-second timeout of
// a request that waits for markers.
func TestShortenedDeadlineReusesHeapEntry(t *testing.T) {
	var timers Deadlines[string]
	var d Deadline
	at, fired := func(s int) time.Time { return time.Unix(int64(s), 0) }, 0
	fire := func(now int) int {
		timers.Fire(at(now), func(string) (*Deadline, func()) { return &d, func() { fired++ } })
		return fired
	}
	for now := range 800 {
		timers.Set(&d, at(now+900), "t")
		timers.Set(&d, at(now+1), "t")
		require.Equal(t, now+1, fire(now+1))
	}
	timers.Set(&d, at(1700), "t")
	require.Len(t, timers.heap, 1)
	require.Equal(t, 800, fire(1699))
	require.Equal(t, 801, fire(1700))
}

// Deadlines are set, moved and cleared at random.
func TestRandomlyRescheduledDeadlinesAllFire(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	var timers Deadlines[int]
	var all [3]Deadline
	now := time.Unix(1, 0)
	for range 10_000 {
		key := random.IntN(len(all))
		if random.IntN(5) == 0 {
			all[key].Clear()
		} else {
			timers.Set(&all[key], now.Add(time.Duration(random.IntN(20))), key)
		}
		now = now.Add(time.Duration(random.IntN(4)))
		due := map[int]bool{}
		for key := range all {
			if at := all[key].At(); !at.IsZero() && !at.After(now) {
				due[key] = true
			}
		}
		timers.Fire(now, func(key int) (*Deadline, func()) {
			return &all[key], func() {
				require.True(t, due[key])
				delete(due, key)
			}
		})
		require.Empty(t, due)
	}
}
