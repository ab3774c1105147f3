package apply

import "minikafka/admin"

// dataLossReason explains how setting a config of r to value can delete records, or returns "".
// A nil value unsets the config.
func (s *snapshot) dataLossReason(r resource, key string, value *string) string {
	switch {
	case r.kind == Topics && s.topics[r.name] != nil:
		return admin.ConfigDataLoss(key, key, value, s.effective[r][key])
	case r.kind == Brokers && s.hasUserTopics:
		return admin.DefaultDataLoss(key, value, s.brokerConfigs(r)...)
	}
	return ""
}

// brokerConfigs returns the effective configs of the running brokers that r applies to.
func (s *snapshot) brokerConfigs(r resource) (configs []map[string]string) {
	for _, b := range s.brokers {
		if broker := brokerResource(b.NodeID); r == broker || r.name == defaultBroker {
			configs = append(configs, s.effective[broker])
		}
	}
	return configs
}
