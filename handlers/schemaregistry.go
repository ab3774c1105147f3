package handlers

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient/systemtopic"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
	"minikafka/replication"
)

// This file connects the Kafka protocol to the schema registry (docs/design/groups.md).

// SchemaRegistry is the broker's schemaregistry.Service.
type SchemaRegistry interface {
	// ServeCall executes a request that has arrived over the Kafka protocol.
	ServeCall(ctx context.Context, req *registryspec.Request) *registryspec.Response
	// CheckProduce returns nil if clients may produce to the registry's topic.
	CheckProduce(ctx context.Context) *kerr.Error
	// RecentSchemas returns schemas that a rule selects. It may omit new ones.
	RecentSchemas(rule *registryspec.SubjectRule) *registryspec.SchemaSet
	// ConfirmedSchemas returns all schemas that a rule has selected at some time after since.
	ConfirmedSchemas(rule *registryspec.SubjectRule, since time.Time) (*registryspec.SchemaSet, error)
}

// errRegistryTopic rejects a Produce request for the topic of the schema registry.
var errRegistryTopic = fmt.Errorf(
	"%w: only the built-in schema registry writes to %s; to use another registry, restart the brokers with an empty %s",
	replication.ErrPolicyViolation, topics.Schemas, config.SchemaRegistryListeners.Name())

// checkRegistryProduce returns an error unless clients may produce to the registry's topic.
func (h *Handlers) checkRegistryProduce() error {
	if h.SchemaRegistry == nil {
		return nil
	}
	switch h.SchemaRegistry.CheckProduce(context.Background()) { // It has its own timeout.
	case nil:
		return nil
	case kerr.PolicyViolation:
		return errRegistryTopic
	}
	return replication.ErrNotLeader
}

// authorizeRegistryCall lets only brokers call on behalf of another principal. The registry
// authorizes the call itself.
func authorizeRegistryCall(c *extensionCall) *apiError {
	if c.request.(registryspec.Request).Forwarded && !c.r.authorizeCluster(opClusterAction) {
		return authorizationError(resourceCluster)
	}
	return nil
}

func serveRegistryCall(c *extensionCall, call registryspec.Request) (registryspec.Response, bool) {
	if c.h.SchemaRegistry == nil { // Only other brokers link the registry.
		return registryspec.Response{}, false
	}
	if !call.Forwarded {
		client := c.r.client()
		call.Principal = client.Principal
		call.Host = client.Host
	}
	return *c.h.SchemaRegistry.ServeCall(c.ctx, &call), true
}

func serveRegistryURL(c *extensionCall, _ privatetag.Empty) (string, bool) {
	host := "localhost"
	for _, b := range c.resp.(*kmsg.DescribeClusterResponse).Brokers {
		if b.NodeID == c.h.NodeID {
			host = b.Host
		}
	}
	return c.h.Sources.SchemaRegistryURL(host), true
}

func serveRegistryExcluded(c *extensionCall, _ privatetag.Empty) ([]int32, bool) {
	excluded := []int32{}
	for b := range c.h.Image().Brokers() {
		if !b.HasFeature(metadata.SchemaRegistryFeature) {
			excluded = append(excluded, b.ID)
		}
	}
	return excluded, true
}

// isIssuedSchemaIDsUpdate reports whether a sets only the record that the registry's leader keeps,
// and caller is a node. Brokers then need no further ACL.
func (a *configAlteration) isIssuedSchemaIDsUpdate(caller *Request) bool {
	isClusterDefault := a.resource() == metadata.Resource{Type: metadata.ResourceBroker}
	changesOnlyIDs := len(a.changes) == 1 && a.changes[0].key == config.SchemaRegistryIDsKey
	if !a.incremental || !isClusterDefault || !changesOnlyIDs {
		return false
	}
	auth := caller.auth
	if auth == nil {
		return false
	}
	return auth.authorizer.Authorize(&auth.client, opClusterAction, resourceCluster, clusterResourceName).Allowed
}

// CreateSchemasTopic creates the topic of the schema registry, replicated like __consumer_offsets.
// It returns nil if the topic exists.
func (h *Handlers) CreateSchemasTopic(ctx context.Context) error {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topics.Schemas
	t.NumPartitions = 1
	t.ReplicationFactor = config.Get(h.Config(), config.OffsetsTopicReplicationFactor)
	configs := [][2]string{
		{"cleanup.policy", "compact"},
		// Records need their schema for as long as they exist, so neither an election nor a power
		// failure may lose it.
		{"unclean.leader.election.enable", "false"},
		{"flush.messages", "1"},
	}
	if t.ReplicationFactor >= systemtopic.ReplicationFactor {
		configs = append(configs, [2]string{"min.insync.replicas", fmt.Sprint(systemtopic.MinISR)})
	}

	// In a cluster that also has Apache Kafka brokers, the controller could choose those.
	image := h.Image()
	capable := registryCapableBrokers(image)
	if len(capable) < image.BrokerCount() && len(capable) >= int(t.ReplicationFactor) {
		t.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{
			{Replicas: capable[:t.ReplicationFactor]},
		}
		// CreateTopics requires -1 for both with an explicit assignment.
		t.NumPartitions = -1
		t.ReplicationFactor = -1
	}
	return h.createInternalTopic(ctx, t, configs)
}

// registryCapableBrokers returns the brokers that can run the schema registry, the active ones
// first.
func registryCapableBrokers(image *metadata.Image) []int32 {
	var active, inactive []int32
	for b := range image.Brokers() {
		if !b.HasFeature(metadata.SchemaRegistryFeature) {
			continue
		}
		if b.Active() {
			active = append(active, b.ID)
		} else {
			inactive = append(inactive, b.ID)
		}
	}
	slices.Sort(active)
	slices.Sort(inactive)
	return append(active, inactive...)
}
