package config

import (
	"maps"
	"slices"

	"minikafka/internal/spec/mirrorspec"
)

// Mirror configs store the state of mirroring. They are not settings of a node: Values
// never holds them, DescribeConfigs omits them unless they are requested by name, and the controller
// validates them. A tool that reconciles configs therefore cannot delete or copy them.

// IsMirrorConfig reports whether name is a mirror config in the given scope.
func IsMirrorConfig(scope Scope, name string) bool {
	if scope == BrokerScope {
		_, _, isBrokerKey := mirrorspec.ParseBrokerKey(name)
		return isBrokerKey
	}
	return scope == TopicScope && mirrorspec.IsTopicKey(name)
}

// isStateConfig reports whether a config stores the state of a feature instead of a setting.
func isStateConfig(scope Scope, name string) bool {
	isRegistryState := scope == BrokerScope && name == SchemaRegistryIDsKey
	return IsMirrorConfig(scope, name) || isRegistryState
}

// WithoutMirrorConfigs returns a copy of configs without the mirror configs and SchemaRegistryIDsKey.
func WithoutMirrorConfigs(scope Scope, configs map[string]string) map[string]string {
	configs = maps.Clone(configs)
	maps.DeleteFunc(configs, func(name, _ string) bool { return isStateConfig(scope, name) })
	return configs
}

// DescribeMirrorConfigs returns the requested mirror configs among the stored configs of a topic or
// of the cluster-wide default, sorted by name. The name "minikafka.mirror" requests all of them.
// Secrets have no value. SchemaRegistryIDsKey can be requested by its name.
func DescribeMirrorConfigs(scope Scope, stored map[string]string, requested []string) (entries []Entry) {
	for name, value := range stored {
		isRequestedByName := isStateConfig(scope, name) && slices.Contains(requested, name)
		isRequestedWithAll := IsMirrorConfig(scope, name) && slices.Contains(requested, mirrorspec.TopicKey)
		if !isRequestedByName && !isRequestedWithAll {
			continue
		}
		e := Entry{Name: name, Value: &value, Type: String, Source: TopicSource}
		if scope == BrokerScope {
			e.Source = DynamicDefaultBrokerSource
		}
		if _, isSecret, _ := mirrorspec.ParseBrokerKey(name); isSecret {
			e.Value = nil
			e.Type = PasswordText
			e.Sensitive = true
		}
		e.Synonyms = []Synonym{{name, e.Value, e.Source}}
		entries = append(entries, e)
	}
	return sortEntries(entries)
}
