package apply

import (
	"slices"
	"strconv"

	"minikafka/admin"
	"minikafka/config"
)

// dataLossReason explains how setting a config of r to value can delete records, or returns "".
// A nil value unsets the config.
func (s *snapshot) dataLossReason(r resource, key string, value *string) string {
	switch {
	case r.kind == Topics && s.topics[r.name] != nil:
		return admin.ConfigDataLoss(key, key, value, s.effective[r][key])
	case r.kind == Brokers && s.hasUserTopics:
		return admin.ConfigDataLoss(key, topicKeyForDefault(key), value, s.brokerValues(r, key)...)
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
