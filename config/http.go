package config

import "strings"

// extensionPrefix is the name prefix of configs that do not exist in Apache Kafka.
const extensionPrefix = "minikafka."

// HTTP server configs. DescribeConfigs includes them only if they are set, so that its default
// output matches Kafka's.
var (
	HTTPListeners = listKey(extensionPrefix+"http.listeners", "",
		"HTTP addresses (host:port) for the console, health checks, metrics and profiling; empty disables HTTP. "+
			"If not set, `minikafka` without a configuration file uses 127.0.0.1:8080 and the container image uses :8080, if the port is free.", hiddenUnlessSet)
	HTTPAllowedHosts = listKey(extensionPrefix+"http.allowed.hosts", "",
		"Additional hostnames that the HTTP server accepts in the Host header, such as a reverse proxy's.", hiddenUnlessSet)
	HTTPLoginEnable = boolKey(extensionPrefix+"http.login.enable", true,
		"Whether users can log in to the console with their SASL passwords, if a listener uses password authentication (docs/guides/console.md).", hiddenUnlessSet)
	HTTPTestAPIEnable = boolKey(extensionPrefix+"http.test.api.enable", false,
		"Enables the test API, which lets any HTTP client inject faults, move the broker's clock and delete all topics (docs/guides/fault-injection.md). For tests only.", hiddenUnlessSet)
)

// isExtension reports whether the config is specific to Mini Kafka.
func (r *Definition) isExtension() bool { return strings.HasPrefix(r.Name, extensionPrefix) }
