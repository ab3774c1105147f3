package apply

import (
	"fmt"
	"slices"
	"strconv"

	"minikafka/config"
)

// dataLossReason explains how setting a config of r to value can delete records, or returns "".
// A nil value unsets the config. That always counts: the inherited value can differ between
// brokers, and DescribeConfigs does not report it reliably.
func (s *snapshot) dataLossReason(r resource, key string, value *string) string {
	var check func(from, to string) bool
	var current []string
	switch {
	case r.kind == Topics && s.topics[r.name] != nil:
		check = config.DataLossCheck(key)
		current = []string{s.effective[r][key]}
	case r.kind == Brokers && s.hasUserTopics:
		check, current = config.DataLossCheck(topicKeyForDefault(key)), s.brokerValues(r, key)
	}
	if check == nil {
		return ""
	}
	if value == nil {
		return fmt.Sprintf("unsetting %s can delete records", key)
	}
	for _, old := range current {
		if check(old, *value) {
			return fmt.Sprintf("changing %s from %s to %s can delete records", key, old, *value)
		}
	}
	return ""
}

// topicKeyForDefault returns the topic config that inherits from a broker config, or "".
func topicKeyForDefault(brokerKey string) string {
	for _, def := range config.Definitions(config.TopicScope) {
		if slices.ContainsFunc(def.Synonyms(), func(s *config.Definition) bool { return s.Name == brokerKey }) {
			return def.Name
		}
	}
	return ""
}

// brokerValues returns the current values of a config on the running brokers that r applies to.
func (s *snapshot) brokerValues(r resource, key string) (values []string) {
	for _, b := range s.brokers {
		broker := brokerResource(b.NodeID)
		if r != broker && r.name != defaultBroker {
			continue
		}
		value := s.effective[broker][key]
		if key == config.RetentionMs.Name() { // It is null if it is given in minutes or hours.
			retention := config.Get(config.New(s.effective[broker]), config.RetentionMs)
			value = strconv.FormatInt(max(retention.Milliseconds(), -1), 10)
		}
		values = append(values, value)
	}
	return values
}
