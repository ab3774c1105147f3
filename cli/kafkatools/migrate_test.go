package kafkatools

import (
	"bufio"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
	"minikafka/cli"
	"minikafka/internal/kclient"
)

func TestMigrateCheckAndPlan(t *testing.T) {
	t.Parallel()
	c := brokertest.StartWithSingleController(t, 3)
	s := toolRunner{t, c.Node(1).Addr}
	supportsAll := func(string, int16) error { return nil }
	s.mustRun(Topics(), "", "$B --create --topic t1 --replica-assignment 1:2,2:1")
	out, err := s.execute(MigrateCheck(cli.WithClient, supportsAll), "", "$B")
	require.ErrorIs(t, err, errAlreadyReported)
	require.Contains(t, out, "STOP  the nodes 1", "a combined broker and controller must block the migration")
	require.Contains(t, out, "Apache Kafka 4.4 or later\n")
	require.Contains(t, out, "ok    1 topic, none in tiered storage\n")
	out, _ = s.execute(
		MigrateCheck(cli.WithClient, func(name string, _ int16) error { return errors.New(name + " is too new") }),
		"", "$B",
	)
	require.Contains(t, out, "STOP  metadata.version is too new\n")
	file := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(file, []byte("default.api.timeout.ms=0\n"), 0o600))
	_, err = s.execute(MigratePlan(cli.WithClient), "", "$B --broker-map 1:3 --command-config "+file)
	require.Error(t, err, "the file's timeout applies")

	require.JSONEq(t,
		`{"version":1,"partitions":[{"topic":"t1","partition":0,"replicas":[3,2],"log_dirs":["any","any"]},`+
			`{"topic":"t1","partition":1,"replicas":[2,3],"log_dirs":["any","any"]}]}`,
		s.mustRun(MigratePlan(cli.WithClient), "", "$B --broker-map 1:3"))
	require.JSONEq(t, `{"version":1,"partitions":[]}`,
		s.mustRun(MigratePlan(cli.WithClient), "", "$B --broker-map 3:1"),
		"broker 3 has no replicas, so the plan must be empty")
	for words, want := range map[string]string{
		"$B --broker-map 1:2":     "t1-0 has replicas 1,2 and would have 2,2: --broker-map puts two replicas on one broker",
		"$B --broker-map 1:9":     "Unknown broker id 9",
		"$B --broker-map 11:3":    "broker 11, which is not registered",
		"$B --broker-map 1":       "--broker-map must be old:new",
		"$B --broker-map 1:3;2:3": "--broker-map must be old:new",
		"$B --broker-map 1:2,1:3": "--broker-map lists broker 1 twice",
	} {
		_, err := s.execute(MigratePlan(cli.WithClient), "", words)
		require.ErrorContains(t, err, want, words)
	}
}

func TestMigrateCheckGivesSingleNodeInstructions(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		start    func(*testing.T) *brokertest.Broker
		blockers int
	}{
		"bootstrap servers": {
			func(t *testing.T) *brokertest.Broker { return brokertest.StartWithSingleController(t, 1).Node(1) }, 1,
		},
		"static voters": {
			func(t *testing.T) *brokertest.Broker { return brokertest.StartStaticQuorum(t, 1).Node(1) }, 1,
		},
		"neither": {func(t *testing.T) *brokertest.Broker { return brokertest.Start(t) }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := toolRunner{t, c.start(t).Addr}.execute(
				MigrateCheck(cli.WithClient, func(string, int16) error { return nil }), "", "$B",
			)
			require.ErrorIs(t, err, errAlreadyReported)
			require.Contains(t, out, "STOP  this is a single-node cluster")
			require.NotRegexp(t, "move their replicas|static quorum|the new controllers|different addresses", out)
			require.Equal(t, c.blockers, strings.Count(out, "STOP"), out)
			require.Equal(t, c.blockers == 2, strings.Contains(out, "STOP  Apache Kafka does not start without"), out)
		})
	}
}

func TestMigrateCheckAcceptsOneBrokerWithDedicatedController(t *testing.T) {
	t.Parallel()
	s := toolRunner{t, brokertest.StartWithDedicatedController(t, 1).Node(1).Addr}
	require.Contains(t, s.mustRun(MigrateCheck(cli.WithClient, func(string, int16) error { return nil }), "", "$B"),
		"Nothing stops a migration.")
}

