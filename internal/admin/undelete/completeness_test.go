package undelete

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/testutil/testtier"
)

// model is one partition with three replicas and min.insync.replicas=2. A record is the letter of its leader epoch,
// so equal strings are equal logs. The model is comparable, which lets the search skip the states that it has seen.
type model struct {
	logs           [3]string
	highWatermarks [3]int
	isr, elr       [3]bool
	// hasLost marks an eligible replica that has lost its last record while it was down. It takes no further steps.
	hasLost                   [3]bool
	leader, epoch, epochStart int
	fetched                   [3]int // The leader's view of the followers' log ends, or -1.
	committed                 string
}

const modelMinISR, maxModelRecords, maxModelEpoch = 2, 3, 2

func countTrue(set [3]bool) int {
	return len(slices.DeleteFunc(set[:], func(member bool) bool { return !member }))
}

func (m model) advanceHighWatermark() model {
	end := len(m.logs[m.leader])
	for id, inISR := range m.isr {
		if inISR && id != m.leader {
			end = min(end, m.fetched[id])
		}
	}
	if countTrue(m.isr) >= modelMinISR {
		m.elr = [3]bool{}
		m.highWatermarks[m.leader] = max(m.highWatermarks[m.leader], end)
	}
	if end := m.highWatermarks[m.leader]; end > len(m.committed) {
		m.committed = m.logs[m.leader][:end]
	}
	return m
}

// fetch truncates a diverged follower. Otherwise it reports the follower's log end and copies one record.
func (m model) fetch(id int) model {
	leader, log := m.logs[m.leader], m.logs[id]
	common := 0
	for common < min(len(leader), len(log)) && leader[common] == log[common] {
		common++
	}
	if common < len(log) {
		m.logs[id] = log[:common]
		return m
	}
	m.fetched[id] = len(log)
	m.isr[id] = m.isr[id] || len(log) >= max(m.highWatermarks[m.leader], m.epochStart)
	m.elr[id] = m.elr[id] && !m.isr[id]
	m.logs[id] = leader[:min(len(leader), len(log)+1)]
	m.highWatermarks[id] = max(m.highWatermarks[id], min(m.highWatermarks[m.leader], len(m.logs[id])))
	return m.advanceHighWatermark()
}

func (m model) shrink(id int) model {
	m.isr[id] = false
	m.elr[id] = countTrue(m.isr) < modelMinISR
	return m.advanceHighWatermark()
}

func (m model) elect(id int) model {
	m.leader, m.epoch, m.epochStart, m.fetched = id, m.epoch+1, len(m.logs[id]), [3]int{-1, -1, -1}
	return m
}

func (m model) loseLastRecord(id int) model {
	m.hasLost[id], m.logs[id] = true, m.logs[id][:len(m.logs[id])-1]
	m.highWatermarks[id] = min(m.highWatermarks[id], len(m.logs[id]))
	return m
}

func (m model) successors() (next []model) {
	if len(m.logs[m.leader]) < maxModelRecords {
		produced := m
		produced.logs[m.leader] += string(rune('a' + m.epoch))
		next = append(next, produced)
	}
	for id := range m.logs {
		if id == m.leader {
			continue
		}
		if m.isr[id] {
			next = append(next, m.shrink(id))
		}
		if m.hasLost[id] {
			continue
		}
		next = append(next, m.fetch(id))
		if m.isr[id] && m.epoch < maxModelEpoch {
			next = append(next, m.elect(id))
		}
		if m.logs[id] != "" && countTrue(m.hasLost) == 0 {
			next = append(next, m.loseLastRecord(id))
		}
	}
	return next
}

// report returns the deletion record of a replica, as package logstore writes it.
func (m model) report(id int) replica {
	a := &deletedtopic.Assignment{Replicas: []int32{0, 1, 2}, Leader: int32(m.leader), LeaderEpoch: int32(m.epoch)}
	for other := range m.logs {
		if m.isr[other] || m.elr[other] {
			a.Eligible = append(a.Eligible, int32(other))
		}
	}
	log := m.logs[id]
	r := deletedtopic.Replica{
		Assignment: a, HighWatermark: int64(m.highWatermarks[id]), LogEnd: int64(len(log)), ValidEnd: int64(len(log)),
	}
	for offset := range log {
		if offset > 0 && log[offset] == log[offset-1] {
			continue
		}
		if offset < m.highWatermarks[id] {
			r.Epochs = nil
		}
		r.Epochs = append(r.Epochs, deletedtopic.Epoch{Epoch: int32(log[offset] - 'a'), Start: int64(offset)})
	}
	if id == m.leader {
		r.Leadership = &deletedtopic.Epoch{Epoch: int32(m.epoch), Start: int64(m.epochStart)}
	}
	if m.hasLost[id] {
		r.Fault = "power failure"
	}
	return replica{int32(id), deletedtopic.Log{Replica: r}}
}

