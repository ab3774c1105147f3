package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// pacedPartition is a leader with steady writes and the followers 2 and 3.
type pacedPartition struct {
	*isrTracker
	now time.Time
}

func newPacedPartition(minISR int32) *pacedPartition {
	members := []int32{1, 2, 3}
	p := &pacedPartition{now: testTime(0)}
	p.isrTracker = newISRTracker(isrTrackerOptions{
		self: 1, replicas: members, isr: members, minInsync: minISR, maxLag: 30 * time.Second,
		eligible: anyReplica, now: p.now,
	})
	p.startEpoch(0, 0, 0, p.now)
	return p
}

// followerPace is how often a follower fetches, and how many records it then lacks.
type followerPace struct {
	every time.Duration
	lag   int64
}

const paceStep = 100 * time.Millisecond

// run appends a record every paceStep, and commits each ISR proposal immediately.
func (p *pacedPartition) run(d time.Duration, paces ...followerPace) {
	commit := func() {
		if p.state != isrCommitted {
			p.commitISR(p.proposed, p.partitionEpoch+1, p.now)
		}
	}
	for elapsed := paceStep; elapsed <= d; elapsed += paceStep {
		p.now = p.now.Add(paceStep)
		p.onAppend(p.logEnd+1, p.now)
		for i, pace := range paces {
			if elapsed%pace.every == 0 {
				offset := max(p.logEnd-pace.lag, 0)
				p.onFetch(followerProgress{replica: int32(i) + 2, offset: offset, eligible: true, now: p.now})
				commit()
			}
		}
		if elapsed%progressCheckInterval == 0 {
			p.checkProgress(p.now, false)
			p.maybeRemoveSlowFollower()
			commit()
		}
	}
}

func TestSlowFollowerLeavesISROnlyIfOthersAreBetter(t *testing.T) {
	prompt := followerPace{every: paceStep}
	slow := followerPace{every: 4 * time.Second}
	saturated := followerPace{every: paceStep, lag: 50}
	for name, c := range map[string]struct {
		minISR          int32
		second, third   followerPace
		wantISR         []int32
		wantSlowCommits bool
	}{
		"healthy":                 {2, prompt, prompt, []int32{1, 2, 3}, false},
		"one slow follower":       {2, prompt, slow, []int32{1, 2}, false},
		"needed for the minimum":  {3, prompt, slow, []int32{1, 2, 3}, true},
		"all followers are slow":  {1, slow, followerPace{every: 3 * time.Second}, []int32{1, 2, 3}, true},
		"behind under heavy load": {2, prompt, saturated, []int32{1, 2, 3}, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPacedPartition(c.minISR)
			p.run(5*time.Minute, c.second, c.third)
			require.Equal(t, c.wantISR, p.committed)
			require.EqualValues(t, 3-len(c.wantISR), p.partitionEpoch, "the ISR must not flap")
			require.Equal(t, c.wantSlowCommits, p.hasSlowCommits())
		})
	}
}

func TestOccasionalPausesDoNotRemoveFollower(t *testing.T) {
	p := newPacedPartition(2)
	prompt := followerPace{every: paceStep}
	for range 20 {
		p.run(8*time.Second, prompt)
		p.run(3*time.Second, prompt, prompt)
	}
	require.Zero(t, p.partitionEpoch)
}

func TestSlowFollowerReturnsWhenRecoveredOrNeeded(t *testing.T) {
	prompt := followerPace{every: paceStep}
	slow := followerPace{every: 4 * time.Second}
	p := newPacedPartition(2)
	p.run(time.Minute, prompt, slow)
	p.run(5*time.Second, prompt, prompt)
	require.Equal(t, []int32{1, 2}, p.committed)
	p.run(15*time.Second, prompt, prompt)
	require.Equal(t, []int32{1, 2, 3}, p.committed)

	p.run(time.Minute, prompt, slow)
	require.Equal(t, []int32{1, 2}, p.committed)
	p.commitISR([]int32{1}, p.partitionEpoch+1, p.now)
	p.run(4*time.Second, followerPace{every: time.Hour}, slow)
	require.Equal(t, []int32{1, 3}, p.committed)
}

func TestSilentBrokerIsProbedBeforeItIsReported(t *testing.T) {
	limits := newReachabilityLimits(500*time.Millisecond, 30*time.Second)
	for seconds, want := range map[int]struct{ probe, suspected, unreachable []int32 }{
		1: {},
		2: {probe: []int32{2}},
		3: {probe: []int32{2, 3}, suspected: []int32{2}},
		6: {probe: []int32{2, 3}, suspected: []int32{2}},
		7: {probe: []int32{2, 3}, suspected: []int32{2}, unreachable: []int32{2}},
	} {
		probe, report := judgeSilence(map[int32]time.Duration{2: time.Duration(seconds) * time.Second, 3: 0}, limits)
		require.Equal(t, want.probe, probe, "after %d s", seconds)
		require.Equal(t, want.suspected, report.Suspected, "after %d s", seconds)
		require.Equal(t, want.unreachable, report.Unreachable, "after %d s", seconds)
	}
}

func TestSlowLeaderAppendsCountAsSlowCommits(t *testing.T) {
	for checksPerWrite, want := range map[int]bool{1: false, 3: true} {
		p := newPacedPartition(2)
		for check := range 60 {
			if check%checksPerWrite == 0 {
				p.onAppend(p.logEnd+1, p.now)
				for id := int32(2); id <= 3; id++ {
					p.onFetch(followerProgress{replica: id, offset: p.logEnd, eligible: true, now: p.now})
				}
			}
			p.checkProgress(p.now, true)
			p.now = p.now.Add(progressCheckInterval)
		}
		require.Equal(t, want, p.hasSlowCommits(), "%d checks per write", checksPerWrite)
	}
}

func TestEachActiveBrokerIsProbedByItsPredecessor(t *testing.T) {
	for self, want := range map[int32]int32{1: 4, 4: 7, 7: 1} {
		id, ok := successorOf(self, []int32{7, 1, 4})
		require.True(t, ok)
		require.Equal(t, want, id)
	}
	_, ok := successorOf(1, []int32{1})
	require.False(t, ok, "the only broker")
	_, ok = successorOf(1, []int32{2, 3})
	require.False(t, ok, "an inactive broker")
}
