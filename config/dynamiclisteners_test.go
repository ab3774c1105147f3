package config

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

const advertisedPair = "INT://h:1,EXT://h:2"

func newSecuredBroker(t *testing.T) *Values {
	t.Helper()
	v, err := FromProperties(map[string]string{
		"process.roles":                  "broker",
		"node.id":                        "1",
		"controller.listener.names":      "CTL",
		"controller.quorum.voters":       "9@c:9",
		"listeners":                      advertisedPair + ",OLD://h:3",
		"advertised.listeners":           advertisedPair,
		"inter.broker.listener.name":     "INT",
		"listener.security.protocol.map": "INT:SASL_SSL,EXT:SASL_SSL,CTL:SSL,OLD:PLAINTEXT,NEW:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms":        "PLAIN",
	})
	require.NoError(t, err)
	return v
}

func TestDynamicChangeTakesEffectOrFails(t *testing.T) {
	v := newSecuredBroker(t)
	for _, c := range []struct{ name, value, want string }{
		{"listeners", advertisedPair + ",NEW://h:4", ""},
		{"listeners", "INT://h:5,EXT://h:2", "Listener INT cannot be added, removed or changed"},
		{"listeners", "INT://h:1", "must be equal to or a subset"},
		{
			"listener.security.protocol.map",
			"INT:SASL_SSL,EXT:SASL_SSL,CTL:PLAINTEXT,OLD:PLAINTEXT",
			"controller listener cannot be updated",
		},
		{
			"listener.security.protocol.map",
			"INT:SASL_SSL,EXT:SASL_SSL,CTL:SSL,OLD:SSL",
			"Security protocol cannot be updated for existing listener OLD",
		},
		{"listener.name.ext.plain.sasl.jaas.config", "x", "existing listener EXT"},
		{"listener.name.new.plain.sasl.jaas.config", "x", ""},
		{"sasl.mechanism.inter.broker.protocol", "PLAIN", "existing listener INT"},
		{"listener.name.ext.ssl.enabled.protocols", "TLSv1.3", ""},
		{"ssl.enabled.protocols", "TLSv1.3", "existing listener CTL"},
		{"listener.name.int.connections.max.reauth.ms", "1", "existing listener INT"},
		{"listener.name.int.max.connections", "1", "existing listener INT"},
		{"listener.name.ext.max.connections", "1", ""},
		{"listener.name.ext.principal.builder.class", "com.example.Custom", "custom principal builders"},
		{"listener.name.EXT.ssl.keystore.location", "/k", "lowercase"},
		{"listener.name.exx.ssl.keystore.location", "/k", "has no listener EXX"},
		{"log.retention.mss", "1", "did you mean log.retention.ms?"},
		{"super.users", "User:a", "Cannot update these configs dynamically"},
		{"num.io.threads", "16", ""},
		{"vendor.plugin.option", "1", ""},
	} {
		props := map[string]string{c.name: c.value}
		err := errors.Join(v.ValidateBroker(props, false), v.WithProposed(props, false).CheckTakesEffect(props, false))
		if c.want == "" {
			require.NoError(t, err, c.name)
		} else {
			require.ErrorContains(t, err, c.want, c.name)
		}
	}
}

func TestApplyStoredIgnoresOnlyUnusableSettings(t *testing.T) {
	const truststore = "listener.name.ext.ssl.truststore.location"
	stored := map[string]string{
		"log.retention.ms": "-1", "listeners": "INT://h:5,EXT://h:2", truststore: "/dev/zero", "listener.name.ext.ssl.client.auth": "required",
	}
	v := newSecuredBroker(t).ApplyStored(stored, nil, func(next *Values) error {
		if next.IsSet(truststore) {
			return errors.New("not a regular file")
		}
		return nil
	})
	require.Negative(t, Get(v, RetentionMs))
	require.Equal(t, "required", ClientAuth(v, Listener{Name: "EXT", Protocol: SASLSSL}))
	require.Contains(t, Get(v, listeners), "INT://h:1")
	require.False(t, v.IsSet(truststore))
	require.Len(t, v.IgnoredDynamic(), 2)

	require.Error(t, v.ValidateBroker(v.WithoutIgnored(stored, false, []string{"listeners"}), false))
	require.NoError(t, v.ValidateBroker(v.WithoutIgnored(stored, false, []string{"log.retention.ms"}), false),
		"ignored configs must not block other changes")
}

func TestDescribeBrokerHidesFreeFormProviderValues(t *testing.T) {
	const url = "sasl.oauthbearer.jwks.endpoint.url"
	v, _, err := Load(
		Sources{Defaults: DevDefaults("/d"), Environ: []string{"SECRET=hunter2", "N=3"}, Overrides: []string{
			"config.providers=env",
			"config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
			url + "=https://u:${env:SECRET}@idp", "listener.name.plaintext." + url + "=https://idp",
			"num.partitions=${env:N}",
		}})
	require.NoError(t, err)
	for _, e := range v.DescribeBroker() {
		for _, s := range append(e.Synonyms, Synonym{Value: e.Value}) {
			require.True(t, s.Value == nil || *s.Value != "https://u:hunter2@idp", e.Name)
		}
		if e.Name == "num.partitions" {
			require.Equal(t, "3", *e.Value)
		}
	}
}
