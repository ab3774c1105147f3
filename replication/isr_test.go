package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/testtier"
)

func anyReplica(int32) bool { return true }

func testTime(seconds int) time.Time { return time.Unix(1000+int64(seconds), 0) }

// TestISRScenarios runs the scripts in testdata/isr. Replica 1 leads and the maximum lag is 30 s.
// Commands:
//
//	lead replicas=(1,2,3) isr=(1,2) end=5 hw=3 min=2 [now=0]
//	lead ... deferred, then start-epoch end=6 hw=3
//	append end=7 [now=0]
//	fetch replica=2 offset=7 [start=0] [broker-epoch=1] [fenced] [now=0]
//	shrink now=31
//	preferred-replica offset=5 [exclude=3]
//	commit isr=(1,2) epoch=1 | reject | unfence | min n=1 | replicas ids=(1,2)
func TestISRScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/isr", func(t *testing.T, path string) {
		var s *isrTracker
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			return runISRCommand(t, &s, d)
		})
	})
}

func runISRCommand(t *testing.T, sp **isrTracker, d *datadriven.TestData) string {
	number := func(name string, def int) int {
		if d.HasArg(name) {
			d.ScanArgs(t, name, &def)
		}
		return def
	}
	list := func(name string) (ids []int32) {
		a, ok := d.Arg(name)
		require.True(t, ok, name)
		for _, v := range a.Vals {
			var id int32
			_, err := fmt.Sscan(v, &id)
			require.NoError(t, err)
			ids = append(ids, id)
		}
		return ids
	}
	s, now := *sp, testTime(number("now", 0))
	var out strings.Builder
	switch d.Cmd {
	case "lead":
		s = newISRTracker(isrTrackerOptions{
			self: 1, replicas: list("replicas"), isr: list("isr"), leaderEpoch: 1,
			logEnd:    int64(number("end", 0)),
			minInsync: int32(number("min", 1)), maxLag: 30 * time.Second, now: now, eligible: anyReplica,
		})
		*sp = s
		if !d.HasArg("deferred") {
			s.startEpoch(s.logEnd, s.logEnd, int64(number("hw", 0)), now)
		}
	case "start-epoch":
		s.startEpoch(int64(number("end", 0)), int64(number("end", 0)), int64(number("hw", 0)), now)
	case "append":
		s.onAppend(int64(number("end", 0)), now)
	case "fetch":
		proposal, known := s.onFetch(followerProgress{
			replica:     int32(number("replica", 0)),
			offset:      int64(number("offset", 0)),
			logStart:    int64(number("start", 0)),
			brokerEpoch: int64(number("broker-epoch", 1)),
			eligible:    !d.HasArg("fenced"),
			now:         now,
		})
		if !known {
			return "unknown replica\n"
		}
		if proposal != nil {
			fmt.Fprintf(&out, "propose %v\n", proposal)
		}
	case "shrink":
		if proposal := s.maybeShrink(now); proposal != nil {
			fmt.Fprintf(&out, "propose %v\n", proposal)
		}
	case "preferred-replica":
		return fmt.Sprintln(s.selectReadReplica(int64(number("offset", 0)), func(id int32) bool {
			return int(id) != number("exclude", -1)
		}))
	case "commit":
		s.commitISR(list("isr"), int32(number("epoch", 1)), now)
	case "unfence":
		s.setEligible(func(int32) bool { return true })
	case "reject":
		s.rejectProposal(now)
	case "min":
		s.setMinISR(int32(number("n", 1)), now)
	case "replicas":
		s.setReplicas(list("ids"))
	}
	state := map[isrState]string{
		isrCommitted:     "committed",
		isrPendingExpand: "pending expand",
		isrPendingShrink: "pending shrink",
	}
	fmt.Fprintf(&out, "hw %d of %d, isr %v, %s", s.highWatermark, s.logEnd, s.committed, state[s.state])
	if s.underMinISR() {
		out.WriteString(", under min")
	}
	return out.String() + "\n"
}

