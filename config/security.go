package config

import (
	"cmp"
	"maps"
	"strings"
)

// TLS configs. Each accepts the prefix "listener.name.{listener}."; see Values.Listener.
var (
	SSLKeystoreType = stringKey("ssl.keystore.type", "JKS",
		"Keystore format. For any value other than PEM, JKS or PKCS12 is detected from the file.", perBroker)
	SSLKeystoreLocation = stringKey("ssl.keystore.location", null,
		"Path of the keystore that holds the broker's certificate and private key.", perBroker)
	SSLKeystorePassword = passwordKey("ssl.keystore.password", "Password of a JKS or PKCS12 keystore.", perBroker)
	SSLKeyPassword      = passwordKey("ssl.key.password",
		"Password of the private key. Defaults to the keystore password.", perBroker)
	SSLKeystoreKey      = passwordKey("ssl.keystore.key", "Inline private key in PEM format (PKCS#8).", perBroker)
	SSLCertificateChain = passwordKey("ssl.keystore.certificate.chain", "Inline certificate chain in PEM format.",
		perBroker)
	SSLTruststoreType = stringKey("ssl.truststore.type", "JKS",
		"Truststore format. For any value other than PEM, JKS or PKCS12 is detected from the file.", perBroker)
	SSLTruststoreLocation = stringKey("ssl.truststore.location", null,
		"Path of the truststore. Defaults to the system's root certificates.", perBroker)
	SSLTruststorePassword = passwordKey("ssl.truststore.password", "Password of a JKS or PKCS12 truststore.",
		perBroker)
	SSLTruststoreCertificates = passwordKey("ssl.truststore.certificates", "Inline trusted certificates in PEM format.",
		perBroker)

	sslClientAuth = stringKey("ssl.client.auth", "none",
		"Whether clients must present a certificate. SASL_SSL listeners use only the listener-prefixed config.",
		perBroker, oneOf("required", "requested", "none"))
	SSLEnabledProtocols = listKey("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", "Enabled TLS versions.", perBroker)
	SSLCipherSuites     = listKey("ssl.cipher.suites", "",
		"Enabled cipher suites, by IANA name. Empty uses Go's defaults.", perBroker)

	SSLEndpointIdentificationAlgorithm = stringKey("ssl.endpoint.identification.algorithm", "https",
		"https verifies the hostname in other nodes' certificates; empty disables hostname verification.", perBroker)
	SSLPrincipalMappingRules = stringKey("ssl.principal.mapping.rules", "DEFAULT",
		"Rules that map a certificate's distinguished name to a principal name.")
	SSLAllowDNChanges = boolKey("ssl.allow.dn.changes", false,
		"Whether a certificate reload may change the distinguished name.")
	SSLAllowSANChanges = boolKey("ssl.allow.san.changes", false,
		"Whether a certificate reload may remove subject alternative names.")
)

// SASL configs. sasl.jaas.config has no exported Key, because package security reads it by its
// prefixed name.
var (
	SaslEnabledMechanisms = listKey("sasl.enabled.mechanisms", "GSSAPI",
		"Enabled SASL mechanisms. PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER are supported.", perBroker)
	_ = passwordKey(
		saslJaasConfig,
		"JAAS configuration of a SASL mechanism. Requires the listener.name.{listener}.{mechanism} prefix.",
		perBroker,
	)

	SaslMechanismInterBrokerProtocol = stringKey("sasl.mechanism.inter.broker.protocol", "GSSAPI",
		"SASL mechanism used to authenticate to other brokers.", perBroker)
	SaslMechanismControllerProtocol = stringKey("sasl.mechanism.controller.protocol", "GSSAPI",
		"SASL mechanism used to authenticate to controllers.")
	ConnectionsMaxReauthMs = durationKey("connections.max.reauth.ms", 0,
		"Maximum SASL session lifetime, after which a client must reauthenticate or be disconnected; 0 means no limit.")
	SaslServerMaxReceiveSize = intKey("sasl.server.max.receive.size", 524288,
		"Maximum size in bytes of a request before and during SASL authentication.")
	ConnectionFailedAuthenticationDelayMs = durationKey("connection.failed.authentication.delay.ms", 100,
		"Delay before responding to a failed authentication.", withIntType, atLeast(0))
)

// Delegation token configs (KIP-48).
var (
	DelegationTokenSecretKey = passwordKey("delegation.token.secret.key",
		"Secret key for delegation token HMACs, which must be the same on all nodes. Delegation tokens are disabled if it is not set.")
	// The lifetimes are not durations, which end at 292 years: Long.MAX_VALUE means that tokens never expire.
	DelegationTokenMaxLifetimeMs = longKey("delegation.token.max.lifetime.ms", 7*24*60*60*1000,
		"Maximum lifetime of a delegation token, including renewals.", atLeast(1))
	DelegationTokenExpiryTimeMs = longKey("delegation.token.expiry.time.ms", 24*60*60*1000,
		"Time after which a delegation token expires unless it is renewed.", atLeast(1))
	DelegationTokenExpiryCheckIntervalMs = durationKey("delegation.token.expiry.check.interval.ms", 60*60*1000,
		"Interval at which the controller deletes expired delegation tokens.", atLeast(1))
)

const saslJaasConfig = "sasl.jaas.config"

// Raw returns the unparsed, highest-precedence value of a broker config and whether it is set. The
// name does not need a Definition.
func (v *Values) Raw(name string) (string, bool) {
	for _, level := range v.brokerConfigsByPrecedence() {
		if text, ok := level[name]; ok {
			return text, true
		}
	}
	return "", false
}

// passwordKey declares a sensitive config.
func passwordKey(name string, doc string, opts ...definitionOption) Key[Password] {
	return Key[Password]{declareConfig(&Definition{Name: name, Type: PasswordText, defaultValue: null, Doc: doc}, opts)}
}

// Listener returns the effective configs for a listener and, if mechanism is not empty, a SASL
// mechanism. As in Kafka, the prefix "listener.name.{listener}.{mechanism}." overrides
// "listener.name.{listener}.", which overrides the unprefixed name, regardless of config source.
func (v *Values) Listener(name, mechanism string) *Values {
	merged := map[string]string{}
	levels := v.brokerConfigsByPrecedence()
	for i := len(levels) - 1; i >= 0; i-- {
		maps.Copy(merged, levels[i])
	}
	prefixes := []string{listenerConfigPrefix(name)}
	if mechanism != "" {
		prefixes = append(prefixes, prefixes[0]+strings.ToLower(mechanism)+".")
	}
	overrides := map[string]string{}
	for _, prefix := range prefixes {
		for key, value := range merged {
			if rest, ok := strings.CutPrefix(key, prefix); ok && Lookup(BrokerScope, rest) != nil {
				overrides[rest] = value
			}
		}
	}
	if len(overrides)+len(v.topic)+len(v.broker)+len(v.cluster) == 0 { // No config needs to be parsed again.
		return &Values{static: merged, effective: v.effective, topicDefaults: &topicDefaultsCache{}}
	}
	maps.Copy(merged, overrides)
	return New(merged)
}

func listenerConfigPrefix(name string) string { return "listener.name." + strings.ToLower(name) + "." }

// ClientAuth returns a listener's effective ssl.client.auth: "none", "requested" or "required".
func ClientAuth(v *Values, l Listener) string {
	if l.Protocol != SASLSSL {
		return Get(v.Listener(l.Name, ""), sslClientAuth)
	}
	text, _ := v.Raw(listenerConfigPrefix(l.Name) + sslClientAuth.Name())
	return cmp.Or(javaTrim(text), "none")
}