func TestMigrateCheckRequiresCommonControllerAddress(t *testing.T) {
	parseAddresses := func(name, value string) []string {
		return brokerConfigs{id: 1, values: map[string]string{name: value}}.controllerAddresses()
	}
	one := parseAddresses("controller.quorum.bootstrap.servers", "a:1, b:1")
	other := parseAddresses("controller.quorum.bootstrap.servers", "c:1")
	old := parseAddresses("controller.quorum.voters", "1@b:1,2@c:1")
	for want, addresses := range map[string][][]string{
		"ok    the brokers look for controllers at b:1: ":         {one, old},
		"STOP  the brokers look for controllers at different add": {one, old, other},
	} {
		var out bytes.Buffer
		f := &migrationChecker{commandLine: &commandLine{out: bufio.NewWriter(&out)}}
		f.checkControllerAddresses(addresses)
		require.NoError(t, f.out.Flush())
		require.Contains(t, out.String(), want)
	}
}

func TestMigrateCheckAcceptsAllGroupTypes(t *testing.T) {
	var out bytes.Buffer
	f := &migrationChecker{commandLine: &commandLine{out: bufio.NewWriter(&out)}}
	f.checkGroupTypes([]kmsg.ListGroupsResponseGroup{
		{Group: "a", GroupType: "classic"},
		{Group: "b", GroupType: "share"},
		{Group: "c", GroupType: "Streams"},
		{Group: "d"},
	})
	require.NoError(t, f.out.Flush())
	require.Zero(t, f.blockers)
	require.Contains(t, out.String(), "ok    2 consumer groups\nok    1 share group\nok    1 streams group\n")
}

func TestMigrateCheckRejectsTieredStorage(t *testing.T) {
	var out bytes.Buffer
	f := &migrationChecker{commandLine: &commandLine{out: bufio.NewWriter(&out)}}
	f.checkTieredStorage([]kclient.Configs{{
		Resource: kclient.TopicResource("old"),
		Entries:  []kmsg.DescribeConfigsResponseResourceConfig{{Value: new("true")}},
	}})
	require.NoError(t, f.out.Flush())
	require.Regexp(t, "^STOP  topic old .* DELETES them\n$", out.String())
}

func TestMigrateCheckReportsReadOnlyTopics(t *testing.T) {
	t.Parallel()
	s := toolRunner{t, brokertest.Start(t).Addr}
	s.mustRun(Topics(), "", "$B --create --topic orders")
	s.mustRun(Configs(), "", `$B --alter --topic orders --add-config minikafka.mirror=[{"state":"frozen","sinceMs":1}]`)
	out, _ := s.execute(MigrateCheck(cli.WithClient, func(string, int16) error { return nil }), "", "$B")
	require.Contains(t, out, "STOP  topic orders is read-only (mirror state frozen)")
}

// A fixture has the flush default of Apache Kafka.
func TestMigratePlanRejectsOnlyLossOfConfiguredFlushes(t *testing.T) {
	t.Parallel()
	c := brokertest.StartWithSingleController(t, 2)
	s := toolRunner{t, c.Node(1).Addr}
	s.mustRun(Topics(), "", "$B --create --topic t1 --replica-assignment 1")
	s.mustRun(Topics(), "", "$B --create --topic t2 --replica-assignment 2")
	s.mustRun(Configs(), "", "$B --alter --broker 2 --add-config log.flush.interval.messages=1")
	require.Eventually(t, c.Node(2).IsDurable, time.Minute, time.Millisecond)
	require.Contains(t, s.mustRun(MigratePlan(cli.WithClient), "", "$B --broker-map 1:2"), `"t1"`)
	_, err := s.execute(MigratePlan(cli.WithClient), "", "$B --broker-map 2:1")
	require.ErrorContains(t, err, "broker 2 has log.flush.interval.messages=1, broker 1 has 9223372036854775807")
}

func TestMigratePlanRejectsRetentionMismatch(t *testing.T) {
	t.Parallel()
	c := brokertest.StartWithSingleController(t, 2)
	s := toolRunner{t, c.Node(1).Addr}
	s.mustRun(Topics(), "", "$B --create --topic t1 --replica-assignment 1")
	s.mustRun(Configs(), "", "$B --alter --broker 1 --add-config log.retention.ms=-1")
	_, err := s.execute(MigratePlan(cli.WithClient), "", "$B --broker-map 1:2")
	require.ErrorContains(t, err, "broker 1 has log.retention.ms=-1, broker 2 has none")
	_, err = s.execute(MigratePlan(cli.WithClient), "", "$B --broker-map 1:2 --allow-config-mismatch=false")
	require.ErrorContains(t, err, "broker 1 has log.retention.ms=-1")
	require.Contains(t,
		s.mustRun(MigratePlan(cli.WithClient), "", "$B --broker-map 1:2 --allow-config-mismatch"), `"t1"`)
	s.mustRun(Configs(), "", "$B --alter --broker 2 --add-config log.retention.ms=-1")
	require.Contains(t, s.mustRun(MigratePlan(cli.WithClient), "", "$B --broker-map 1:2"), `"t1"`)
}