// TestISRInvariantsModelCheck explores every short event sequence for three replicas and two
// records with min.insync.replicas 1 and 2: appends, follower fetches, lag timeouts, and a
// controller that accepts, rejects or delays proposals.
func TestISRInvariantsModelCheck(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	for _, minInsync := range []int32{1, 2} {
		w := isrModel{
			isr: newISRTracker(isrTrackerOptions{
				self: 1, replicas: []int32{1, 2, 3}, isr: []int32{1, 2}, leaderEpoch: 1,
				minInsync: minInsync, maxLag: 30 * time.Second, now: testTime(0), eligible: anyReplica,
			}),
			controller: []int32{1, 2},
		}
		w.isr.startEpoch(0, 0, 0, testTime(0))
		seen := map[string]bool{}
		exploreISRStates(t, w, 9, seen)
		require.Greater(t, len(seen), 1000)
	}
}

// TestISRInvariantsDuringReassignmentModelCheck raises the replication factor from 1 to 3 with
// min.insync.replicas=2. It checks that no ELR member is stale, both under a controller that exempts
// adding replicas and under one that does not.
func TestISRInvariantsDuringReassignmentModelCheck(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	for _, controllerMinISR := range []int{1, 2} {
		w := isrModel{
			isr: newISRTracker(isrTrackerOptions{
				self: 1, replicas: []int32{1, 2, 3}, isr: []int32{1, 2}, leaderEpoch: 1,
				minInsync: 2, exempt: 2, maxLag: 30 * time.Second, now: testTime(0), eligible: anyReplica,
			}),
			controller:       []int32{1, 2},
			adding:           []int32{2, 3},
			controllerMinISR: controllerMinISR,
		}
		w.isr.startEpoch(0, 0, 0, testTime(0))
		seen := map[string]bool{}
		exploreISRStates(t, w, 8, seen)
		require.Greater(t, len(seen), 1000)
	}
}

func TestISRExemptsAddingReplicasOnlyWithoutELR(t *testing.T) {
	now := testTime(0)
	s := newISRTracker(isrTrackerOptions{
		self: 1, replicas: []int32{1, 2, 3}, isr: []int32{1}, minInsync: 2, exempt: 2, now: now, eligible: anyReplica,
	})
	s.startEpoch(0, 0, 0, now)
	require.True(t, s.onAppend(1, now))
	s.commitISR([]int32{1, 2}, 1, now)
	s.commitISR([]int32{1}, 2, now)
	require.False(t, s.onAppend(2, now), "the ELR is unknown")
	s.commitMetadata([]int32{1}, 2, 2, now)
	require.EqualValues(t, 2, s.highWatermark)
}

// isrModel is one model checker state: the leader's tracker, the controller's ISR and the clock.
type isrModel struct {
	isr        *isrTracker
	controller []int32
	epoch      int32
	proposed   []int32 // The in-flight ISR proposal.
	logEnds    [4]int64
	seconds    int
	path       string

	adding, elr      []int32
	controllerMinISR int // The ISR size below which the controller keeps an ELR.
}

// decide commits the in-flight proposal on the controller.
func (w *isrModel) decide() {
	w.elr = slices.DeleteFunc(slices.Concat(w.elr, w.controller), func(id int32) bool {
		return len(w.proposed) >= w.controllerMinISR || slices.Contains(w.proposed, id)
	})
	w.controller = w.proposed
	w.proposed = nil
	w.epoch++
}

func (w isrModel) key() string {
	return fmt.Sprint(w.isr.logEnd, w.isr.highWatermark, w.isr.committed, w.isr.state, w.isr.proposed, w.isr.followers,
		w.controller, w.proposed, w.logEnds, w.seconds, w.elr, w.isr.exempt)
}

func (w isrModel) clone() isrModel {
	s := *w.isr
	s.followers = slices.Clone(s.followers)
	w.isr = &s
	return w
}

