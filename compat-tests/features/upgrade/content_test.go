package upgrade

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// content holds sorted facts about a node, by kind. The samples store it, so the format of a kind must never
// change. A new kind can be added, because a test compares only the kinds that a sample has.
type content map[string][]string

func (c content) add(kind, format string, args ...any) {
	c[kind] = append(c[kind], fmt.Sprintf(format, args...))
}

// content waits until the node has loaded its state, and reads all of it.
func (n *node) content() content {
	n.cli("cluster", "health", "--wait", "1m")
	c := content{}
	n.readCluster(c)
	n.readTopics(c)
	n.readAccess(c)
	n.readGroups(c)
	n.readTransactions(c)
	n.readSchemas(c)
	for _, facts := range c {
		slices.Sort(facts)
	}
	return c
}

func (n *node) readCluster(c content) {
	metadata, err := n.admin.BrokerMetadata(n.Context())
	n.check(err)
	c.add("cluster", "%s", metadata.Cluster)

	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(n.Context(), n.client)
	n.check(err)
	for _, feature := range versions.FinalizedFeatures {
		c.add("feature", "%s=%d", feature.Name, feature.MaxVersionLevel)
	}

	var balancer struct{ Paused bool }
	n.check(json.Unmarshal([]byte(n.cli("cluster", "balance", "status", "-o", "json")), &balancer))
	c.add("balancer", "paused=%t", balancer.Paused)

	n.readConfigs(c, "cluster config", kmsg.ConfigResourceTypeBroker, "", kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	n.readConfigs(c, "broker config", kmsg.ConfigResourceTypeBroker, "1", kmsg.ConfigSourceDynamicBrokerConfig)
	n.readConfigs(c, "group config", kmsg.ConfigResourceTypeGroupConfig, shareGroup, kmsg.ConfigSourceGroupConfig)
}

func (n *node) readConfigs(c content, kind string, of kmsg.ConfigResourceType, name string, from kmsg.ConfigSource) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: of, ResourceName: name}}
	resp, err := req.RequestWith(n.Context(), n.client)
	n.check(err)
	n.checkCode(resp.Resources[0].ErrorCode)
	for _, config := range resp.Resources[0].Configs {
		if config.Source == from {
			c.add(kind, "%q %s=%s", name, config.Name, text(config.Value))
		}
	}
}

func text(s *string) string {
	if s == nil {
		return "null"
	}
	return fmt.Sprintf("%q", *s)
}

func (n *node) topics() kadm.TopicDetails {
	topics, err := n.admin.ListTopics(n.Context())
	n.check(err)
	n.check(topics.Error())
	// The readers of the internal topics' state cover those.
	maps.DeleteFunc(topics, func(name string, _ kadm.TopicDetail) bool { return strings.HasPrefix(name, "_") })
	return topics
}

func (n *node) readTopics(c content) {
	topics := n.topics()
	for name, topic := range topics {
		c.add("topic", "%s partitions=%d", name, len(topic.Partitions))
		c.add("topic ID", "%s %s", name, topic.ID)
		n.readConfigs(c, "topic config", kmsg.ConfigResourceTypeTopic, name, kmsg.ConfigSourceDynamicTopicConfig)
	}
	starts, err := n.admin.ListStartOffsets(n.Context(), topics.Names()...)
	n.check(err)
	starts.Each(func(start kadm.ListedOffset) {
		n.check(start.Err)
		n.readPartition(c, topics[start.Topic], start.Partition, start.Offset)
	})
	byTime, err := n.admin.ListOffsetsAfterMilli(n.Context(), recordTime(4).UnixMilli(), ordersTopic)
	n.check(err)
	byTime.Each(func(o kadm.ListedOffset) {
		n.check(o.Err)
		c.add("offset by time", "%s-%d@%d time=%d", o.Topic, o.Partition, o.Offset, o.Timestamp)
	})
	producers, err := n.admin.DescribeProducers(n.Context(), topics.TopicsSet())
	n.check(err)
	producers.EachProducer(func(p kadm.DescribedProducer) {
		c.add("producer", "%s-%d id=%d epoch=%d sequence=%d time=%d transaction=%d", p.Topic, p.Partition,
			p.ProducerID, p.ProducerEpoch, p.LastSequence, p.LastTimestamp, p.CurrentTxnStartOffset)
	})
}