// checkPlan returns the property that the plan from the given responding replicas violates, or "".
func (m model) checkPlan(responding []int) string {
	var replicas []replica
	hasWitness := false
	for _, id := range responding {
		replicas = append(replicas, m.report(id))
		hasWitness = hasWitness || (m.isr[id] || m.elr[id]) && !m.hasLost[id]
	}
	p := planPartition(replicas, nil)
	committed := int64(len(m.committed))
	isExact := slices.Contains(responding, m.leader) && m.highWatermarks[m.leader] >= m.epochStart
	switch {
	case hasWitness != (p.problem == ""):
		return "a partition is complete exactly if an intact eligible replica responds"
	case hasWitness && p.end < committed:
		return "a complete partition has every committed record"
	case p.end-p.unconfirmed > committed:
		return "a record that may be uncommitted is reported"
	case isExact && p.end != committed:
		return "a leader with a current high watermark gives the exact end"
	}
	for _, s := range p.sources {
		longest := slices.MaxFunc(p.sources, func(a, b source) int { return int(a.end - b.end) })
		restored := m.logs[longest.broker][:p.end]
		n := min(p.end, committed)
		if m.logs[s.broker][:s.end] != restored[:s.end] || restored[:n] != m.committed[:n] {
			return "all sources have the same records, which start with the committed ones"
		}
	}
	return ""
}

// The topic is deleted in each state of a breadth-first search, and each subset of the brokers responds.
func TestPlanIsSafeInEnumeratedReplicaStates(t *testing.T) {
	testtier.NoRace(t)
	initial := model{isr: [3]bool{true, true, true}}
	seen := map[model]bool{initial: true}
	limit := 100_000
	if testing.Short() {
		limit = 20_000
	}
	subsets := [][]int{{}, {0}, {1}, {2}, {0, 1}, {0, 2}, {1, 2}, {0, 1, 2}}
	for queue := []model{initial}; len(queue) > 0; queue = queue[1:] {
		m := queue[0]
		for _, responding := range subsets {
			if violated := m.checkPlan(responding); violated != "" {
				t.Fatalf("violated: %s\nstate: %+v\nresponding: %v", violated, m, responding)
			}
		}
		for _, next := range m.successors() {
			if !seen[next] && len(seen) < limit {
				seen[next], queue = true, append(queue, next)
			}
		}
	}
}

func TestPlanExplainsIncompleteReplicas(t *testing.T) {
	// Brokers 1 and 2 are eligible, and the partition has no leader.
	assignment := &deletedtopic.Assignment{Replicas: []int32{1, 2, 3}, Eligible: []int32{1, 2}, Leader: -1}
	log := func(broker int32, changes ...func(*deletedtopic.Replica)) replica {
		r := deletedtopic.Replica{
			Assignment: assignment, HighWatermark: 8, LogEnd: 10, ValidEnd: 10, Epochs: []deletedtopic.Epoch{{}},
		}
		for _, change := range changes {
			change(&r)
		}
		return replica{broker, deletedtopic.Log{Replica: r}}
	}
	killed := func(r *deletedtopic.Replica) { r.IsUnconfirmed = true }
	short := func(r *deletedtopic.Replica) { r.HighWatermark, r.LogEnd, r.ValidEnd = 5, 5, 5 }
	corrupt := func(r *deletedtopic.Replica) { r.ValidEnd = 4 }
	trimmed := func(r *deletedtopic.Replica) { r.LogStart = 6 }
	fromSnapshot := func(r *deletedtopic.Replica) { r.Assignment = nil }
	for name, c := range map[string]struct {
		replicas    []replica
		unavailable []int32
		want        string
	}{
		"none found":            {nil, nil, "0-0 no replica was found; starting a registered broker would not help"},
		"none found, one down":  {nil, []int32{7}, "0-0 no replica was found; start or repair broker 7,"},
		"stale, eligible down":  {[]replica{log(3)}, []int32{2, 7}, "0-8 .* not in sync; start or repair broker 2,"},
		"stale, eligible gone":  {[]replica{log(3)}, []int32{7}, "0-8 .* would not help"},
		"unknown state":         {[]replica{log(1, fromSnapshot)}, nil, "0-8 .* does not know"},
		"state from a peer":     {[]replica{log(1, fromSnapshot), log(3)}, nil, "0-10 $"},
		"killed, peer down":     {[]replica{log(1, killed)}, []int32{2}, "0-8 .* killed.* broker 2,"},
		"killed, peer agrees":   {[]replica{log(1, killed), log(2, killed)}, nil, "0-10 $"},
		"killed, peer has more": {[]replica{log(1, killed, short), log(2, killed)}, nil, "0-10 $"},
		"silently shortened":    {[]replica{log(1, short), log(2)}, nil, "0-10 $"},
		"one corrupt":           {[]replica{log(1, corrupt), log(2)}, nil, "0-10 $"},
		"corrupt, stale intact": {[]replica{log(1, corrupt), log(3)}, nil, "0-10 $"},
		"all corrupt": {
			[]replica{log(1, corrupt), log(2, corrupt)}, nil, "0-4 offsets 4 to 9 cannot be read",
		},
		"records deleted": {[]replica{log(1), log(2, trimmed)}, nil, "6-10 $"},
	} {
		p := planPartition(c.replicas, c.unavailable)
		require.Regexp(t, "^"+c.want, fmt.Sprintf("%d-%d %s", p.start, p.end, p.problem), name)
	}
}

