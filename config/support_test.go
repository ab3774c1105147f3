package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func loadFile(lines ...string) (*Values, Warnings, error) {
	return Load(Sources{Defaults: DevDefaults("/d"), File: []byte(strings.Join(lines, "\n") + "\n")})
}

func TestEveryConfigIsClassified(t *testing.T) {
	for _, scope := range definitionIndex() {
		for _, r := range scope {
			require.Contains(t, []Support{Applied, Irrelevant, Rejected}, r.Support, r.Name)
			require.True(t, r.Support == Applied || r.Reason != "", "add %s to supportRules", r.Name)
			if def, ok := r.Default(); ok {
				require.NotEqual(t, Rejected, Classify(r.Scope, r.Name, def).Support, r.Name)
			}
		}
	}
}

func TestLoadRejectsEveryUnsupportedValueUnlessIgnored(t *testing.T) {
	for _, r := range Definitions(BrokerScope) {
		if r.Support != Rejected {
			continue
		}
		value := "com.example.Custom"
		if r.Type == Boolean {
			value = "TRUE"
		}
		for _, name := range []string{
			r.Name, "listener.name.ssl." + r.Name, "listener.name.sasl_ssl.oauthbearer." + r.Name,
		} {
			_, _, err := loadFile(name + "=" + value)
			require.ErrorContains(t, err, r.Reason, name)
			require.ErrorContains(t, err, "minikafka.ignored.configs="+name)
			for _, listed := range []string{name, r.Name} {
				v, w, err := loadFile(name+"="+value, "minikafka.ignored.configs=other,"+listed)
				require.NoError(t, err)
				require.NoError(t, v.CheckSupported())
				require.True(t,
					slices.ContainsFunc(w.Findings, func(f Finding) bool {
						return f.Name == name && f.Support == Ignored
					}),
					name)
			}
		}
	}
}

func TestCustomAuthorizerCannotBeIgnored(t *testing.T) {
	_, _, err := loadFile("authorizer.class.name=com.example.Custom", "minikafka.ignored.configs=authorizer.class.name")
	require.ErrorContains(t, err, "custom classes are not supported")
	require.NotContains(t, err.Error(), "minikafka.ignored.configs")
}

func TestLoadRejectsRevocationChecking(t *testing.T) {
	s := Sources{
		Defaults: DevDefaults("/d"),
		Environ:  []string{"KAFKA_OPTS=-Xmx1g -Dcom.sun.net.ssl.checkRevocation=true"},
	}
	_, _, err := Load(s)
	require.ErrorContains(t, err, "revocation")
	s.Overrides = []string{"minikafka.ignored.configs=com.sun.net.ssl.checkRevocation"}
	_, _, err = Load(s)
	require.NoError(t, err)
}

func TestLoadAcceptsCommonSettings(t *testing.T) {
	_, w, err := loadFile(
		"num.network.threads=3", "num.io.threads=8", "share.coordinator.state.topic.replication.factor=1",
		"zookeeper.connection.timeout.ms=18000", "inter.broker.protocol.version=3.5", "early.start.listeners=PLAINTEXT",
		"metric.reporters=io.confluent.metrics.reporter.ConfluentMetricsReporter",
		"confluent.license.topic.replication.factor=1",
		"ssl.secure.random.implementation=SHA1PRNG", "ssl.protocol=TLS", "ssl.trustmanager.algorithm=SunX509",
		"ssl.provider=",
		"principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
		"remote.log.storage.system.enable=False", "sasl.kerberos.service.name=kafka",
		"controlled.shutdown.enable=false")
	require.NoError(t, err)
	require.Equal(t, []string{"confluent.license.topic.replication.factor"}, w.Unknown)
	require.Len(t, w.NoEffect, 13)
}

func TestClassifyExplainsSettingsWithoutEffect(t *testing.T) {
	for _, c := range []struct {
		name    string
		support Support
		reason  string
	}{
		{"log.segment.byte", Unknown, "did you mean log.segment.bytes?"},
		{"segment.bytes", Unknown, "did you mean log.segment.bytes?"},
		{"authorizer.class", Rejected, "security setting authorizer.class.name"},
		{"super.user", Rejected, "security setting super.users"},
		{"listener.name.ssl.ssl.client.auht", Rejected, "security setting listener.name.ssl.ssl.client.auth"},
		{
			"listener.name.ssl.plain.sasl.jass.config",
			Rejected,
			"security setting listener.name.ssl.plain.sasl.jaas.config",
		},
		{"server.max.startup.time.ms", Irrelevant, "an internal config of Apache Kafka"},
		{"unstable.api.versions.enable", Ignored, "an internal config of Apache Kafka"},
		{"jmx.port", Unknown, "not a config"},
		{"listener.name.", Unknown, "not a config"},
		{"listener.name.SSL.ssl.client.auth", Ignored, "lowercase"},
		{"listener.name.ssl.log.retention.ms", Ignored, "cannot be set per listener"},
		{"listener.name.ssl.plain.ssl.client.auth", Ignored, "cannot be set per SASL mechanism"},
		{"listener.name.ssl.sasl.jaas.config", Ignored, "requires the prefix"},
		{"listener.name.typo.ssl.client.auth", Ignored, "has no listener TYPO"},
		{"listener.name.https.ssl.client.auth", Ignored, "has no https:// address"},
		{"unclean.leader.election.enable", Ignored, "only controllers read it"},
		{"listener.name.ssl.ssl.client.auth", Applied, ""},
		{"listener.name.sasl_ssl.plain.sasl.jaas.config", Applied, ""},
	} {
		f := New(map[string]string{"process.roles": "broker"}).classify(BrokerScope, c.name, "true")
		require.Equal(t, c.support, f.Support, c.name)
		require.Contains(t, f.Reason, c.reason, c.name)
	}
}