func (n *node) readPartition(c content, topic kadm.TopicDetail, partition int32, start int64) {
	name := fmt.Sprintf("%s-%d", topic.Topic, partition)
	end := n.fetch(topic, partition, start, false)
	c.add("offsets", "%s start=%d stable=%d end=%d", name, start, end.LastStableOffset, end.HighWatermark)
	for _, r := range n.records(topic, partition, start, false) {
		c.add("record", "%s@%03d %s leaderEpoch=%d producer=%d/%d codec=%d transactional=%t control=%t",
			name, r.Offset, describeRecord(r), r.LeaderEpoch, r.ProducerID, r.ProducerEpoch,
			r.Attrs.CompressionType(), r.Attrs.IsTransactional(), r.Attrs.IsControl())
	}
	for _, r := range n.records(topic, partition, start, true) {
		c.add("committed record", "%s@%03d %s", name, r.Offset, describeRecord(r))
	}
}

func describeRecord(r *kgo.Record) string {
	var headers []string
	for _, h := range r.Headers {
		headers = append(headers, h.Key+"="+describeBytes(h.Value))
	}
	return fmt.Sprintf("key=%s value=%s headers=%s time=%d/%d",
		describeBytes(r.Key), describeBytes(r.Value), headers, r.Timestamp.UnixMilli(), r.Attrs.TimestampType())
}

func describeBytes(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case len(b) > 32:
		return fmt.Sprintf("sha256:%.8x", sha256.Sum256(b))
	}
	return fmt.Sprintf("%q", b)
}

func (n *node) fetch(
	topic kadm.TopicDetail, partition int32, offset int64, onlyCommitted bool,
) *kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	if onlyCommitted {
		req.IsolationLevel = 1
	}
	resp, err := req.RequestWith(n.Context(), n.client.Broker(1))
	n.check(err)
	n.checkCode(resp.ErrorCode)
	n.checkCode(resp.Topics[0].Partitions[0].ErrorCode)
	return &resp.Topics[0].Partitions[0]
}

// records returns either the committed records from an offset on, or all records and transaction markers.
func (n *node) records(topic kadm.TopicDetail, partition int32, offset int64, onlyCommitted bool) []*kgo.Record {
	opts := kgo.ProcessFetchPartitionOpts{Offset: offset, KeepControlRecords: !onlyCommitted}
	if onlyCommitted {
		opts.IsolationLevel = kgo.ReadCommitted()
	}
	var records []*kgo.Record
	for {
		resp := n.fetch(topic, partition, opts.Offset, onlyCommitted)
		fetched, next := kgo.ProcessFetchPartition(opts, resp, kgo.DefaultDecompressor(), nil)
		n.check(fetched.Err)
		if next == opts.Offset {
			return records
		}
		records, opts.Offset = append(records, fetched.Records...), next
	}
}

func (n *node) readAccess(c content) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	acls, err := req.RequestWith(n.Context(), n.client)
	n.check(err)
	for _, r := range acls.Resources {
		for _, a := range r.ACLs {
			c.add("ACL", "%s %s %s host=%s on %s %s %s", a.Principal, a.PermissionType, a.Operation, a.Host,
				r.ResourcePatternType, r.ResourceType, r.ResourceName)
		}
	}

	quotas, err := n.admin.DescribeClientQuotas(n.Context(), false, nil)
	n.check(err)
	for _, quota := range quotas {
		var entity []string
		for _, part := range quota.Entity {
			entity = append(entity, part.Type+"="+text(part.Name))
		}
		slices.Sort(entity)
		for _, value := range quota.Values {
			c.add("quota", "%s %s=%.0f", entity, value.Key, value.Value)
		}
	}

	users, err := n.admin.DescribeUserSCRAMs(n.Context())
	n.check(err)
	for name, user := range users {
		for _, credential := range user.CredInfos {
			c.add("user", "%s %s iterations=%d", name, credential.Mechanism, credential.Iterations)
		}
	}

	// Only an authenticated client can describe tokens.
	if _, exists := users[brokerproc.User]; exists {
		tokens, err := n.login().DescribeDelegationTokens(n.Context())
		n.check(err)
		for _, token := range tokens {
			c.add("token", "%s owner=%s hmac=%s expiry=%d",
				token.TokenID, token.Owner.Name, describeBytes(token.HMAC), token.ExpiryTimestamp.UnixMilli())
		}
	}
}

