package tools

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// createStreamsGroups creates the groups of testdata/streamsgroups.txt, which no tool can create:
// "running" is Stable, "waiting" is NotReady, and "stopped" and "stopped2" are Empty. The returned
// function makes the members leave.
func createStreamsGroups(t *testing.T, broker string) (leave func()) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	admin := kadm.NewClient(client)
	_, err = admin.CreateTopic(t.Context(), 2, 1, nil, "words")
	require.NoError(t, err)
	heartbeat := func(group, source string, epoch int32, wantTasks int) {
		req := &kmsg.StreamsGroupHeartbeatRequest{
			Group:       group,
			MemberID:    "thread",
			MemberEpoch: epoch,
			ProcessID:   new("process"),
		}
		if none := []kmsg.TaskIDs{}; epoch == 0 {
			req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = none, none, none
			req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
				Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
					{
						SubtopologyID:         "0",
						SourceTopics:          []string{source},
						RepartitionSinkTopics: []string{group + "-repartition"},
					},
					{SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: group + "-repartition"}},
						StateChangelogTopics: []kmsg.TopicInfo{{Topic: group + "-changelog"}}},
				},
			}
		}
		require.Eventually(t, func() bool {
			coordinator := admin.FindGroupCoordinators(t.Context(), group)[group]
			resp, err := req.RequestWith(t.Context(), client.Broker(int(coordinator.NodeID)))
			return err == nil && resp.ErrorCode == 0 && len(resp.ActiveTasks) == wantTasks
		}, time.Minute, 50*time.Millisecond)
	}
	for _, group := range []string{"stopped", "stopped2", "running"} {
		offsets := kadm.Offsets{}
		offsets.AddOffset("words", 0, 1, -1)
		offsets.AddOffset("words", 1, 0, -1)
		require.NoError(t, admin.CommitAllOffsets(t.Context(), group, offsets))
		if heartbeat(group, "words", 0, 2); group != "running" {
			heartbeat(group, "", -1, 0)
		}
	}
	heartbeat("waiting", "missing", 0, 0)
	return func() {
		heartbeat("running", "", -1, 0)
		heartbeat("waiting", "", -1, 0)
	}
}
