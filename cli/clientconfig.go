package cli

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"minikafka/admin/connect"
	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
)

// clientProperties lists the properties that -X accepts, with their valid values if these are
// enumerated. A properties file can hold others, because applications share such files.
//
//nolint:gochecknoglobals // Read-only table.
var clientProperties = map[string][]string{
	"bootstrap.servers":                     nil,
	"client.id":                             nil,
	"retry.backoff.ms":                      nil,
	"security.protocol":                     {"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"},
	"sasl.mechanism":                        properties.Mechanisms(),
	"sasl.jaas.config":                      nil,
	"sasl.username":                         nil,
	"sasl.password":                         nil,
	properties.TokenEndpointProperty:        nil,
	properties.ClientIDProperty:             nil,
	properties.ClientSecretProperty:         nil,
	properties.ScopeProperty:                nil,
	properties.TokenCommandProperty:         nil,
	"sasl.oauthbearer.method":               {"oidc", "default"},
	"sasl.oauthbearer.client.id":            nil,
	"sasl.oauthbearer.client.secret":        nil,
	"sasl.oauthbearer.extensions":           nil,
	"sasl.oauthbearer.header.urlencode":     {"true", "false"},
	"sasl.login.callback.handler.class":     nil,
	"sasl.client.callback.handler.class":    nil,
	"https.ca.location":                     nil,
	"ssl.ca.location":                       nil,
	"ssl.certificate.location":              nil,
	"ssl.key.location":                      nil,
	"ssl.truststore.location":               nil,
	"ssl.truststore.password":               nil,
	"ssl.truststore.type":                   nil,
	"ssl.truststore.certificates":           nil,
	"ssl.keystore.location":                 nil,
	"ssl.keystore.password":                 nil,
	"ssl.keystore.type":                     nil,
	"ssl.key.password":                      nil,
	"ssl.keystore.key":                      nil,
	"ssl.keystore.certificate.chain":        nil,
	"ssl.endpoint.identification.algorithm": nil,
	"ssl.enabled.protocols":                 nil,
	"ssl.cipher.suites":                     nil,
	"acks":                                  {"all", "-1", "0", "1"},
	"compression.type":                      {"none", "gzip", "snappy", "lz4", "zstd"},
	"linger.ms":                             nil,
	"request.timeout.ms":                    nil,
	"delivery.timeout.ms":                   nil,
	"max.request.size":                      nil,
	"isolation.level":                       {"read_committed", "read_uncommitted"},
	"session.timeout.ms":                    nil,
	properties.ReadOnlyProperty:             {"true"},
	connect.URLProperty:                     nil,
	connect.UserInfoProperty:                nil,
	schema.URLProperty:                      nil,
	schema.UserInfoProperty:                 nil,
	schema.TokenProperty:                    nil,
	schema.CredentialsSourceProperty:        {"URL", "USER_INFO", schema.InheritSASL},
	schema.BearerSourceProperty:             {schema.StaticToken, schema.OAuthBearer, schema.InheritOAuth},
	schema.TokenEndpointProperty:            nil,
	schema.ClientIDProperty:                 nil,
	schema.ClientSecretProperty:             nil,
	schema.ScopeProperty:                    nil,
	schema.LogicalClusterProperty:           nil,
	schema.IdentityPoolProperty:             nil,
}

// lookupProperty returns the entry of clientProperties for name. The registry's TLS settings and credentials
// also have names with schema.PropertyPrefix, and the TLS settings of Kafka Connect with connect.PropertyPrefix.
func lookupProperty(name string) (valid []string, known bool) {
	base := strings.TrimPrefix(name, schema.PropertyPrefix)
	if strings.HasPrefix(name, connect.PropertyPrefix+"ssl.") {
		base = strings.TrimPrefix(name, connect.PropertyPrefix)
	}
	if strings.HasPrefix(base, "ssl.") || schema.IsProperty(base) {
		name = base
	}
	valid, known = clientProperties[name]
	return valid, known
}

// setProperty applies a -X flag. It also accepts some names that kcat and rpk users know.
func setProperty(props properties.Properties, pair string) error {
	name, value, ok := strings.Cut(pair, "=")
	switch name {
	case "brokers", "metadata.broker.list":
		name = "bootstrap.servers"
	case "sasl.mechanisms":
		name = "sasl.mechanism"
	}
	valid, known := lookupProperty(name)
	if !known {
		all := slices.Sorted(maps.Keys(clientProperties))
		if similar := suggestNames(name, all); len(similar) > 0 {
			return usageError("-X: unknown property %s; did you mean %s?", name, strings.Join(similar, " or "))
		}
		return usageError("-X: unknown property %s; must be one of %s", name, strings.Join(all, ", "))
	}
	if !ok {
		return usageError("invalid -X %s: must be name=value", name)
	}
	if i := slices.IndexFunc(valid, func(v string) bool { return strings.EqualFold(v, value) }); i >= 0 {
		value = valid[i]
	} else if valid != nil {
		return usageError("invalid -X %s: must be one of %s", pair, strings.Join(valid, ", "))
	}
	_, err := strconv.ParseUint(value, 10, 31)
	isNumeric := strings.HasSuffix(name, ".ms") || strings.HasSuffix(name, ".size")
	if err != nil && isNumeric {
		return usageError("invalid -X %s: must be a non-negative integer", pair)
	}
	props[name] = value
	return nil
}

