package admin

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
)

// DefaultAccess is what a cluster permits on a resource that has no ACL. The values are ordered from open to closed.
type DefaultAccess int8

// The values of DefaultAccess.
const (
	OpenByDefault DefaultAccess = iota
	// UnknownByDefault means that the configs cannot be described, or that Apache Kafka hides the value.
	UnknownByDefault
	// DecidedByPlugin means that no config opens such a resource, but a custom authorizer has its own rules.
	DecidedByPlugin
	ClosedByDefault
)

// DefaultAccessOf returns the DefaultAccess of a broker, given all of its configs.
func DefaultAccessOf(configs []kmsg.DescribeConfigsResponseResourceConfig) DefaultAccess {
	i := slices.IndexFunc(configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Name == config.AllowEveryoneIfNoACLFound
	})
	switch {
	case i < 0 && slices.ContainsFunc(configs, isCustomAuthorizer):
		return DecidedByPlugin
	case i < 0:
		return ClosedByDefault
	case configs[i].Value == nil:
		return UnknownByDefault
	case *configs[i].Value == "true":
		return OpenByDefault
	}
	return ClosedByDefault
}

// isCustomAuthorizer reports whether c selects a plugin that is not Apache Kafka's, and so has its own rules.
func isCustomAuthorizer(c kmsg.DescribeConfigsResponseResourceConfig) bool {
	if c.Name != config.AuthorizerClassName.Name() || c.Value == nil || *c.Value == "" {
		return false
	}
	return !strings.HasPrefix(*c.Value, "org.apache.kafka.") && !strings.HasPrefix(*c.Value, "kafka.security.")
}

// MayBeOpen reports whether the configs may give everyone access to a resource without ACLs.
func (d DefaultAccess) MayBeOpen() bool { return d <= UnknownByDefault }

// defaultAccess returns the most open DefaultAccess among the brokers that respond.
func (c *Cluster) defaultAccess(ctx context.Context) DefaultAccess {
	m, _ := c.BrokerMetadata(ctx) // On error, there are no brokers.
	byBroker, _ := kclient.EachBroker(ctx, c.raw, m.Brokers.NodeIDs(), nodeTimeout,
		func(ctx context.Context, id int32, broker kmsg.Requestor) (DefaultAccess, error) {
			r, err := kclient.DescribeResource(ctx, broker, kclient.ConfigQuery{Resource: kclient.BrokerResource(id)})
			return DefaultAccessOf(r.Entries), err
		})
	if len(byBroker) == 0 {
		return UnknownByDefault
	}
	return slices.Min(slices.Collect(maps.Values(byBroker)))
}