// The leader has committed one of the two records that its follower has.
func TestResumedUndeleteKeepsItsEndWhetherOrNotLeaderResponds(t *testing.T) {
	m := model{logs: [3]string{"aa", "aa", "a"}, highWatermarks: [3]int{1, 1, 1}, isr: [3]bool{true, true, true}}
	for _, responding := range [][]int{{0, 1}, {1}} {
		for end, isValid := range []bool{false, true, true, false} {
			var replicas []replica
			for _, id := range responding {
				r := m.report(id)
				r.Topic.Partitions = 1
				replicas = append(replicas, r)
			}
			topic := newDeletedTopic(replicas, nil, time.Now())
			topic.adoptBounds(&mirrorspec.Restore{Starts: []int64{0}, Ends: []int64{int64(end)}}, nil)
			require.Equal(t, isValid, topic.plans[0].end == int64(end), "end %d from %v", end, responding)
			require.Equal(t, topic.plans[0].end == 2, strings.Contains(fmt.Sprint(topic.Notes), "may not have been"))
		}
	}
}

func TestSpaceCheckAssumesLargestPartitionsOnEachVolume(t *testing.T) {
	dir := func(broker int32, volume string, free, retained int64) logDir {
		d := logDir{broker: broker, path: "/d", usableBytes: free + retained}
		d.usage.Volume, d.usage.RetainedBytes = volume, retained
		return d
	}
	resumed := dir(1, "a", 60, 100)
	resumed.copiedBytes = 40
	sources := []replica{{1, deletedtopic.Log{Dir: "/d", Replica: deletedtopic.Replica{Bytes: 100}}}}
	for name, c := range map[string]struct {
		dirs              []logDir
		replicationFactor int
		needed            int64 // Zero if the copy fits.
	}{
		"fits":                       {[]logDir{dir(1, "a", 100, 100)}, 1, 0},
		"source is not free":         {[]logDir{dir(1, "a", 99, 100)}, 1, 100},
		"other deleted topics are":   {[]logDir{dir(1, "a", 50, 150)}, 1, 0},
		"resumed":                    {[]logDir{resumed}, 1, 0},
		"largest partition":          {[]logDir{dir(1, "a", 69, 100), dir(2, "b", 0, 0)}, 1, 70},
		"half of the partitions fit": {[]logDir{dir(1, "a", 70, 100), dir(2, "b", 0, 0)}, 1, 0},
		"shared volume":              {[]logDir{dir(1, "a", 199, 100), dir(2, "a", 199, 0)}, 2, 200},
	} {
		var needed int64
		if v := findFullVolume(estimateVolumes(c.dirs, sources, []int64{30, 70}, c.replicationFactor)); v != nil {
			needed = v.neededBytes
		}
		require.Equal(t, c.needed, needed, name)
	}

	withHeadroom := dir(1, "a", 109, 150)
	withHeadroom.totalBytes = 200
	for name, c := range map[string]struct {
		dirs []logDir
		want bool
	}{
		"fits":                  {[]logDir{dir(1, "a", 100, 150)}, false},
		"needs their space":     {[]logDir{dir(1, "a", 50, 150)}, true},
		"needs the headroom":    {[]logDir{withHeadroom}, true},
		"no other topic":        {[]logDir{dir(1, "a", 50, 100)}, false},
		"volume without source": {[]logDir{dir(1, "a", 100, 100), dir(2, "b", 69, 1)}, true},
	} {
		volumes := estimateVolumes(c.dirs, sources, []int64{30, 70}, 1)
		require.Equal(t, c.want, slices.ContainsFunc(volumes, (*volume).evictsOthers), name)
	}
}
