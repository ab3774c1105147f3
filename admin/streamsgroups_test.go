package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDescribeNotReadyNamesCause(t *testing.T) {
	for _, test := range []struct {
		partitions  map[string]int32
		brokerCount int
		want        string
	}{
		{map[string]int32{"a": 2}, 3, "missing source topics: b"},
		{map[string]int32{"a": 2, "b": 2}, 1, "replication factor is 3, but the number of live brokers is 1"},
		{map[string]int32{"a": 2, "b": 2}, 3, "missing internal topics: log"},
		{map[string]int32{"a": 2, "b": 3}, 3, "subtopology 0 has a (2), b (3); missing internal topics: log"},
		{map[string]int32{"a": 3, "b": 3, "log": 2}, 3, "subtopology 0 has a (3), b (3), log (2)"},
		{map[string]int32{"a": 3, "b": 3, "log": 3}, 3, "all of its topics exist"},
	} {
		topology := &streamsTopology{[]subtopology{{
			SubtopologyID:        "0",
			SourceTopics:         []string{"a", "b"},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: "log", ReplicationFactor: 3}},
		}}, test.partitions, test.brokerCount}
		require.Contains(t, topology.describeNotReady(), test.want)
	}
}

func TestStreamsGroupUsesItsChangelogs(t *testing.T) {
	g := kmsg.StreamsGroupDescribeResponseGroup{Topology: &kmsg.StreamsGroupDescribeResponseGroupTopology{
		Subtopologies: []subtopology{{
			SourceTopics: []string{"orders", "refunds"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "changelog"}},
		}},
	}}
	v := GroupDetail{Offsets: []GroupOffset{{Topic: "orders"}, {Topic: "orders", Partition: 1}}}
	v.setStreamsMembers(&g, streamsTopology{})
	require.Equal(t, []string{"changelog", "orders", "refunds"}, v.usedTopics())
	require.Equal(t, []string{"orders"}, v.offsetTopics())
}
