package config

import (
	"slices"
	"strings"
)

// extensionPrefix is the name prefix of configs that do not exist in Apache Kafka.
const extensionPrefix = "minikafka."

// HTTP server configs. DescribeConfigs includes them only if they are set, so that its default
// output matches Kafka's.
var (
	HTTPListeners = listKey(extensionPrefix+"http.listeners", "",
		"HTTP addresses (host:port or https://host:port) for the console, health checks, metrics and profiling; empty disables HTTP. "+
			"HTTPS uses the ssl.* configs, which the prefix listener.name.https. overrides. "+
			"If not set, the development mode uses localhost:9580 or a free port. "+
			"`minikafka server` without a configuration file uses localhost:9580 and the container image uses :8080, if the port is free.",
		hiddenUnlessSet)
	HTTPAllowedHosts = listKey(extensionPrefix+"http.allowed.hosts", "",
		"Additional hostnames that the HTTP server accepts in the Host header, such as a reverse proxy's, or the "+
			"name of a Compose or Kubernetes service through which you use the console or the test API.",
		hiddenUnlessSet)
	HTTPTrustedProxies = listKey(extensionPrefix+"http.trusted.proxies", "",
		"IP addresses or CIDR ranges of the reverse proxies whose X-Forwarded-For and X-Forwarded-Proto headers are trusted.",
		hiddenUnlessSet)
	HTTPRemoteConsoleEnable = boolKey(extensionPrefix+"http.remote.console.enable", false,
		"Whether other hosts can use the console. With TLS, SASL or an authorizer, they must log in over HTTPS. "+
			"Without them, a development broker and minikafka.http.anonymous.write.enable imply it.",
		hiddenUnlessSet)
	HTTPAnonymousConsoleEnable = boolKey(extensionPrefix+"http.anonymous.console.enable", false,
		"Whether local clients can use the console without a login on a node that has TLS, SASL or an authorizer. "+
			"They act as User:ANONYMOUS on a PLAINTEXT listener, or else on an SSL listener that requires no "+
			"client certificate. Clients of a sidecar or a port forward count as local.",
		hiddenUnlessSet)
	HTTPAnonymousWriteEnable = boolKey(extensionPrefix+"http.anonymous.write.enable", false,
		"Whether other hosts, including a container's host, can make changes in the console without a login, "+
			"if they could make them as Kafka clients. It cannot be combined with TLS, SASL or an authorizer. "+
			"In the container image, MINIKAFKA_CONSOLE_WRITE also sets it.",
		hiddenUnlessSet)
	HTTPConsoleReadOnly = boolKey(extensionPrefix+"http.console.read.only", false,
		"Whether the console and its API reject all changes, including those of logged-in users.",
		hiddenUnlessSet)
	HTTPConsoleRegistryURL = stringKey(extensionPrefix+"http.console.schema.registry.url", "",
		"Comma-separated URLs of an external schema registry that the console uses instead of the built-in one (docs/guides/schema-registry.md).",
		hiddenUnlessSet)
	HTTPConsoleRegistryUserInfo = passwordKey(extensionPrefix+"http.console.schema.registry.basic.auth.user.info",
		"USER:PASSWORD with which the console authenticates to the external schema registry.", hiddenUnlessSet)
	HTTPConsoleRegistryConfig = stringKey(extensionPrefix+"http.console.schema.registry.client.config", "",
		"Path of a client properties file with the bearer token or the TLS settings for the external schema registry.",
		hiddenUnlessSet)
	HTTPConsoleConnectURL = stringKey(extensionPrefix+"http.console.connect.url", "",
		"URL of a Kafka Connect worker, whose connectors the console shows, restarts and pauses (docs/guides/console.md).",
		hiddenUnlessSet)
	HTTPConsoleConnectUserInfo = passwordKey(extensionPrefix+"http.console.connect.basic.auth.user.info",
		"USER:PASSWORD with which the console authenticates to Kafka Connect.", hiddenUnlessSet)
	HTTPConsoleConnectConfig = stringKey(extensionPrefix+"http.console.connect.client.config", "",
		"Path of a client properties file with the TLS settings for Kafka Connect, which have the prefix connect.ssl.",
		hiddenUnlessSet)
	HTTPMetricsToken = passwordKey(extensionPrefix+"http.metrics.token",
		"Token that /metrics requires, as a bearer token or as the password of basic authentication.", hiddenUnlessSet)
	HTTPMetricsAnonymousEnable = boolKey(extensionPrefix+"http.metrics.anonymous.enable", false,
		"Whether other hosts can read /metrics, including topic and group names, without a token on a node that has TLS, SASL or an authorizer.",
		hiddenUnlessSet)
	HTTPLoginEnable = boolKey(extensionPrefix+"http.login.enable", true,
		"Whether users can log in to the console with their SASL passwords, if a listener uses password authentication (docs/guides/console.md).",
		hiddenUnlessSet)
	HTTPTestAPIEnable = boolKey(extensionPrefix+"http.test.api.enable", false,
		"Whether the HTTP port serves the test API, which lets any client (only local clients on a node with TLS, "+
			"SASL or an authorizer) read, write and delete all records regardless of ACLs, inject faults and move "+
			"the clock (docs/reference/test-kit.md). If it is not set, an unsecured minikafka dev outside a "+
			"container serves the API on its control port; false disables that too. For tests only.",
		hiddenUnlessSet)
)

// HTTPSListener is the name in the listener prefix of the HTTP server's TLS configs.
const HTTPSListener = "HTTPS"

// httpsPrefixProblem explains why the HTTP server does not read a config that has its listener
// prefix, or returns "".
func (v *Values) httpsPrefixProblem(base string) string {
	usesTLS := func(address string) bool { return strings.HasPrefix(strings.ToLower(address), "https://") }
	switch {
	case !slices.ContainsFunc(slices.Concat(Get(v, HTTPListeners), Get(v, SchemaRegistryListeners)), usesTLS):
		return HTTPListeners.Name() + " has no https:// address"
	case !strings.HasPrefix(base, "ssl.") || base == SSLPrincipalMappingRules.Name():
		return "the HTTP server reads only TLS configs"
	}
	return ""
}

// IsSecured reports whether the node has an authorizer, or a listener that uses TLS or SASL. The
// controller listeners count only on a dedicated controller. Invalid listeners count as secured.
func IsSecured(v *Values) bool {
	listeners, err := Listeners(v)
	if err == nil && len(listeners) == 0 {
		listeners, err = ControllerListeners(v)
	}
	return err != nil ||
		Get(v, AuthorizerClassName) != "" ||
		slices.ContainsFunc(listeners, func(l Listener) bool { return l.Protocol != Plaintext })
}
