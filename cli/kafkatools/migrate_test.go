package kafkatools

import (
	"bufio"
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

func TestMigrationIsCheckedAndPlanned(t *testing.T) {
	c := brokertest.Nodes(t, 3)
	s := shell{t, c.Node(1).Addr}
	knowsAll := func(string, int16) error { return nil }
	s.run(Topics(), "", "$B --create --topic t1 --replica-assignment 1:2,2:1")
	out, err := s.try(MigrateCheck(knowsAll), "", "$B")
	require.ErrorIs(t, err, errSaid)
	require.Contains(t, out, "STOP  the nodes 1", "it is broker and controller")
	require.Contains(t, out, "Apache Kafka 4.4 or later\n")
	require.Contains(t, out, "ok    1 topics, none in tiered storage\n")
	out, _ = s.try(MigrateCheck(func(name string, _ int16) error { return errors.New(name + " is too new") }), "", "$B")
	require.Contains(t, out, "STOP  metadata.version is too new\n")

	require.JSONEq(t, `{"version":1,"partitions":[{"topic":"t1","partition":0,"replicas":[3,2],"log_dirs":["any","any"]},`+
		`{"topic":"t1","partition":1,"replicas":[2,3],"log_dirs":["any","any"]}]}`, s.run(MigratePlan(), "", "$B --move 1:3"))
	require.JSONEq(t, `{"version":1,"partitions":[]}`, s.run(MigratePlan(), "", "$B --move 3:1"), "nothing is left to move")
	for words, want := range map[string]string{
		"$B --move 1:2":     "t1-0 has the replicas 1,2, and would have 2,2: --move puts two of them on one broker",
		"$B --move 1:9":     "Unknown broker id 9",
		"$B --move 1":       "--move is old:new",
		"$B --move 1:3;2:3": "--move is old:new",
		"$B --move 1:2,1:3": "--move names broker 1 twice",
	} {
		_, err := s.try(MigratePlan(), "", words)
		require.ErrorContains(t, err, want, words)
	}
}

func TestNodeThatIsAloneGetsOnlyAdviceThatItCanFollow(t *testing.T) {
	for name, c := range map[string]struct {
		start func(*testing.T) *brokertest.Broker
		stops int
	}{
		"bootstrap servers": {func(t *testing.T) *brokertest.Broker { return brokertest.Nodes(t, 1).Node(1) }, 1},
		"static voters":     {func(t *testing.T) *brokertest.Broker { return brokertest.Quorum(t, 1).Node(1) }, 1},
		"neither":           {func(t *testing.T) *brokertest.Broker { return brokertest.Start(t) }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := shell{t, c.start(t).Addr}.try(MigrateCheck(func(string, int16) error { return nil }), "", "$B")
			require.ErrorIs(t, err, errSaid)
			require.Contains(t, out, "STOP  this node is a cluster by itself")
			require.NotRegexp(t, "move their replicas|static quorum|the new ones|different addresses", out)
			require.Equal(t, c.stops, strings.Count(out, "STOP"), out)
			require.Equal(t, c.stops == 2, strings.Contains(out, "STOP  Apache Kafka does not start without"), out)
		})
	}
}

func TestOneBrokerBesideItsControllerIsNotAlone(t *testing.T) {
	s := shell{t, brokertest.Apart(t, 1).Node(1).Addr}
	require.Contains(t, s.run(MigrateCheck(func(string, int16) error { return nil }), "", "$B"), "Nothing stops a migration.")
}

func TestBrokersHaveToFindTheSameNewController(t *testing.T) {
	looks := func(name, value string) []string {
		return brokerSettings{1, map[string]string{name: value}}.controllers()
	}
	one, other, old := looks("controller.quorum.bootstrap.servers", "a:1, b:1"), looks("controller.quorum.bootstrap.servers", "c:1"), looks("controller.quorum.voters", "1@b:1,2@c:1")
	for want, places := range map[string][][]string{
		"ok    the brokers look for controllers at b:1: ":         {one, old},
		"STOP  the brokers look for controllers at different add": {one, old, other},
	} {
		var out bytes.Buffer
		f := &findings{line: &line{out: bufio.NewWriter(&out)}}
		f.meetingPlace(places)
		require.NoError(t, f.out.Flush())
		require.Contains(t, out.String(), want)
	}
}

