package admin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/privatetag"
	"minikafka/records/recordreader"
)

// This file states the effects of writing made-up records: those of a load test, and generated ones.

// LoadTestEffects returns the harm of filling a topic with random letters. There is none if it has only such records.
func (c *Cluster) LoadTestEffects(ctx context.Context, topic string) Effects {
	const harm = "would get random letters"
	state := "topic %s has an application's records"
	switch s := c.SampleRecords(ctx, topic); {
	case s.hasContent:
	case s.partitions == 0 || len(s.Gaps) > 0:
		state = "the records of topic %s cannot be read"
	case s.values > 0, c.IsDevelopmentBroker(ctx):
		return nil
	default:
		return c.consumerEffects(ctx, topic, 0 /* records */, harm)
	}
	effects := Effectf(Disruption, state+", and its consumers %s", humanize.Name(topic), harm)
	config := c.EffectiveTopicConfigs(ctx, topic)
	switch limit := config("retention.bytes"); {
	case limit == "":
		return append(effects, Effectf(DataLoss,
			"its retention.bytes cannot be read, so the new records may displace the others")...)
	case limit != "-1" && hasPolicy(normalizeValue(config(cleanupPolicyKey)), "delete"):
		return append(effects, Effectf(DataLoss,
			"it has retention.bytes=%s, so the new records can displace the others", limit)...)
	}
	return effects
}

// GenerationEffects returns the harm of writing generated records with the given keys to a topic, which need not
// exist. It reads keys only if they can replace others. Feeding a development broker's consumers is no harm.
func (c *Cluster) GenerationEffects(ctx context.Context, topic string, keys iter.Seq[[]byte]) (effects Effects) {
	records, exists := c.TopicRecordCounts(ctx, topic)[topic]
	if !c.IsDevelopmentBroker(ctx) {
		const harm = "would get made-up records"
		if exists {
			effects = c.consumerEffects(ctx, topic, records, harm)
		} else { // Only a group that is known to await a missing topic counts.
			groups, _ := c.FindConsumerGroups(ctx, topic)
			effects = groupEffects(groups, topic, harm)
		}
	}
	if records != 0 && keys != nil {
		effects = append(effects, c.replacementEffects(ctx, topic, keys)...)
	}
	return effects
}

// IsDevelopmentBroker reports whether the cluster says that it is one; see config.Values.IsDevelopmentBroker. Any
// other cluster, such as Apache Kafka or one that does not respond, counts as a server.
func (c *Cluster) IsDevelopmentBroker(ctx context.Context) bool {
	_, isDevelopment, _ := kclient.CallExtension(ctx, c.raw, privatetag.DevelopmentBroker, privatetag.Empty{})
	return isDevelopment
}

// consumerEffects returns an effect unless a topic is known to have neither records nor groups. records is a count of
// TopicRecordCounts. Records show that a topic is in use, since a consumer needs no group.
func (c *Cluster) consumerEffects(ctx context.Context, topic string, records int64, harm string) Effects {
	name := humanize.Name(topic)
	switch groups, err := c.FindConsumerGroups(ctx, topic); {
	case len(groups) > 0:
		return groupEffects(groups, topic, harm)
	case records > 0:
		return Effectf(Disruption, "topic %s has records on a server, and its consumers %s", name, harm)
	case records < 0:
		return Effectf(Disruption, "the offsets of topic %s cannot be read, and its consumers %s", name, harm)
	case err != nil:
		return Effectf(Disruption, "the consumers of topic %s are unknown (%s), and %s", name, ErrorMessage(err), harm)
	}
	return nil
}

func groupEffects(groups []string, topic, harm string) Effects {
	const maxNames = 5
	switch len(groups) {
	case 0:
		return nil
	case 1:
		return Effectf(Disruption, "group %s consumes topic %s, and %s",
			humanize.Name(groups[0]), humanize.Name(topic), harm)
	}
	return Effectf(Disruption, "groups %s consume topic %s, and %s",
		ListNames(groups, maxNames), humanize.Name(topic), harm)
}

