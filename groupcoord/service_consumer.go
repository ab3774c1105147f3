package groupcoord

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/coordinator"
	"minikafka/metadata"
)

// resourceGroup is the type of a group's configs in ConfigRecord.
const resourceGroup int8 = 32

// overrides are the configs that a group has of its own.
func (s *Service) overrides(group string) map[string]string {
	return s.seen.Load().image.Configs(metadata.Resource{Type: resourceGroup, Name: group})
}

// groupVersion is the feature that consumer groups need, at 1 or above.
const groupVersion = "group.version"

// ServesConsumerGroups says whether the cluster's features and the configuration have consumer groups.
func (s *Service) ServesConsumerGroups() bool {
	return s.seen.Load().image.Features()[groupVersion] > 0 && ServesConsumerGroups(s.o.Config)
}

// CheckConsumerHeartbeat is what is wrong with a request whatever the group; nil: nothing.
func (s *Service) CheckConsumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	return s.settings.CheckConsumerHeartbeat(req)
}

// ConsumerGroupHeartbeat is Machine.ConsumerGroupHeartbeat. A new pattern that is costly may have to wait, at most for
// PatternPatience and until the context ends. Then the coordinator is busy, and the client asks again.
func (s *Service) ConsumerGroupHeartbeat(ctx context.Context, c Client, req *kmsg.ConsumerGroupHeartbeatRequest) *Call {
	var match Match
	if pattern := req.SubscribedTopicRegex; pattern != nil && *pattern != "" {
		ctx, cancel := context.WithTimeout(ctx, PatternPatience)
		defer cancel()
		found, err := s.patterns.match(ctx, c.Host, *pattern, s.settings.Topics())
		if err != nil {
			return coordinator.Answered(nil, coordinator.ErrBusy)
		}
		match = found.seenBy(c)
	}
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.ConsumerGroupHeartbeat(now, t, c, req, match)
	})
}

// refresh looks for the topics of a group's patterns again, until the group has heard of them: it asks only once. No request waits for
// it, so it has as much time as it needs.
func (s *Service) refresh(stale Stale) {
	for {
		_, err := s.tellMatches(stale).Wait(context.Background())
		if !errors.Is(err, coordinator.ErrUnavailable) && !errors.Is(err, coordinator.ErrBusy) {
			return // a shard that has lost the group's state has forgotten that it was asked for
		}
		<-s.o.Clock.NewTimer(regexMinInterval).C()
	}
}

func (s *Service) tellMatches(stale Stale) *Call {
	s.refreshing.Lock()
	defer s.refreshing.Unlock()
	topics, matches := s.settings.Topics(), map[string]Match{}
	for _, pattern := range stale.Patterns {
		if match, err := s.patterns.match(context.Background(), "", pattern, topics); err == nil {
			matches[pattern] = match.seenBy(stale.Client)
		}
	}
	return s.shards.Write(stale.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.PatternsMatched(now, t, stale.Group, matches)
	})
}

// consumerSettings are those of the configuration; dynamic ones are read when they are used.
func (s *Service) consumerSettings() ConsumerSettings {
	values := s.o.Values
	if values == nil {
		values = func() *config.Values { return s.o.Config }
	}
	return ConsumerSettingsOf(values, s.overrides)
}