func TestCheckChangeSupportedRejectsOnlyNewValues(t *testing.T) {
	v, stored := New(nil), map[string]string{"streams.assignor.name": "custom"}
	require.ErrorContains(t, v.CheckChangeSupported(GroupScope, nil, stored), "custom assignors")
	require.NoError(t, v.CheckChangeSupported(GroupScope, stored, map[string]string{
		"streams.assignor.name": "custom", "streams.session.timeout.ms": "45000", "consumer.session.timeout.ms": "50000",
	}))
}

func TestConfigFileDropsDevelopmentDefaults(t *testing.T) {
	v, _, err := loadFile("# A standalone node.")
	require.NoError(t, err)
	require.EqualValues(t, 3000, Get(v, GroupInitialRebalanceDelayMs).Milliseconds())
	require.EqualValues(t, 1, Get(v, OffsetsTopicReplicationFactor), "a standalone node has no other broker")

	broker := []string{"process.roles=broker", "controller.quorum.voters=1@c:9093", "controller.listener.names=C"}
	_, _, err = loadFile(broker...)
	require.ErrorContains(t, err, `Missing required configuration "node.id"`)
	v, _, err = loadFile(append(broker, "node.id=2")...)
	require.NoError(t, err)
	for name := range DevDefaults("") {
		require.Equal(t, name == "node.id" || name == "process.roles" || name == "log.dirs", v.IsSet(name), name)
	}
}

func TestMisspelledSecurityConfigStopsStartUnlessHarmless(t *testing.T) {
	const typo = "ssl.client.auht=required"
	_, _, err := loadFile(typo)
	require.ErrorContains(t, err,
		"Invalid config ssl.client.auht: unknown name that resembles the security setting ssl.client.auth")
	for _, lines := range [][]string{
		{typo, "ssl.client.auth=none"}, {typo, "minikafka.ignored.configs=ssl.client.auht"},
		{"ssl.client.auht="}, {"sasl.kerberos.service.nam=kafka"}, {"num.partition=1"},
		{"log.retention.hour=1", "minikafka.ignored.configs=log.retention.hour"},
	} {
		_, w, err := loadFile(lines...)
		require.NoError(t, err, lines)
		require.Len(t, w.Findings, 1, lines)
	}
}

func TestMisspelledDataConfigStopsOnlyServer(t *testing.T) {
	for _, typo := range []string{"log.retention.hour=-1", "retention.ms=-1", "min.insync.replica=2"} {
		_, _, err := loadFile(typo)
		require.ErrorContains(t, err, "whose default can lose records", typo)
		_, _, err = Load(Sources{Defaults: DevDefaults("/d"), File: []byte(typo), IsDevelopment: true})
		require.NoError(t, err, typo)
	}
}

func TestLoadWarnsThatClientAuthSkipsSASLListeners(t *testing.T) {
	for lines, warns := range map[string]bool{
		"listeners=SASL_SSL://:1":                                             true,
		"listeners=SASL_SSL://:1,SSL://:2":                                    true,
		"listeners=SASL_SSL://:1 ssl.client.auth=none":                        false,
		"listeners=SASL_SSL://:1 listener.name.sasl_ssl.ssl.client.auth=none": false,
		"listeners=SSL://:1 security.inter.broker.protocol=SSL":               false,
	} {
		_, w, err := loadFile(strings.Fields("ssl.client.auth=required security.inter.broker.protocol=SASL_SSL " +
			"sasl.enabled.mechanisms=PLAIN sasl.mechanism.inter.broker.protocol=PLAIN " + lines)...)
		require.NoError(t, err, lines)
		require.Equal(t, warns,
			len(w.Findings) == 1 &&
				strings.Contains(w.Findings[0].Reason, "set listener.name.sasl_ssl.ssl.client.auth"),
			lines)
	}
}

func TestDedicatedControllerIgnoresBrokerOnlyConfigs(t *testing.T) {
	controller := New(map[string]string{"process.roles": "controller"})
	combined := New(map[string]string{"process.roles": "broker,controller"})
	for _, name := range []string{"log.cleaner.threads", "offsets.topic.replication.factor", "num.replica.fetchers"} {
		require.Equal(t, Finding{name, Ignored, "only brokers read it; set it on the brokers"},
			controller.classify(BrokerScope, name, "7"))
		require.Equal(t, Applied, combined.classify(BrokerScope, name, "7").Support)
		require.Error(t, controller.CheckTakesEffect(map[string]string{name: "7"}, false))
		require.NoError(t, controller.CheckTakesEffect(map[string]string{name: "7"}, true),
			"a cluster-wide default applies to brokers")
	}
	require.Equal(t, Applied, controller.classify(BrokerScope, "num.replica.fetchers", "1").Support,
		"the default value is not reported")
	require.Equal(t, Applied, controller.classify(BrokerScope, "num.partitions", "7").Support)
}

// A controller reports the defaults of topic configs in CreateTopics responses.
func TestDedicatedControllerAppliesTopicDefaults(t *testing.T) {
	controller := New(map[string]string{"process.roles": "controller"})
	for _, topicConfig := range Definitions(TopicScope) {
		for _, r := range topicConfig.Synonyms() {
			require.Empty(t, controller.nodeProblem(r.Name, "7"), r.Name)
		}
	}
	require.NoError(t, controller.CheckTakesEffect(map[string]string{"log.cleaner.delete.retention.ms": "34"}, false))
}