func TestMigratePlanDetectsNewBrokerThatMayAllowEveryone(t *testing.T) {
	closed, open := testBrokerConfigs(1), testBrokerConfigs(2)
	open.mayAllowEveryone = true
	require.Equal(t, []string{"broker 2 sets allow.everyone.if.no.acl.found, broker 1 does not"}, closed.diff(open))
	require.Empty(t, open.diff(closed))
}

func testBrokerConfigs(id int32, changes ...string) brokerConfigs {
	s := brokerConfigs{id: id, values: map[string]string{}}
	for _, line := range append([]string{
		"listeners=USERS://:1,NODES://:2,CONTROLLER://:3", "controller.listener.names=CONTROLLER",
		"ssl.client.auth=required",
		"listener.security.protocol.map=USERS:SASL_SSL,NODES:SSL,CONTROLLER:SSL,MORE:PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
	}, changes...) {
		name, value, _ := strings.Cut(line, "=")
		s.values[name] = value
	}
	return s
}

func TestMigrateCheckRejectsJavaPluginsAndKerberos(t *testing.T) {
	require.Empty(t,
		testBrokerConfigs(1, "ssl.principal.mapping.rules=RULE:^CN=(.*),OU=GSSAPI$/$1/").unsupportedConfigs(),
		"GSSAPI in a mapping rule must not count as a SASL mechanism")
	require.Empty(t,
		testBrokerConfigs(1, "listener.name.more.sasl.enabled.mechanisms=GSSAPI", "authorizer.class.name=").
			unsupportedConfigs())
	for _, line := range []string{
		"authorizer.class.name=acme.X", "listener.name.users.principal.builder.class=acme.X",
		"listener.name.users.plain.sasl.server.callback.handler.class=acme.X",
	} {
		require.Equal(t, []string{line}, testBrokerConfigs(1, line).unsupportedConfigs())
	}
	require.Equal(t, []string{"Kerberos (GSSAPI) on the listener USERS"},
		testBrokerConfigs(1, "sasl.enabled.mechanisms=PLAIN,GSSAPI").unsupportedConfigs())
	require.Equal(t, []string{"Kerberos (GSSAPI) on the listener CONTROLLER"},
		testBrokerConfigs(
			1, "listener.security.protocol.map=CONTROLLER:SASL_SSL", "sasl.mechanism.controller.protocol=GSSAPI",
		).unsupportedConfigs())
}

// Without a callback handler class, Mini Kafka verifies token signatures but Apache Kafka does not.
func TestMigrateRequiresOAuthBearerHandlerClass(t *testing.T) {
	t.Parallel()
	const class = "listener.name.users.oauthbearer.sasl.server.callback.handler.class"
	tokens := []string{"sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url=https://a"}
	require.Regexp(t, "^broker 2 has OAUTHBEARER without "+class,
		strings.Join(testBrokerConfigs(2, tokens...).authWarnings(), "\n"))
	tokens = append(tokens, class+"=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler")
	require.Empty(t, testBrokerConfigs(1, tokens...).diff(testBrokerConfigs(2, tokens...)))
	require.Empty(t, testBrokerConfigs(2, tokens...).authWarnings())
	require.Empty(t, testBrokerConfigs(1, tokens...).unsupportedConfigs())
	require.Len(t,
		testBrokerConfigs(1, tokens...).diff(
			testBrokerConfigs(2, append(tokens, "sasl.oauthbearer.expected.issuer=other")...)),
		1)

	c := brokertest.StartWithSingleController(t, 1, tokens[2])
	require.Contains(t, toolRunner{t, c.Node(1).Addr}.mustRun(Configs(), "", "$B --describe --broker 1 --all"),
		tokens[2], "DescribeConfigs must not redact the handler class")
}

