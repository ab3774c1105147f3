package config

import "maps"

// Configs of the built-in schema registry (docs/design/groups.md).
var (
	SchemaRegistryListeners = listKey(extensionPrefix+"schema.registry.listeners", "",
		"Addresses (host:port or https://host:port) of the schema registry's REST API. The cluster has a registry while "+
			"any registered broker has an address. It uses the TLS configs, allowed hosts and trusted proxies of "+
			"minikafka.http.listeners. In the development mode, --schema-registry sets it.",
		hiddenUnlessSet)
)

// SchemaRegistryIDsKey is the cluster-default broker config in which the schema registry records the
// IDs that it has issued. Like the mirror configs, it is state and not a setting: Values never holds
// it, and DescribeConfigs returns it only if it is requested by name.
const SchemaRegistryIDsKey = extensionPrefix + "schema.registry.issued.ids"

// OnlySchemaIDsChanged reports whether two versions of the cluster-default configs differ in SchemaRegistryIDsKey
// and in nothing else. That happens for every new schema, and must not make a node reapply its settings.
func OnlySchemaIDsChanged(previous, next map[string]string) bool {
	if previous == nil || next[SchemaRegistryIDsKey] == "" ||
		previous[SchemaRegistryIDsKey] == next[SchemaRegistryIDsKey] {
		return false
	}
	previous = maps.Clone(previous)
	previous[SchemaRegistryIDsKey] = next[SchemaRegistryIDsKey]
	return maps.Equal(previous, next)
}
