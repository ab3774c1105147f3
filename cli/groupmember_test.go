package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/testutil/testclient"
	"minikafka/protocol"
)

// joinRequests returns, by group ID, the request with which a member joins a group of each type.
func joinRequests() map[string]kmsg.Request {
	topics, none := []string{"orders"}, []kmsg.TaskIDs{}
	classic := func(group string, instance *string) kmsg.Request {
		req := &kmsg.JoinGroupRequest{
			Version: 3, Group: group, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
			ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}
		if instance != nil {
			req.Version, req.InstanceID = 5, instance
		}
		return req
	}
	return map[string]kmsg.Request{
		"classic": classic("classic", nil),
		"static":  classic("static", new("worker-1")),
		"consumer": &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: "consumer", MemberID: "app-1", RebalanceTimeoutMillis: 600_000,
			SubscribedTopicNames: topics, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		},
		"share": &kmsg.ShareGroupHeartbeatRequest{
			Version: 1, GroupID: "share", MemberID: "app-1", SubscribedTopicNames: topics,
		},
		"streams": &kmsg.StreamsGroupHeartbeatRequest{
			Group: "streams", MemberID: "app-1", ProcessID: new("p"), RebalanceTimeoutMillis: 600_000,
			ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
			Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
				Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
					{SubtopologyID: "0", SourceTopics: topics},
				},
			},
		},
	}
}

func TestDisconnectedMemberIsDiagnosedAndRemoved(t *testing.T) {
	t.Parallel()
	var properties []string
	for _, kind := range []string{"consumer", "share", "streams"} {
		properties = append(properties,
			"group."+kind+".session.timeout.ms=600000", "group."+kind+".max.session.timeout.ms=600000")
	}
	s := startBrokerAndCLI(t, properties...)
	s.runLine("produce orders tea")
	client := kadm.NewClient(testclient.New(t, s.broker))
	// joinAndDisconnect returns the output of "group show" for a group whose only member has disconnected.
	joinAndDisconnect := func(group string) (shown string) {
		_, err := client.FetchOffsets(t.Context(), group) // It retries until the coordinator has loaded.
		require.NoError(t, err)
		member := &protocol.Client{Address: s.broker, ID: "app"}
		_, err = member.Do(t.Context(), joinRequests()[group])
		require.NoError(t, err)
		require.Equal(t, "Group "+group+" has no disconnected members.\n",
			s.runLine("group remove-member --disconnected "+group))
		member.Close()
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			shown = s.runLine("group show " + group)
			require.Regexp(collect,
				`app on 127.0.0.1 disconnected( without leaving)?; the group waits for up to \d+ s`, shown)
		}, time.Minute, 10*time.Millisecond)
		require.NotContains(t, shown, "still processing")
		return shown
	}

	for _, group := range []string{"classic", "consumer", "share", "streams"} {
		shown := joinAndDisconnect(group)
		_, command, _ := strings.Cut(shown, "if it has exited: minikafka ")
		command, _, _ = strings.Cut(command, "\n")
		require.Regexp(t, `^Would remove member app-`, s.runLine(command+" --dry-run"))
		require.Contains(t, s.runLine("group reset --to earliest "+group), command)
		require.Contains(t, s.runLine("group delete "+group), command+"\n")
		if group != "share" {
			require.Contains(t, s.runLine("consume orders --group "+group), command+"\n")
		}
		require.Regexp(t, `^Removed member app-\S+ \(client app on 127.0.0.1\).\n$`, s.runLine(command))
		require.Contains(t, s.runLine("group show "+group), "is Empty: 0 members")
	}

	require.Regexp(t, `healthy: 1 broker, \d+ partitions \(\d+ internal\)`, s.runLine("doctor"))
	require.NotContains(t, joinAndDisconnect("static"), "--expire-disconnected-members")
	require.Regexp(t, `has no member "worker-2"; its members: worker-1-.*\nstatus 4`,
		s.runLine("group remove-member static worker-1 worker-2"))
	require.Contains(t, s.runLine("group remove-member static"), "either member IDs or --disconnected")
	require.Contains(t, s.runLine("group remove-member static worker-1"), "Removed member worker-1-")
	require.Contains(t, s.runLine("group show static"), "is Empty: 0 members")
}

// The members and the disconnected members come from two requests, and the group can change between them.
func TestConsumeDoesNotTakeConnectedMemberForDisconnectedOne(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t,
		"group.consumer.session.timeout.ms=600000", "group.consumer.max.session.timeout.ms=600000")
	cluster := admin.NewCluster(testclient.New(t, s.broker))
	_, err := cluster.FetchOffsets(t.Context(), "consumer") // It retries until the coordinator has loaded.
	require.NoError(t, err)
	join := func(id string) *protocol.Client {
		req := joinRequests()["consumer"].(*kmsg.ConsumerGroupHeartbeatRequest)
		req.MemberID = id
		member := &protocol.Client{Address: s.broker, ID: "app"}
		_, err := member.Do(t.Context(), req)
		assert.NoError(t, err)
		return member
	}
	defer join("connected").Close()

	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker), kgo.WithHooks(responseHook(func(key kmsg.Key) {
		if key != kmsg.ConsumerGroupDescribe {
			return
		}
		join("late").Close()
		assert.Eventually(t, func() bool {
			g, err := cluster.Group(t.Context(), "consumer")
			return err == nil && g.IsDisconnected("late")
		}, time.Minute, 10*time.Millisecond)
	})))
	require.NoError(t, err)
	defer client.Close()
	c := &consumeCmd{group: "consumer"}
	c.session = &session{Cluster: admin.NewCluster(client), ctx: t.Context()}
	require.ErrorContains(t, c.seekToCommitted(), "group consumer already has 1 member")
}