// Clients can connect to a listener even if it is not advertised.
func TestMigrateChecksOAuthBearerOnUnadvertisedListeners(t *testing.T) {
	for name, changes := range map[string][]string{
		"users":      {"advertised.listeners=NODES://:2"},
		"controller": {"listener.security.protocol.map=USERS:SSL,NODES:SSL,CONTROLLER:SASL_SSL"},
	} {
		changes = append(changes, "sasl.enabled.mechanisms=OAUTHBEARER")
		class := "listener.name." + name + ".oauthbearer.sasl.server.callback.handler.class"
		warnings := testBrokerConfigs(1, changes...).authWarnings()
		require.Len(t, warnings, 1, name)
		require.Contains(t, warnings[0], class)
		require.Empty(t,
			testBrokerConfigs(1, append(changes, class+"=x.OAuthBearerValidatorCallbackHandler")...).authWarnings(),
			name)
		unsecured := append(changes, class+"=x.OAuthBearerUnsecuredValidatorCallbackHandler")
		require.Len(t, testBrokerConfigs(1, unsecured...).authWarnings(), 1, name)
	}
}

func TestAllowConfigMismatchDoesNotSkipOAuthBearerCheck(t *testing.T) {
	t.Parallel()
	const prefix = "listener.name.controller."
	c := brokertest.StartWithSingleController(t, 2,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"sasl.mechanism.controller.protocol=PLAIN",
		prefix+"sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
		prefix+"plain.sasl.jaas.config=PlainLoginModule required username=a password=b user_a=b;",
		prefix+"oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=a;")
	s := toolRunner{t, c.Node(1).Addr}
	s.mustRun(Topics(), "", "$B --create --topic t1 --replica-assignment 2")
	for _, words := range []string{"$B --broker-map 2:1 --allow-config-mismatch", "$B --broker-map 2:1"} {
		out, err := s.execute(MigratePlan(cli.WithClient), "", words)
		require.ErrorContains(t, err, "broker 1 has OAUTHBEARER without "+prefix, words)
		require.NotContains(t, err.Error(), "--allow-config-mismatch",
			"the error must not suggest a flag that cannot bypass it")
		require.NotContains(t, out, `"t1"`)
	}
}

func TestMigratePlanDetectsListenerSecurityMismatch(t *testing.T) {
	for change, want := range map[string]string{
		"listeners=nodes://new:7, users://new:8,MORE://:9":         "",
		"sasl.enabled.mechanisms=SCRAM-SHA-512, PLAIN":             "",
		"listeners=NODES://:2":                                     "the listener USERS with SASL_SSL, .*, broker 2 has no such listener",
		"listener.security.protocol.map=USERS:PLAINTEXT,NODES:SSL": "USERS .* broker 2 has PLAINTEXT$",
		"listener.name.users.sasl.enabled.mechanisms=PLAIN":        "USERS .*=PLAIN,SCRAM-SHA-512, broker 2 .*=PLAIN$",
		"listener.name.users.ssl.client.auth=required":             "USERS .*auth=none.* broker 2 .*auth=required",
		"advertised.listeners=NODES://:2":                          "USERS .* broker 2 has no such listener",
		"listener.name.nodes.principal.builder.class=acme.X":       "NODES .* broker 2 .*, acme.X$",
		"ssl.client.auth=none":                                     "NODES .*auth=required.* broker 2 .*auth=none",
		"ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/":           "NODES .* broker 2 .*rules=RULE",
	} {
		lines := testBrokerConfigs(1).diff(testBrokerConfigs(2, change))
		if want == "" {
			require.Empty(t, lines, change)
			continue
		}
		require.Len(t, lines, 1, change)
		require.Regexp(t, want, lines[0])
	}
}

// An empty plan tells the operator that the old brokers can be stopped, so it must not omit topics.
func TestMigratePlanFailsOnUnauthorizedTopics(t *testing.T) {
	t.Parallel()
	c := brokertest.StartWithSingleController(
		t, 2, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	)
	s := toolRunner{t, c.Node(1).Addr}
	s.mustRun(Topics(), "", "$B --create --topic secret --replica-assignment 1")
	require.Eventually(t, func() bool {
		return strings.Contains(s.mustRun(LogDirs(), "", "$B --describe --broker-list 1"), "secret-0")
	}, time.Minute, 10*time.Millisecond)
	s.mustRun(ACLs(), "", "$B --add --allow-principal User:owner --operation All --topic secret")
	require.Eventually(t, func() bool { // The ACL propagates to each broker asynchronously.
		_, err := s.execute(MigratePlan(cli.WithClient), "", "$B --broker-map 1:2")
		return err != nil &&
			strings.Contains(
				err.Error(),
				"1 topic that this user is not authorized to describe or whose deletion is pending, such as secret",
			)
	}, time.Minute, 10*time.Millisecond)
}
