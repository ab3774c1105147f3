package groupcoord

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/coordinator"
)

// StreamsProtocolEnabled reports whether both streams.version and the broker config enable streams
// groups.
func (s *Service) StreamsProtocolEnabled() bool {
	return s.topics.Load().image.Features()["streams.version"] > 0 && s.opts.Config.StreamsProtocolEnabled()
}

// StreamsGroupHeartbeat submits [Machine.StreamsGroupHeartbeat] to the group's shard.
func (s *Service) StreamsGroupHeartbeat(c Client, req *kmsg.StreamsGroupHeartbeatRequest) *Call {
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.StreamsGroupHeartbeat(now, t, c, req)
	})
}

// StreamsDescribe fans [Machine.StreamsDescribe] out to the groups' shards.
func (s *Service) StreamsDescribe(groups []string) *GroupCalls[kmsg.StreamsGroupDescribeResponseGroup] {
	return fanOutByGroup(s, groups, (*shard).ReadMany, (*Machine).StreamsDescribe, StreamsDescribeError)
}

// streamsConfig returns a streams group's current configuration.
func (s *Service) streamsConfig(group string) config.StreamsGroupConfig {
	return s.config().StreamsGroup(s.groupConfigOverrides(group))
}
