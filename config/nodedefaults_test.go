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

func TestNodeKindSelectsDurabilityAndActivity(t *testing.T) {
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
	const development, durable, neither = "development", "durable", "neither"
	for name, c := range map[string]struct {
		sources    Sources
		properties []string
		voters     []int32
		want       string
	}{
		"server":                      {server, nil, nil, durable},
		"static voter":                {server, oneVoter, nil, durable},
		"dynamic voter":               {server, oneServer, []int32{1}, durable},
		"first of three voters":       {server, threeServers, []int32{1}, durable},
		"two dynamic voters":          {server, threeServers, []int32{1, 2}, neither},
		"observer of another voter":   {server, threeServers, []int32{2}, neither},
		"three static voters":         {server, threeVoters, nil, neither},
		"broker only":                 {server, brokerOnly, nil, neither},
		"dev":                         {Sources{IsDevelopment: true}, nil, nil, development},
		"dev with SASL":               {Sources{IsDevelopment: true}, sasl, nil, development},
		"container":                   {image, nil, nil, development},
		"container, static voter":     {image, oneVoter, nil, development},
		"container, dynamic voter":    {image, oneServer, []int32{1}, development},
		"container with SASL":         {image, sasl, nil, durable},
		"container with authorizer":   {image, authorizer, nil, durable},
		"container, first of three":   {image, threeServers, []int32{1}, durable},
		"container with three voters": {image, threeVoters, nil, neither},
		"broker-only container":       {image, brokerOnly, nil, neither},
	} {
		t.Run(name, func(t *testing.T) {
			v := loadNode(t, c.sources, c.properties...).WithVoters(c.voters)
			v = v.WithDynamic(nil, map[string]string{"log.retention.ms": "1"})
			require.Equal(t, c.want == development, v.IsDevelopmentBroker())
			require.Equal(t, c.want == development, Get(v, ActivityEnable))
			want := int64(math.MaxInt64)
			if c.want == durable {
				want = 1
			}
			requireFlushMessages(t, want, v, nil)
			e := v.describeBrokerConfig(FlushMessages.Name())
			require.Equal(t, strconv.FormatInt(want, 10), *e.Value)
			require.Equal(t, DefaultSource, e.Source)
		})
	}
}

func TestFlushConfigReplacesDurableDefault(t *testing.T) {
	v := loadNode(t, Sources{}).WithVoters(nil)
	for name, want := range map[string]int64{
		"log.flush.interval.messages": 100,
		"log.flush.interval.ms":       math.MaxInt64,
	} {
		set := map[string]string{name: "100"}
		requireFlushMessages(t, want, loadNode(t, Sources{}, name+"=100").WithVoters(nil), nil)
		requireFlushMessages(t, want, v.WithDynamic(set, nil), nil)
		requireFlushMessages(t, want, v.WithDynamic(nil, set), nil)
		requireFlushMessages(t, 1, v.WithDynamic(nil, set).WithDynamic(nil, nil), nil)
	}
	requireFlushMessages(t, math.MaxInt64,
		loadNode(t, Sources{}, "log.flush.scheduler.interval.ms=100").WithVoters(nil), nil)

	requireFlushMessages(t, 100, v, map[string]string{"flush.messages": "100"})
	requireFlushMessages(t, 1, v, map[string]string{"flush.ms": "0"}) // It only limits the time until a flush.
}