func exploreISRStates(t *testing.T, w isrModel, depth int, seen map[string]bool) {
	if k := w.key() + fmt.Sprint(depth); depth == 0 || seen[k] {
		return
	} else {
		seen[k] = true
	}
	step := func(name string, do func(w *isrModel)) {
		n := w.clone()
		n.path += " " + name
		before, under := n.isr.highWatermark, n.isr.underMinISR()
		do(&n)
		checkISRInvariants(t, &n, before, under)
		exploreISRStates(t, n, depth-1, seen)
	}
	if w.isr.logEnd < 2 {
		step("append", func(w *isrModel) { w.isr.onAppend(w.isr.logEnd+1, testTime(w.seconds)) })
	}
	for _, id := range []int32{2, 3} {
		for _, offset := range []int64{w.logEnds[id], w.isr.logEnd} {
			step(fmt.Sprintf("fetch(%d,%d)", id, offset), func(w *isrModel) {
				w.logEnds[id] = offset
				proposal, known := w.isr.onFetch(followerProgress{
					replica:  id,
					offset:   offset,
					eligible: true,
					now:      testTime(w.seconds),
				})
				require.True(t, known)
				w.propose(proposal)
			})
		}
	}
	if w.seconds == 0 {
		step("later", func(w *isrModel) { w.seconds = 31 })
	}
	step("shrink", func(w *isrModel) { w.propose(w.isr.maybeShrink(testTime(w.seconds))) })
	if w.proposed != nil {
		step("decide", (*isrModel).decide)
		step("reject", func(w *isrModel) { w.proposed = nil; w.isr.rejectProposal(testTime(w.seconds)) })
	}
	if len(w.adding) > 0 {
		step("metadata", func(w *isrModel) {
			state := metadata.Partition{Adding: w.adding, ELR: w.elr}
			w.isr.commitMetadata(w.controller, state.ExemptReplicas(), w.epoch, testTime(w.seconds))
		})
		step("old-metadata", func(w *isrModel) {
			w.isr.commitMetadata([]int32{1, 2}, len(w.adding), 0, testTime(w.seconds))
		})
	}
	if w.epoch > w.isr.partitionEpoch {
		step("commit", func(w *isrModel) { w.isr.commitISR(w.controller, w.epoch, testTime(w.seconds)) })
	}
}

func (w *isrModel) propose(proposal []int32) {
	if proposal != nil {
		w.proposed = slices.Clone(proposal)
	}
}

func checkISRInvariants(t *testing.T, w *isrModel, before int64, wasUnder bool) {
	s := w.isr
	require.GreaterOrEqual(t, s.highWatermark, before, "high watermark decreased:%s", w.path)
	require.LessOrEqual(t, s.highWatermark, s.logEnd, w.path)
	if wasUnder && s.underMinISR() {
		require.Equal(t, before, s.highWatermark, "high watermark advanced below min.insync.replicas:%s", w.path)
	}
	require.Contains(t, s.committed, int32(1), w.path)
	// Every replica that is electable, now or after the pending proposal, has all committed
	// records.
	electable := slices.Concat(w.controller, w.proposed, w.elr)
	for _, id := range electable {
		if id != 1 {
			require.GreaterOrEqual(t, w.logEnds[id], s.highWatermark, "electable replica %d lacks committed records:%s",
				id, w.path)
		}
	}
}

func TestAlterPartitionLimitsPartitionsPerRequest(t *testing.T) {
	a := &alterPartitionManager{pending: map[*Partition]struct{}{}, wake: make(chan struct{}, 1)}
	for range maxPartitionsPerRequest + 1 {
		a.pending[&Partition{}] = struct{}{}
	}
	require.Len(t, a.dequeueBatch(), maxPartitionsPerRequest)
	require.Len(t, a.wake, 1, "the remaining proposal must trigger another request")
	require.Len(t, a.dequeueBatch(), 1)
}