// FindConsumerGroups returns the sorted names of the groups of any type that subscribe to a topic, or have an offset
// or a partition in it. With an error, there may be others.
func (c *Cluster) FindConsumerGroups(ctx context.Context, topic string) (names []string, _ error) {
	groups, gaps, err := c.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	groups = slices.DeleteFunc(groups, func(g Group) bool { return !IsApplicationGroup(g.Name) })
	var unknown error
	err = withGroupReadPermit(ctx, func() error {
		c.describeGroups(ctx, groups, func(g *GroupDetail) {
			hasOffset := slices.ContainsFunc(g.Offsets, func(o GroupOffset) bool { return o.Topic == topic })
			if hasOffset || slices.Contains(g.subscribedTopics, topic) {
				names = append(names, g.Name)
			} else if g.describeErr != nil && !IsNotFound(g.describeErr) {
				unknown = fmt.Errorf("group %s cannot be described", humanize.Name(g.Name))
			}
		})
		return unknown
	})
	slices.Sort(names)
	if err != nil {
		return names, err
	}
	if gaps = append(gaps, c.GroupCoordinatorGaps(ctx)...); len(gaps) > 0 {
		return names, errors.New(gaps.Messages()[0])
	}
	// Without this ACL, a broker lists only the groups that the principal may describe, and reports no error.
	resp, err := kclient.DescribeCluster(ctx, c.raw)
	if err == nil && !slices.Contains(kadm.DecodeACLOperations(resp.ClusterAuthorizedOperations), kadm.OpDescribe) {
		err = errors.New("listing all groups requires the Describe ACL on the cluster")
	}
	return names, err
}

// replacementEffects returns the loss of the current values of keys, if the topic may be compacted.
func (c *Cluster) replacementEffects(ctx context.Context, topic string, keys iter.Seq[[]byte]) Effects {
	subject := "compacted topic " + humanize.Name(topic)
	switch policy := c.EffectiveTopicConfigs(ctx, topic)(cleanupPolicyKey); {
	case policy == "":
		subject = "topic " + humanize.Name(topic) + ", whose cleanup.policy cannot be read"
	case !hasPolicy(normalizeValue(policy), "compact"):
		return nil
	}
	switch count, err := c.countCurrentKeys(ctx, topic, keys); {
	case err != nil:
		return Effectf(DataLoss, "the made-up records may replace values in %s (its keys were not all compared: %s)",
			subject, ErrorMessage(err))
	case count > 0:
		return Effectf(DataLoss, "the made-up records replace the values of %s in %s",
			humanize.Count(count, "key"), subject)
	}
	return nil
}

// countCurrentKeys returns how many of keys have a committed value in a topic that no tombstone has deleted. It fails
// if the keys are too many, or if it cannot read the topic within SampleTimeout.
func (c *Cluster) countCurrentKeys(ctx context.Context, topic string, keys iter.Seq[[]byte]) (int, error) {
	const maxKeys = 100_000
	isGenerated := map[string]bool{}
	generated := 0
	for key := range keys {
		if generated++; generated > maxKeys {
			return 0, fmt.Errorf("there are more than %d new ones", maxKeys)
		}
		isGenerated[string(key)] = true
	}

	ctx, cancel := context.WithTimeout(ctx, SampleTimeout)
	defer cancel()
	client, err := c.newUnrecordedClient()
	if err != nil {
		return 0, err
	}
	defer client.Close()
	t, err := c.FindTopic(kadm.WithAuthorizedOps(ctx), topic)
	if err != nil {
		return 0, err
	}
	if !slices.Contains(t.AuthorizedOperations, kadm.OpRead) {
		return 0, errors.New("that requires the Read ACL")
	}
	reader := recordreader.Reader{
		Client: client, Topics: kadm.TopicDetails{topic: t}, ReadCommitted: true, RequestTimeout: SampleTimeout,
		Limits: recordreader.Limits{FetchBytes: sampleBytes, BatchBytes: maxSampledBatchBytes},
	}
	starts, ends := c.ListBounds(ctx, reader.Topics)
	var ranges []recordreader.Range
	for id := range t.Partitions {
		start, hasStart := starts[topic][id]
		end, hasEnd := ends[topic][id]
		if !hasStart || !hasEnd {
			return 0, fmt.Errorf("the offsets of partition %d are unavailable", id)
		}
		ranges = append(ranges, recordreader.Range{Topic: topic, Partition: id, Start: start, End: end})
	}
	// A key can be in several partitions, and a tombstone deletes it only in its own.
	type place struct {
		key       string
		partition int32
	}
	hasValue := map[place]bool{}
	for chunk, err := range reader.Read(ctx, ranges) {
		switch {
		case err != nil && ctx.Err() != nil:
			return 0, fmt.Errorf("reading them takes more than %v", SampleTimeout)
		case err != nil:
			return 0, err
		case chunk.IsBlocked:
			return 0, errors.New("a transaction is open")
		}
		for _, r := range chunk.Records {
			if isGenerated[string(r.Key)] {
				hasValue[place{string(r.Key), r.Partition}] = r.Value != nil
			}
		}
	}
	current := map[string]bool{}
	for p := range hasValue {
		if hasValue[p] {
			current[p.key] = true
		}
	}
	return len(current), nil
}