// clientConfig merges the profile, the properties file, the -X flags and --bootstrap-server, in
// increasing order of precedence. Config provider references are not resolved. profile is the name of the profile
// that applies, or empty.
func (o *commonFlags) clientConfig() (props properties.Properties, profile string, err error) {
	brokers := o.brokers
	file := o.config
	profile = o.profile
	// A profile that the command line names overrides the environment.
	if profile == "" && !o.ignoresEnvironment {
		brokers = cmp.Or(brokers, os.Getenv(brokersEnvVar))
		file = cmp.Or(file, os.Getenv(commandConfigEnvVar))
	}
	overrides := properties.Properties{}
	for _, pair := range o.properties {
		if err := setProperty(overrides, pair); err != nil {
			return nil, "", err
		}
	}
	if o.brokers == "" {
		brokers = cmp.Or(overrides["bootstrap.servers"], brokers)
	}
	// The current profile's credentials must not be sent to a cluster that was selected otherwise.
	if profile == "" && brokers == "" && file == "" {
		profile = currentProfile()
	}
	props, err = readProfile(profile)
	if err != nil {
		return nil, "", err
	}
	fromFile, err := readClientFile(file)
	if err != nil {
		return nil, "", usageError("failed to read --command-config: %v", err)
	}
	if o.registry != "" {
		overrides[schema.URLProperty] = o.registry
	}
	for _, layer := range []properties.Properties{fromFile, o.registryEnvironment(), overrides} {
		if props.IsReadOnly() { // No other layer lifts it.
			delete(layer, properties.ReadOnlyProperty)
		}
		mergeProperties(props, layer)
	}
	preferUsername(props)
	brokers = cmp.Or(brokers, strings.TrimSpace(props["bootstrap.servers"]))
	if brokers == "" && file+profile != "" {
		if reason := explainMissingBroker(props); reason != "" {
			return nil, "", usageError("%s names no broker: %s; set bootstrap.servers=HOST:PORT in it, "+
				"or use --bootstrap-server", cmp.Or(file, "profile "+profile), reason)
		}
	}
	o.namesNoBroker = brokers == ""
	props["bootstrap.servers"] = withDefaultPort(cmp.Or(brokers, defaultBroker))
	return props, profile, nil
}

// readClientFile reads client properties, and replaces librdkafka's aliases. It rejects an alias that contradicts its
// property: Java would use the property, and librdkafka the later line.
func readClientFile(file string) (properties.Properties, error) {
	props, err := properties.Read(file)
	if err != nil {
		return nil, err
	}
	for _, names := range [][2]string{
		{"bootstrap.servers", "metadata.broker.list"}, {"sasl.mechanism", "sasl.mechanisms"},
	} {
		name, alias := names[0], names[1]
		value, aliased := strings.TrimSpace(props[name]), strings.TrimSpace(props[alias])
		if value != "" && aliased != "" && value != aliased {
			return nil, fmt.Errorf("%s sets both %s=%s and its alias %s=%s; remove one",
				file, name, humanize.Name(value), alias, humanize.Name(aliased))
		}
		if _, ok := props[alias]; ok {
			props[name] = cmp.Or(value, aliased)
			delete(props, alias)
		}
	}
	return props, nil
}

// preferUsername makes sasl.username replace sasl.jaas.config, which only the kafka-* tools prefer. A profile can
// have both if -X gave it another user than that of its --command-config, which is often an administrator.
func preferUsername(props properties.Properties) {
	if props["sasl.username"] != "" {
		delete(props, "sasl.jaas.config")
	}
}

// explainMissingBroker returns why a file without a broker may be meant for another cluster than the default one.
// It returns "" if the file has only settings that cannot name a broker, such as credentials.
func explainMissingBroker(props properties.Properties) string {
	if len(props) == 0 {
		return "it has no properties"
	}
	if _, ok := props["bootstrap.servers"]; ok {
		return "bootstrap.servers is empty"
	}
	for _, name := range slices.Sorted(maps.Keys(props)) {
		_, known := lookupProperty(name)
		family, _, _ := strings.Cut(name, ".")
		isOfKnownFamily := slices.Contains([]string{"ssl", "sasl", "https", "config"}, family)
		isHarmless := isOfKnownFamily || strings.HasSuffix(name, ".ms")
		if !known && !isHarmless {
			// The message omits the name, because in a file of another kind it may be a password.
			return "it has unknown properties, and none is bootstrap.servers"
		}
	}
	return ""
}