func TestGroupsThatNobodyWouldServeStopAMigration(t *testing.T) {
	var out bytes.Buffer
	f := &findings{line: &line{out: bufio.NewWriter(&out)}}
	f.kinds([]kmsg.ListGroupsResponseGroup{{Group: "a", GroupType: "classic"}, {Group: "b", GroupType: "share"}, {Group: "c", GroupType: "Streams"}, {Group: "d"}})
	require.NoError(t, f.out.Flush())
	require.Equal(t, 2, f.stops)
	require.Contains(t, out.String(), "STOP  b is a share group")
	require.Contains(t, out.String(), "ok    2 groups of consumers\n")
}

func TestTieredStorageStopsAMigration(t *testing.T) {
	var out bytes.Buffer
	f := &findings{line: &line{out: bufio.NewWriter(&out)}}
	f.tiered([]kmsg.DescribeConfigsResponseResource{{ResourceName: "old", Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Value: new("true")}}}})
	require.NoError(t, f.out.Flush())
	require.Regexp(t, "^STOP  topic old .* DELETES them\n$", out.String())
}

func TestNoPlanMovesRecordsToABrokerThatWouldDeleteThem(t *testing.T) {
	c := brokertest.Nodes(t, 2)
	s := shell{t, c.Node(1).Addr}
	s.run(Topics(), "", "$B --create --topic t1 --replica-assignment 1")
	s.run(Configs(), "", "$B --alter --broker 1 --add-config log.retention.ms=-1")
	_, err := s.try(MigratePlan(), "", "$B --move 1:2")
	require.ErrorContains(t, err, "broker 1 has log.retention.ms=-1, broker 2 has none")
	_, err = s.try(MigratePlan(), "", "$B --move 1:2 --other-settings=false")
	require.ErrorContains(t, err, "broker 1 has log.retention.ms=-1")
	require.Contains(t, s.run(MigratePlan(), "", "$B --move 1:2 --other-settings"), `"t1"`)
	s.run(Configs(), "", "$B --alter --broker 2 --add-config log.retention.ms=-1")
	require.Contains(t, s.run(MigratePlan(), "", "$B --move 1:2"), `"t1"`)
}

func with(id int32, changes ...string) brokerSettings {
	s := brokerSettings{id, map[string]string{}}
	for _, line := range append([]string{
		"listeners=USERS://:1,NODES://:2,CONTROLLER://:3", "controller.listener.names=CONTROLLER", "ssl.client.auth=required",
		"listener.security.protocol.map=USERS:SASL_SSL,NODES:SSL,CONTROLLER:SSL,MORE:PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
	}, changes...) {
		name, value, _ := strings.Cut(line, "=")
		s.values[name] = value
	}
	return s
}

func TestJavaClassesAndKerberosStopAMigration(t *testing.T) {
	require.Empty(t, with(1, "ssl.principal.mapping.rules=RULE:^CN=(.*),OU=GSSAPI$/$1/").unserved(), "a name is no mechanism")
	require.Empty(t, with(1, "listener.name.more.sasl.enabled.mechanisms=GSSAPI", "authorizer.class.name=").unserved())
	for _, line := range []string{
		"authorizer.class.name=acme.X", "listener.name.users.principal.builder.class=acme.X", "listener.name.users.plain.sasl.server.callback.handler.class=acme.X",
	} {
		require.Equal(t, []string{line}, with(1, line).unserved())
	}
	require.Equal(t, []string{"Kerberos (GSSAPI) on the listener USERS"}, with(1, "sasl.enabled.mechanisms=PLAIN,GSSAPI").unserved())
	require.Equal(t, []string{"Kerberos (GSSAPI) on the listener CONTROLLER"},
		with(1, "listener.security.protocol.map=CONTROLLER:SASL_SSL", "sasl.mechanism.controller.protocol=GSSAPI").unserved())
}

// With the same settings Mini Kafka checks the signatures of tokens, and Apache Kafka does not.
func TestNoMigrationOpensAListenerToUnsignedTokens(t *testing.T) {
	const class = "listener.name.users.oauthbearer.sasl.server.callback.handler.class"
	tokens := []string{"sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url=https://a"}
	require.Regexp(t, "^broker 2 has OAUTHBEARER without "+class, strings.Join(with(2, tokens...).doubts(), "\n"))
	tokens = append(tokens, class+"=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler")
	require.Empty(t, with(1, tokens...).differences(with(2, tokens...)))
	require.Empty(t, with(2, tokens...).doubts())
	require.Empty(t, with(1, tokens...).unserved())
	require.Len(t, with(1, tokens...).differences(with(2, append(tokens, "sasl.oauthbearer.expected.issuer=other")...)), 1)

	c := brokertest.Nodes(t, 1, tokens[2])
	require.Contains(t, shell{t, c.Node(1).Addr}.run(Configs(), "", "$B --describe --broker 1 --all"), tokens[2], "the class is no secret")
}

