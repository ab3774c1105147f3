package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// The configs that turn off syncing with a value above 1.
const (
	brokerFlushKey = "log.flush.interval.messages"
	topicFlushKey  = "flush.messages"
)

// durabilityCheckTimeout keeps a broker that stops responding from delaying the other results.
const durabilityCheckTimeout = 5 * time.Second

// checkDurability reports whether the given brokers sync each write. It warns if their configs
// disagree, or if they or topics opt out. It returns no result if the cluster declines the check.
func (s *session) checkDurability(brokers []int32) []checkResult {
	ctx, cancel := context.WithTimeout(s.ctx, durabilityCheckTimeout)
	defer cancel()
	result, err := s.describeDurability(ctx, brokers)
	if s.Omit("whether writes are synced", err) {
		return nil
	} else if err != nil {
		result = checkResult{
			OK:      true,
			Message: "failed to check whether writes are synced: " + admin.ErrorMessage(err),
			Remedy:  "The brokers must respond, and the principal needs DescribeConfigs on the cluster and the topics.",
		}
	}
	return []checkResult{result}
}

func (s *session) describeDurability(ctx context.Context, brokers []int32) (checkResult, error) {
	byValue := map[string][]int32{}
	hasOptedOut := false // Apache Kafka and a node with temporary data do not sync by default.
	for _, id := range brokers {
		configs, err := kclient.DescribeResource(ctx, kclient.Broker(s.client, id),
			kclient.ConfigQuery{Resource: kclient.BrokerResource(id), Keys: []string{brokerFlushKey}})
		if err != nil {
			return checkResult{}, err
		}
		value := cmp.Or(configs.Values()[brokerFlushKey], "no value")
		byValue[value] = append(byValue[value], id)
		hasOptedOut = hasOptedOut || slices.ContainsFunc(configs.Entries,
			func(e kmsg.DescribeConfigsResponseResourceConfig) bool {
				return e.Source != kmsg.ConfigSourceDefaultConfig
			})
	}
	if len(byValue["no value"]) == len(brokers) {
		return checkResult{}, &kclient.UnsupportedError{API: brokerFlushKey}
	}
	if len(byValue) > 1 {
		var groups []string
		for _, value := range slices.Sorted(maps.Keys(byValue)) {
			groups = append(groups, value+" on "+describeBrokerIDs(byValue[value]))
		}
		return checkResult{
			OK:      true,
			Message: fmt.Sprintf("brokers disagree on %s: %s", brokerFlushKey, strings.Join(groups, "; ")),
			Remedy: "A write is durable only on the brokers with the value 1. Set one cluster-wide default, and delete the " +
				"overrides of single brokers: docs/operations/deploy.md#durability.",
		}, nil
	}
	if len(byValue["1"]) == 0 {
		result := checkResult{OK: true, Message: "writes are not synced on " + describeBrokerIDs(brokers) +
			": a power failure of all replicas can lose the latest acknowledged records, because " +
			brokerFlushKey + " is not 1"}
		if hasOptedOut {
			result.Remedy = "Unless that is intended, run: minikafka config set " + brokerFlushKey + "=1"
		}
		return result, nil
	}
	names, err := s.nonDurableTopics(ctx, brokers[0])
	if err != nil {
		return checkResult{}, err
	}
	if len(names) == 0 {
		return checkResult{OK: true, Message: "writes are synced on " + describeBrokerIDs(brokers) +
			": a power failure loses no acknowledged record"}, nil
	}
	return checkResult{
		OK: true,
		Message: fmt.Sprintf("writes are synced, but %s turns that off for %s: %s",
			topicFlushKey, humanize.Count(len(names), "topic"), admin.ListNames(names, maxExamples)),
		Remedy: "A power failure can lose their acknowledged records. Unless that is intended, run: " +
			"minikafka topic alter TOPIC -c flush.messages=1",
	}, nil
}

func describeBrokerIDs(ids []int32) string {
	if len(ids) == 1 {
		return fmt.Sprint("broker ", ids[0])
	}
	return "brokers " + humanize.IDs(ids, ", ")
}

// nonDurableTopics returns the sorted names of the user topics whose flush.messages is not 1 on a broker.
func (s *session) nonDurableTopics(ctx context.Context, broker int32) (names []string, err error) {
	m, err := s.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	var queries []kclient.ConfigQuery
	for _, t := range m.Topics.Sorted() {
		if !t.IsInternal {
			queries = append(queries,
				kclient.ConfigQuery{Resource: kclient.TopicResource(t.Topic), Keys: []string{topicFlushKey}})
		}
	}
	results, err := kclient.DescribeConfigs(ctx, kclient.Broker(s.client, broker), queries...)
	for _, r := range results {
		if r.Err != nil {
			return nil, fmt.Errorf("topic %s: %w", r.Name, r.Err)
		}
		if r.Values()[topicFlushKey] != "1" {
			names = append(names, r.Name)
		}
	}
	return names, err
}