func (n *node) readGroups(c content) {
	var groups []kmsg.ListGroupsResponseGroup
	n.Await("the group coordinator", func(ctx context.Context) error {
		resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, n.client)
		if err == nil {
			groups = resp.Groups
		}
		return err
	})
	for _, g := range groups {
		if strings.HasPrefix(g.Group, "minikafka.lock.") { // Commands take locks, which changes these groups.
			continue
		}
		c.add("group", "%s type=%s state=%s", g.Group, g.GroupType, g.GroupState)
		switch strings.ToLower(g.GroupType) {
		case "share":
			n.readShareOffsets(c, g.Group)
			continue
		case "classic":
			n.readClassicMembers(c, g.Group)
		case "consumer":
			n.readConsumerMembers(c, g.Group)
		case "streams":
			n.readStreamsGroup(c, g.Group)
		}
		offsets, err := n.admin.FetchOffsets(n.Context(), g.Group)
		n.check(err)
		offsets.Each(func(o kadm.OffsetResponse) {
			n.check(o.Err)
			c.add("group offset", "%s %s-%d@%d metadata=%q", g.Group, o.Topic, o.Partition, o.At, o.Metadata)
		})
	}
}

func (n *node) readShareOffsets(c content, group string) {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}
	resp, err := req.RequestWith(n.Context(), n.client)
	n.check(err)
	n.checkCode(resp.Groups[0].ErrorCode)
	for _, topic := range resp.Groups[0].Topics {
		for _, p := range topic.Partitions {
			n.checkCode(p.ErrorCode)
			c.add("share offset", "%s %s-%d@%d", group, topic.Topic, p.Partition, p.StartOffset)
		}
	}
}

func (n *node) readClassicMembers(c content, group string) {
	req := kmsg.DescribeGroupsRequest{Groups: []string{group}}
	resp, err := req.RequestWith(n.Context(), n.client)
	n.check(err)
	g := resp.Groups[0]
	n.checkCode(g.ErrorCode)
	for _, m := range g.Members {
		c.add("member", "%s %s instance=%s protocol=%s metadata=%q assignment=%q",
			group, m.MemberID, text(m.InstanceID), g.Protocol, m.ProtocolMetadata, m.MemberAssignment)
	}
}

func (n *node) readConsumerMembers(c content, group string) {
	groups, err := n.admin.DescribeConsumerGroups(n.Context(), group)
	n.check(err)
	n.check(groups.Error())
	for _, m := range groups[group].Members {
		c.add("member", "%s %s epoch=%d topics=%s assignment=%v",
			group, m.MemberID, m.MemberEpoch, m.SubscribedTopics, m.Assignment)
	}
}

func (n *node) readStreamsGroup(c content, group string) {
	req := kmsg.StreamsGroupDescribeRequest{Groups: []string{group}}
	resp, err := req.RequestWith(n.Context(), n.client.Broker(1))
	n.check(err)
	g := resp.Groups[0]
	n.checkCode(g.ErrorCode)
	require.NotNil(n, g.Topology, "the topology of group %s", group)
	for _, s := range g.Topology.Subtopologies {
		c.add("topology", "%s %s sources=%s", group, s.SubtopologyID, s.SourceTopics)
	}
	for _, m := range g.Members {
		c.add("member", "%s %s epoch=%d process=%s", group, m.MemberID, m.MemberEpoch, m.ProcessID)
	}
}

func (n *node) readTransactions(c content) {
	var transactions kadm.DescribedTransactions
	n.Await("the transaction coordinator", func(ctx context.Context) (err error) {
		transactions, err = n.admin.DescribeTransactions(ctx)
		return err
	})
	for id, t := range transactions {
		n.check(t.Err)
		// The start time is omitted, because the coordinator replaces one that is in the future.
		c.add("transaction", "%s %s producer=%d/%d timeout=%d partitions=%v",
			id, t.State, t.ProducerID, t.ProducerEpoch, t.TimeoutMillis, t.Topics)
	}
}

func (n *node) readSchemas(c content) {
	type schema struct {
		Subject, SchemaType, Schema string
		Version, ID                 int
		References                  []struct{ Name, Subject string }
	}
	var live, all []schema
	n.check(json.Unmarshal([]byte(n.registry(http.MethodGet, "/schemas", nil)), &live))
	n.check(json.Unmarshal([]byte(n.registry(http.MethodGet, "/schemas?deleted=true", nil)), &all))
	for _, s := range all {
		c.add("schema ID", "%s/%d id=%d", s.Subject, s.Version, s.ID)
	}
	for _, s := range live {
		var config struct{ CompatibilityLevel string }
		response := n.registry(http.MethodGet, "/config/"+s.Subject+"?defaultToGlobal=true", nil)
		n.check(json.Unmarshal([]byte(response), &config))
		c.add("schema", "%s/%d %s %s references=%v %s",
			s.Subject, s.Version, s.SchemaType, config.CompatibilityLevel, s.References, s.Schema)
	}
}
