package groupcoord

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord/streams"
	"minikafka/protocol"
)

func newStreamsJoin(member string) *kmsg.StreamsGroupHeartbeatRequest {
	none := []kmsg.TaskIDs{}
	return &kmsg.StreamsGroupHeartbeatRequest{
		Version:                1,
		Group:                  "g",
		MemberID:               member,
		RebalanceTimeoutMillis: 30_000,
		Topology:               modelTopology(),
		ProcessID:              &member,
		ActiveTasks:            none,
		StandbyTasks:           none,
		WarmupTasks:            none,
		UserEndpoint:           &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: member},
	}
}

// Otherwise any number of groups could pass the memory budget during their initial delay.
func TestStreamsTasksAreMeasuredBeforeAssignment(t *testing.T) {
	s := newStreamsModel(t, 1)
	s.setInputPartitions(10_000)
	clients := []*streamsClient{{id: "a", process: "a"}, {id: "b", process: "b"}}
	for i, c := range clients {
		require.Empty(t, s.send(c, joinGroupEpoch).ActiveTasks)
		require.InEpsilon(t, (i+1)*10_000*taskBytes, s.machine.measure(), 0.01,
			"the second member allows standby tasks")
	}
	for _, c := range clients {
		s.send(c, leaveGroupEpoch)
	}
	require.Less(t, s.machine.measure(), 10_000)
}

func TestStreamsHeartbeatRejectsLongNames(t *testing.T) {
	long := strings.Repeat("x", 256)
	require.Equal(t, kerr.InvalidRequest.Code, CheckStreamsHeartbeat(newStreamsJoin(long)).ErrorCode, "endpoint host")
	req := newStreamsJoin("a")
	req.MemberEpoch, req.Topology, req.StandbyTasks = 1, nil, []kmsg.TaskIDs{{SubtopologyID: long}}
	require.Contains(t, *CheckStreamsHeartbeat(req).ErrorMessage, "SubtopologyId")
	require.Less(t, len(*StreamsHeartbeatError(kerr.InvalidRequest, strings.Repeat(long, 200)).ErrorMessage), 1<<15)
}

func TestSummaryCountsStreamsGroupsByState(t *testing.T) {
	s := newStreamsModel(t, 0)
	s.setInputPartitions(0)
	s.send(&streamsClient{id: "a"}, joinGroupEpoch)
	require.Equal(t, map[string]int{"NotReady": 1}, s.apply(s.machine.Summarize(s.now, 1, 10)).(*Summary).StreamsStates)
}

// FuzzStreamsHeartbeat sends a request to a stable group. The group's records must still reproduce
// it, and no task may be active twice.
func FuzzStreamsHeartbeat(f *testing.F) {
	for epoch := range int32(6) {
		req := newStreamsJoin(fmt.Sprint("m", epoch%3))
		if req.MemberEpoch = epoch - 2; req.MemberEpoch != joinGroupEpoch {
			req.Topology, req.ActiveTasks = nil, []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{1}}}
		}
		f.Add(req.AppendTo(nil))
	}
	other := newStreamsJoin("m")
	other.Group = "other"
	f.Add(other.AppendTo(nil))
	f.Fuzz(func(t *testing.T, body []byte) {
		req := &kmsg.StreamsGroupHeartbeatRequest{Version: 1}
		_, err := protocol.CheckRequest(req.Key(), req.Version, body, 1000)
		if err != nil || req.ReadFrom(body) != nil || CheckStreamsHeartbeat(req) != nil {
			return
		}
		s := newStreamsModel(t, 1)
		s.clients = []*streamsClient{{id: "m0", process: "p0", instance: new("static")}, {id: "m1", process: "p1"}}
		for range 4 {
			for _, c := range s.clients {
				s.heartbeat(c, false)
				c.reconcile()
			}
			s.advance(time.Second)
		}
		s.apply(s.machine.StreamsGroupHeartbeat(s.now, 1, Client{}, req))
		s.advance(2 * time.Second)
		got, want := s.describe(s.load()), s.describe(s.machine)
		active := streams.Tasks{}
		for i := range want.Members {
			want.Members[i].TaskOffsets, want.Members[i].TaskEndOffsets = nil, nil // Not persisted.
			for task := range streams.NewTasks(want.Members[i].Assignment.ActiveTasks) {
				require.False(t, active.Has(task))
				active[task] = 0
			}
		}
		require.Equal(t, want, got)
	})
}

func liveHeapBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // The objects in a sync.Pool survive one collection.
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestEmptyStreamsGroupFreesTaskIndex(t *testing.T) {
	s := newStreamsModel(t, 1)
	s.setInputPartitions(10_000)
	c := &streamsClient{id: "a", process: "a"}
	s.send(c, joinGroupEpoch)
	s.advance(4 * time.Second)
	s.heartbeat(c, false)
	g := s.machine.findStreamsGroup("g")
	require.GreaterOrEqual(t, len(g.holders), 10_000)
	s.send(c, leaveGroupEpoch)
	withIndex := liveHeapBytes()
	g.holders = nil
	require.Less(t, withIndex-liveHeapBytes(), 100<<10)
	runtime.KeepAlive(s)
}