// Whoever reaches a listener gets in there, whether he was told of it or not.
func TestListenersThatNoClientIsToldOfTakeNoUnsignedTokens(t *testing.T) {
	for name, changes := range map[string][]string{
		"users":      {"advertised.listeners=NODES://:2"},
		"controller": {"listener.security.protocol.map=USERS:SSL,NODES:SSL,CONTROLLER:SASL_SSL"},
	} {
		changes = append(changes, "sasl.enabled.mechanisms=OAUTHBEARER")
		class := "listener.name." + name + ".oauthbearer.sasl.server.callback.handler.class"
		doubts := with(1, changes...).doubts()
		require.Len(t, doubts, 1, name)
		require.Contains(t, doubts[0], class)
		require.Empty(t, with(1, append(changes, class+"=x.OAuthBearerValidatorCallbackHandler")...).doubts(), name)
	}
}

func TestNoPlanWithOtherSettingsTakesUnsignedTokens(t *testing.T) {
	const prefix = "listener.name.controller."
	c := brokertest.Nodes(t, 2, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT", "sasl.mechanism.controller.protocol=PLAIN",
		prefix+"sasl.enabled.mechanisms=PLAIN,OAUTHBEARER", prefix+"plain.sasl.jaas.config=PlainLoginModule required username=a password=b user_a=b;",
		prefix+"oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=a;")
	s := shell{t, c.Node(1).Addr}
	s.run(Topics(), "", "$B --create --topic t1 --replica-assignment 2")
	for _, words := range []string{"$B --move 2:1 --other-settings", "$B --move 2:1"} {
		out, err := s.try(MigratePlan(), "", words)
		require.ErrorContains(t, err, "broker 1 has OAUTHBEARER without "+prefix, words)
		require.NotContains(t, err.Error(), "--other-settings", "that is no way around it")
		require.NotContains(t, out, `"t1"`)
	}
}

func TestNoPlanMovesRecordsToWhereClientsDoNotGetIn(t *testing.T) {
	for change, want := range map[string]string{
		"listeners=nodes://new:7, users://new:8,MORE://:9":         "",
		"sasl.enabled.mechanisms=SCRAM-SHA-512, PLAIN":             "",
		"listeners=NODES://:2":                                     "the listener USERS with SASL_SSL, .*, broker 2 has none of that name",
		"listener.security.protocol.map=USERS:PLAINTEXT,NODES:SSL": "USERS .* broker 2 has PLAINTEXT$",
		"listener.name.users.sasl.enabled.mechanisms=PLAIN":        "USERS .*=PLAIN,SCRAM-SHA-512, broker 2 .*=PLAIN$",
		"listener.name.users.ssl.client.auth=required":             "USERS .*auth=none.* broker 2 .*auth=required",
		"advertised.listeners=NODES://:2":                          "USERS .* broker 2 has none of that name",
		"listener.name.nodes.principal.builder.class=acme.X":       "NODES .* broker 2 .*, acme.X$",
		"ssl.client.auth=none":                                     "NODES .*auth=required.* broker 2 .*auth=none",
		"ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/":           "NODES .* broker 2 .*rules=RULE",
	} {
		lines := with(1).differences(with(2, change))
		if want == "" {
			require.Empty(t, lines, change)
			continue
		}
		require.Len(t, lines, 1, change)
		require.Regexp(t, want, lines[0])
	}
}

// An empty plan says that the old brokers may be stopped.
func TestNoPlanLeavesOutTopicsThatItsUserMayNotSee(t *testing.T) {
	c := brokertest.Nodes(t, 2, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	s := shell{t, c.Node(1).Addr}
	s.run(Topics(), "", "$B --create --topic secret --replica-assignment 1")
	require.Eventually(t, func() bool {
		return strings.Contains(s.run(LogDirs(), "", "$B --describe --broker-list 1"), "secret-0")
	}, time.Minute, 10*time.Millisecond)
	s.run(ACLs(), "", "$B --add --allow-principal User:owner --operation All --topic secret")
	require.Eventually(t, func() bool { // each broker learns of the rule by itself
		_, err := s.try(MigratePlan(), "", "$B --move 1:2")
		return err != nil && strings.Contains(err.Error(), "1 topics that this user may not describe, or that are being deleted, such as secret")
	}, time.Minute, 10*time.Millisecond)
}
