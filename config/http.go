package config

import "strings"

// ownPrefix begins the names that Apache Kafka does not have.
const ownPrefix = "minikafka."

// The HTTP port. DescribeConfigs shows these only where they are set: its list is Kafka's.
var (
	HTTPListeners = list(ownPrefix+"http.listeners", "",
		"Where health, metrics and profiles are served by HTTP, host:port each; empty: nowhere. "+
			"Not set: 127.0.0.1:8080 for `minikafka` without a configuration file, :8080 in the image, where that is free.", unlisted)
	HTTPHosts = list(ownPrefix+"http.hosts", "",
		"Host names by which the HTTP port may be called, beside the broker's own: that of a proxy before it.", unlisted)
	HTTPLogin = boolean(ownPrefix+"http.login", true,
		"Whether people may log in to the console with the passwords of Kafka clients (docs/guides/console.md), where a listener has them.", unlisted)
	HTTPFaults = boolean(ownPrefix+"http.faults", false,
		"Whether whoever reaches the HTTP port may have requests of clients fail, move the broker's clock and delete all topics (docs/guides/fault-injection.md): for tests alone.", unlisted)
)

// isOwn says that a row is none of Kafka's.
func (r *Row) isOwn() bool { return strings.HasPrefix(r.Name, ownPrefix) }
