package balance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin/balance/planner"
	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/kclient/systemtopic"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

// This file gives the internal topics of a cluster that has grown the redundancy that they would have
// if they were created now.

// redundancy is the replication factor and min.insync.replicas of an internal topic. Zero means unknown.
type redundancy struct{ factor, minISR int }

// redundancyConfigs returns, by topic, the broker configs with the replication factor and, if there is
// one, the minimum ISR size.
func redundancyConfigs() map[string][2]string {
	return map[string][2]string{
		topics.ConsumerOffsets: {config.OffsetsTopicReplicationFactor.Name()},
		topics.Schemas:         {config.OffsetsTopicReplicationFactor.Name()},
		topics.TransactionState: {
			config.TransactionStateLogReplicationFactor.Name(), config.TransactionStateLogMinISR.Name(),
		},
		topics.ShareGroupState: {
			"share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr",
		},
	}
}

// describeRedundancy returns the redundancy of the internal topics according to one broker. It is
// unknown for the coordinators' topics if the principal may not describe the broker's configs.
func describeRedundancy(ctx context.Context, id int32, broker kmsg.Requestor) (map[string]redundancy, error) {
	query := kclient.ConfigQuery{Resource: kclient.BrokerResource(id)}
	for _, names := range redundancyConfigs() {
		query.Keys = append(query.Keys, subtract(names[:], []string{""})...)
	}
	results, err := kclient.DescribeConfigs(ctx, broker, query)
	if err != nil {
		return nil, err
	}
	system := redundancy{systemtopic.ReplicationFactor, systemtopic.MinISR}
	wanted := map[string]redundancy{topics.Locks: system, topics.State: system, topics.Redriven: system}
	values := results[0].Values()
	for topic, names := range redundancyConfigs() {
		var r redundancy
		r.factor, _ = strconv.Atoi(values[names[0]])
		r.minISR, _ = strconv.Atoi(values[names[1]])
		if topic == topics.Schemas && r.factor >= system.factor {
			r.minISR = system.minISR
		}
		wanted[topic] = r
	}
	return wanted, nil
}

// addInternalTopics sets Excluded and MinReplicas of the partitions. If the brokers' configs differ, as
// they do during a rolling change, the lowest value applies.
func (c *collector) addInternalTopics(ctx context.Context, o *observation) (err error) {
	if p := o.partitions[partitionKey{Topic: topics.Schemas, Partition: 0}]; p != nil {
		p.Excluded, err = kclient.RegistryExcludedBrokers(ctx, toBroker(c.client, o.source))
		p.Internal = err == nil
		if err != nil && !errors.Is(err, registryspec.ErrDisabled) {
			return err
		}
	}
	lowest := map[string]int{} // The lowest replica count of each internal topic.
	for _, p := range o.partitions {
		if p.Internal {
			if n, ok := lowest[p.Topic]; !ok || len(p.Replicas) < n {
				lowest[p.Topic] = len(p.Replicas)
			}
		}
	}
	if len(lowest) == 0 {
		return nil
	}
	o.redundancy, err = describeRedundancy(ctx, o.source, toBroker(c.client, o.source))
	if err != nil {
		return err
	}
	needsReplicas := false
	for topic, n := range lowest {
		factor := o.redundancy[topic].factor
		if n < factor && factor <= len(o.unfencedIDs()) {
			needsReplicas = true
		}
	}
	if !needsReplicas {
		return nil
	}
	views, _ := kclient.EachBroker(ctx, c.client, o.unfencedIDs(), requestTimeout, describeRedundancy)
	for _, t := range topics.All() {
		if n, exists := lowest[t.Name]; exists {
			o.agreeOnRedundancy(t.Name, n, views)
		}
	}
	for _, p := range o.partitions {
		if p.Internal { // The topic of a disabled schema registry is not.
			p.MinReplicas = o.redundancy[p.Topic].factor
		}
	}
	return nil
}

// agreeOnRedundancy lowers the wanted redundancy of a topic with the given replica count to that of
// every running broker, and notes a disagreement that matters.
func (o *observation) agreeOnRedundancy(topic string, replicas int, views map[int32]map[string]redundancy) {
	wanted := o.redundancy[topic]
	for _, id := range o.unfencedIDs() {
		view := views[id][topic]
		if view.factor < wanted.factor && replicas < wanted.factor {
			o.Notes = append(o.Notes, fmt.Sprintf(
				"topic %s does not get %d replicas while broker %d has another value of %s or does not report it",
				topic, wanted.factor, id, redundancyConfigs()[topic][0]))
		}
		wanted = redundancy{min(wanted.factor, view.factor), min(wanted.minISR, view.minISR)}
	}
	o.redundancy[topic] = wanted
}

// noteEnlargement adds the topic of a move to the report if the move gives it its wanted replicas.
func (r *round) noteEnlargement(m *moveRecord) {
	wanted := r.observation.redundancy[m.Topic]
	if wanted.minISR > 0 && len(m.From) < wanted.factor && len(m.To) >= wanted.factor &&
		!slices.Contains(r.report.Enlarged, m.Topic) {
		r.report.Enlarged = append(slices.Clone(r.report.Enlarged), m.Topic)
	}
}

// raiseMinISRs raises min.insync.replicas of each internal topic whose replicas an executor has added,
// once all its partitions have them in sync and the running brokers agree. It never lowers the value.
func (r *round) raiseMinISRs(ctx context.Context) error {
	o := r.observation
	for _, topic := range r.report.Enlarged {
		wanted := o.redundancy[topic]
		if slices.ContainsFunc(o.Partitions, func(p planner.Partition) bool {
			isIncomplete := len(p.ISR) < wanted.factor || len(p.Adding) > 0
			return p.Topic == topic && isIncomplete
		}) {
			continue
		}
		if o.partitions[partitionKey{Topic: topic, Partition: 0}] != nil {
			raised, err := r.raiseMinISR(ctx, topic, wanted)
			if err != nil {
				return err
			}
			if !raised {
				continue
			}
		}
		r.report.Enlarged = subtract(r.report.Enlarged, []string{topic})
	}
	return nil
}

// raiseMinISR reports whether the topic now has at least the wanted min.insync.replicas. It changes nothing
// if a running broker wants another redundancy, or if a value cannot be read.
func (r *round) raiseMinISR(ctx context.Context, topic string, wanted redundancy) (bool, error) {
	ids := r.observation.unfencedIDs()
	views, _ := kclient.EachBroker(ctx, r.client, ids, requestTimeout, describeRedundancy)
	if wanted.minISR == 0 || slices.ContainsFunc(ids, func(id int32) bool { return views[id][topic] != wanted }) {
		return false, nil
	}
	key := config.MinInsyncReplicas.Name()
	query := kclient.ConfigQuery{Resource: kclient.TopicResource(topic), Keys: []string{key}}
	configs, _ := kclient.DescribeResource(ctx, r.source(), query) // A failure leaves no value.
	current, _ := strconv.Atoi(configs.Values()[key])
	if current == 0 || current >= wanted.minISR {
		return current > 0, nil
	}
	ops := configOps{}
	ops.set(topic, key, new(strconv.Itoa(wanted.minISR)))
	if err := r.alterConfigs(ctx, r.source(), kmsg.ConfigResourceTypeTopic, ops); err != nil {
		return false, err
	}
	r.logger.Info("raised min.insync.replicas of an internal topic", "topic", topic, "value", wanted.minISR)
	return true, nil
}
