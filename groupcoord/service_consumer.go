package groupcoord

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
)

// configResourceGroup is the ConfigRecord resource type for group configs.
const configResourceGroup int8 = 32

// groupConfigOverrides returns a group's dynamic configs.
func (s *Service) groupConfigOverrides(group string) map[string]string {
	return s.topics.Load().image.Configs(metadata.Resource{Type: configResourceGroup, Name: group})
}

// groupVersionFeature must be at level 1 or higher to enable consumer groups.
const groupVersionFeature = "group.version"

// ConsumerProtocolEnabled reports whether both group.version and the broker config enable the
// KIP-848 protocol.
func (s *Service) ConsumerProtocolEnabled() bool {
	return s.topics.Load().image.Features()[groupVersionFeature] > 0 && ConsumerProtocolEnabled(s.opts.Config)
}

// CheckConsumerHeartbeat validates the fields that do not depend on group state. It returns an
// error response, or nil if the request is valid.
func (s *Service) CheckConsumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	return s.settings.CheckConsumerHeartbeat(req)
}

// ConsumerGroupHeartbeat resolves the request's regex and submits [Machine.ConsumerGroupHeartbeat].
// Expensive regexes are matched one at a time; if RegexPermitTimeout passes or ctx is done while
// waiting, the call fails with a retriable error.
func (s *Service) ConsumerGroupHeartbeat(ctx context.Context, c Client, req *kmsg.ConsumerGroupHeartbeatRequest) *Call {
	var match RegexMatch
	if pattern := req.SubscribedTopicRegex; pattern != nil && *pattern != "" {
		ctx, cancel := context.WithTimeout(ctx, RegexPermitTimeout)
		defer cancel()
		found, err := s.regexes.resolve(ctx, c.Host, *pattern, s.settings.Topics())
		if err != nil {
			return coordinator.CompletedCall(nil, coordinator.ErrBusy)
		}
		match = found.filterAuthorized(c)
	}
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.ConsumerGroupHeartbeat(now, t, c, req, match)
	})
}

// refreshRegexes resolves a group's regexes and retries until the shard accepts the result, because
// the shard requests each refresh only once. No client waits for it, so it has no timeout.
func (s *Service) refreshRegexes(action RefreshRegexAction) {
	for {
		_, err := s.resolveAndSubmitRegexes(action).Wait(context.Background())
		if !errors.Is(err, coordinator.ErrUnavailable) && !errors.Is(err, coordinator.ErrBusy) {
			// The shard either applied the result or lost its state and no longer expects it.
			return
		}
		<-s.opts.Clock.NewTimer(minRegexRefreshInterval).C()
	}
}

func (s *Service) resolveAndSubmitRegexes(action RefreshRegexAction) *Call {
	s.refreshMu.Lock()
	defer s.refreshMu.Unlock()
	topics := s.settings.Topics()
	matches := map[string]RegexMatch{}
	for _, pattern := range action.Patterns {
		if match, err := s.regexes.resolve(context.Background(), "", pattern, topics); err == nil {
			matches[pattern] = match.filterAuthorized(action.Client)
		}
	}
	return s.shards.Write(action.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.UpdateResolvedRegexes(now, t, action.Group, matches)
	})
}

// config returns the current broker config, including dynamic updates.
func (s *Service) config() *config.Values {
	if s.opts.Values == nil {
		return s.opts.Config
	}
	return s.opts.Values()
}
