package config

import (
	"math"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// loadNode loads the development defaults with s and the properties.
func loadNode(t *testing.T, s Sources, properties ...string) *Values {
	t.Helper()
	s.Defaults, s.Overrides = DevDefaults("/d"), properties
	v, _, err := Load(s)
	require.NoError(t, err)
	return v
}

// requireFlushMessages checks that a topic's effective and described flush.messages are both want.
func requireFlushMessages(t *testing.T, want int64, v *Values, overrides map[string]string) {
	t.Helper()
	require.Equal(t, want, Get(v.Topic(overrides), FlushMessages))
	for _, entries := range [][]Entry{v.DescribeTopic(overrides), v.DescribeCreatedTopic(overrides)} {
		e := entries[slices.IndexFunc(entries, func(e Entry) bool { return e.Name == "flush.messages" })]
		require.Equal(t, strconv.FormatInt(want, 10), *e.Value)
		require.Equal(t, *e.Value, *e.Synonyms[0].Value)
	}
}

func TestNodeKindSelectsActivityButNotDurability(t *testing.T) {
	controller := func(quorum ...string) []string {
		return append(quorum,
			"controller.listener.names=CONTROLLER", "listeners=PLAINTEXT://a:9092,CONTROLLER://a:9093")
	}
	var (
		server, image = Sources{}, Sources{InImage: true}
		oneVoter      = controller("controller.quorum.voters=1@a:9093")
		threeVoters   = controller("controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093")
		oneServer     = controller("controller.quorum.bootstrap.servers=a:9093")
		threeServers  = controller("controller.quorum.bootstrap.servers=a:9093,b:9093,c:9093")
		brokerOnly    = []string{
			"process.roles=broker", "controller.listener.names=CONTROLLER", "controller.quorum.voters=2@b:9093",
		}
		authorizer = []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
		sasl       = []string{"listeners=SASL_PLAINTEXT://:9092", "inter.broker.listener.name=SASL_PLAINTEXT"}
	)
	for name, c := range map[string]struct {
		sources       Sources
		properties    []string
		isDevelopment bool
	}{
		"server":                      {server, nil, false},
		"static voter":                {server, oneVoter, false},
		"dynamic voter":               {server, oneServer, false},
		"three dynamic voters":        {server, threeServers, false},
		"three static voters":         {server, threeVoters, false},
		"broker only":                 {server, brokerOnly, false},
		"dev":                         {Sources{IsDevelopment: true}, nil, true},
		"dev with SASL":               {Sources{IsDevelopment: true}, sasl, true},
		"container":                   {image, nil, true},
		"container, static voter":     {image, oneVoter, true},
		"container, dynamic voter":    {image, oneServer, true},
		"container with SASL":         {image, sasl, false},
		"container with authorizer":   {image, authorizer, false},
		"container, first of three":   {image, threeServers, false},
		"container with three voters": {image, threeVoters, false},
		"broker-only container":       {image, brokerOnly, false},
	} {
		t.Run(name, func(t *testing.T) {
			v := loadNode(t, c.sources, c.properties...).WithDynamic(nil, map[string]string{"log.retention.ms": "1"})
			require.Equal(t, c.isDevelopment, v.IsDevelopmentBroker())
			require.Equal(t, c.isDevelopment, Get(v, ActivityEnable))
			requireFlushMessages(t, 1, v, nil)
			e := v.describeBrokerConfig(FlushMessages.Name())
			require.Equal(t, "1", *e.Value)
			require.Equal(t, DefaultSource, e.Source)
		})
	}
}

func TestTemporaryNodeFlushesOnlyIfAsked(t *testing.T) {
	v := loadNode(t, Sources{IsTemporary: true})
	requireFlushMessages(t, math.MaxInt64, v.WithDynamic(nil, map[string]string{"log.retention.ms": "1"}), nil)
	require.Equal(t, DefaultSource, v.describeBrokerConfig(FlushMessages.Name()).Source)
	requireFlushMessages(t, 1, v.WithDynamic(nil, map[string]string{"log.flush.interval.messages": "1"}), nil)
	requireFlushMessages(t, 1, v, map[string]string{"flush.messages": "1"})
}

// A limit on the age of unflushed records asks for more flushes than Apache Kafka makes, so it must not remove any.
func TestOnlyMessageCountReplacesDurableDefault(t *testing.T) {
	v := loadNode(t, Sources{})
	for name, want := range map[string]int64{"log.flush.interval.messages": 100, "log.flush.interval.ms": 1} {
		set := map[string]string{name: "100"}
		requireFlushMessages(t, want, loadNode(t, Sources{}, name+"=100"), nil)
		requireFlushMessages(t, want, v.WithDynamic(set, nil), nil)
		requireFlushMessages(t, want, v.WithDynamic(nil, set), nil)
		requireFlushMessages(t, 1, v.WithDynamic(nil, set).WithDynamic(nil, nil), nil)
	}
	requireFlushMessages(t, 1, loadNode(t, Sources{}, "log.flush.scheduler.interval.ms=100"), nil)
	requireFlushMessages(t, 100, v, map[string]string{"flush.messages": "100"})
	requireFlushMessages(t, 1, v, map[string]string{"flush.ms": "0"})
}
