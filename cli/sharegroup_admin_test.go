package cli

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGroupCommandsManageShareGroups(t *testing.T) {
	s := startBrokerAndCLI(t)
	s.run("", "produce", "orders", "first", "second", "third")
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker))
	require.NoError(t, err)
	defer client.Close()
	heartbeat := func(member string, epoch int32) bool {
		req := &kmsg.ShareGroupHeartbeatRequest{
			GroupID:              "workers",
			MemberID:             member,
			MemberEpoch:          epoch,
			SubscribedTopicNames: []string{"orders"},
		}
		resp, err := req.RequestWith(t.Context(), client)
		return err == nil && resp.ErrorCode == 0 && (epoch < 0 || len(resp.Assignment.TopicPartitions) > 0)
	}
	require.Eventually(t, func() bool { return heartbeat("a", 0) && heartbeat("b", 0) }, time.Minute, time.Millisecond)
	require.Regexp(t, `START-OFFSET.*CONSUMERS\norders +0 +none +3 +\S+ +2\n`, s.run("", "group", "show", "workers"))
	require.Contains(t, s.run("", "group", "reset", "workers", "--to", "1"), "2 active member")
	require.Contains(t, s.run("", "group", "delete", "workers"), "has active members")
	require.True(t, heartbeat("a", -1) && heartbeat("b", -1))
	require.Regexp(t, `orders +0 +none +1\n`, s.run("", "group", "reset", "workers", "--to", "1"))
	require.Regexp(t, `workers +Empty +2 +share`, s.run("", "group", "list"))
	require.Contains(t, s.run("", "group", "delete", "workers"), "Deleted group workers.")
	require.NotContains(t, s.run("", "group", "list"), "workers")
}
