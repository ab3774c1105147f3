package apply

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/admin"
	"minikafka/internal/kclient"
)

// dataLossReason explains how setting a config of r to value can delete records, or returns "".
// A nil value unsets the config.
func (s *snapshot) dataLossReason(r resource, key string, value *string) string {
	switch {
	case r.kind == Topics && s.topics[r.name] != nil:
		return admin.ConfigDataLoss(key, key, value, s.topicValues(r, key)...)
	case r.kind == Brokers && s.hasUserTopics:
		return admin.DefaultDataLoss(key, value, s.brokerConfigs(r, key)...)
	}
	return ""
}

// topicValues returns the values of an existing topic's config on the brokers. "" is an unknown value.
func (s *snapshot) topicValues(r resource, key string) []string {
	values := []string{s.effective[r][key]}
	if _, isSet := s.settings[r][key]; isSet {
		return values
	}
	for _, configs := range s.inherited[r] {
		values = append(values, configs[key])
	}
	// A stopped replica follows the log start offset of a running one, whatever its own default is.
	isRunning := func(id int32) bool { return !slices.Contains(s.fencedBrokers, id) }
	for _, p := range s.topics[r.name].partitions {
		if !slices.ContainsFunc(p.Replicas, isRunning) {
			return append(values, "")
		}
	}
	return values
}

// readInheritedConfigs fills inherited for the topics in which spec overrides an inherited config that can lose
// data. Each broker reports only its own defaults.
func (r *snapshotReader) readInheritedConfigs(ctx context.Context, spec *Spec) error {
	var queries []kclient.ConfigQuery
	for res, want := range spec.resources {
		if res.kind != Topics || r.topics[res.name] == nil {
			continue
		}
		query := kclient.ConfigQuery{Resource: res.configResource()}
		for key := range want.settings {
			if _, isSet := r.settings[res][key]; !isSet && config.DataLossCheck(key) != nil {
				query.Keys = append(query.Keys, key)
			}
		}
		if len(query.Keys) > 0 {
			queries = append(queries, query)
		}
	}
	for _, b := range r.brokers[1:] {
		if err := r.readInheritedFrom(ctx, b, queries); err != nil {
			return wrapError("describe the configs of topics on "+brokerResource(b.NodeID).String(), err)
		}
	}
	return nil
}

func (r *snapshotReader) readInheritedFrom(
	ctx context.Context, b kadm.BrokerDetail, queries []kclient.ConfigQuery,
) error {
	results, err := kclient.DescribeConfigs(ctx, kclient.RetryingBroker(r.client, b.NodeID), queries...)
	for _, result := range results {
		switch res := (resource{kind: Topics, name: result.Name}); {
		case result.Err == nil:
			r.inherited[res] = append(r.inherited[res], result.Values())
		case !errors.Is(result.Err, kerr.UnknownTopicOrPartition): // Such a broker has none of its records.
			return result.Err
		}
	}
	return err
}

// brokerConfigs returns the effective configs of the brokers whose config key a change of r affects.
// A nil map stands for the unknown static configs of stopped brokers.
func (s *snapshot) brokerConfigs(r resource, key string) (configs []map[string]string) {
	for _, b := range s.brokers {
		if broker := brokerResource(b.NodeID); r == broker || r.name == defaultBroker {
			configs = append(configs, s.effective[broker])
		}
	}
	if _, isSet := s.settings[r][key]; !isSet && r.name == defaultBroker && len(s.fencedBrokers) > 0 {
		configs = append(configs, nil)
	}
	return configs
}
