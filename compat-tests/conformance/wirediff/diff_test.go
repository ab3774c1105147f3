package wirediff

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCompareReportsDifferencesUnlessAllowed(t *testing.T) {
	want := []Exchange{
		{
			Step:     "a",
			Outcome:  outcomeResponded,
			Response: map[string]any{"Topics": []any{map[string]any{"ErrorCode": "X 3"}}},
		},
		{Step: "b", Outcome: "closed"},
		{Step: "c", Outcome: outcomeResponded, Response: map[string]any{"ErrorCode": "Y 1"}},
	}
	got := []Exchange{
		{
			Step:     "a",
			Outcome:  outcomeResponded,
			Response: map[string]any{"Topics": []any{map[string]any{"ErrorCode": "X 4"}}},
		},
		{Step: "b", Outcome: outcomeResponded},
		{
			Step:         "c",
			Outcome:      outcomeResponded,
			NonCanonical: true,
			Response:     map[string]any{"ErrorCode": "Y 1", "ErrorMessage": "more"},
		},
		{Step: "d", Outcome: "closed"},
	}
	paths := func(ds []Difference) []string {
		var out []string
		for _, d := range ds {
			out = append(out, d.Step+" "+d.Path)
		}
		return out
	}
	require.Empty(t, compareScenarioRuns("s", want, want, nil))
	require.Equal(t, []string{
		"s/a Topics[0].ErrorCode", "s/b outcome", "s/c encoding", "s/c ErrorMessage", "s/d step",
	}, paths(compareScenarioRuns("s", want, got, nil)))
	rules := []*allowRule{
		{step: "s/a", path: "Topics[*].ErrorCode"},
		{step: "s/c", path: "*"},
		{step: "s/e", path: "*"},
	}
	require.Equal(t, []string{"s/b outcome", "s/d step"}, paths(compareScenarioRuns("s", want, got, rules)))
	require.True(t, rules[0].used)
	require.False(t, rules[2].used)
	require.Equal(t, []string{"s/b step"}, paths(compareScenarioRuns("s", want[1:2], nil, nil)))
}

func TestGlobMatchesEntireString(t *testing.T) {
	for _, c := range []struct {
		pattern, text string
		want          bool
	}{
		{"a", "a", true}, {"a", "ab", false}, {"a*", "ab", true}, {"*b", "ab", true}, {"*", "", true},
		{"a*c*e", "abcde", true},
		{"a*c*e", "abde", false}, {"a*a", "a", false}, {"*[0].x", "T[0].x", true},
	} {
		require.Equal(t, c.want, matchGlob(c.pattern, c.text), "%q %q", c.pattern, c.text)
	}
}

func TestVolatileFieldsAreMasked(t *testing.T) {
	tr := &normalizer{topicNames: map[[16]byte]string{{1}: "s.t"}, port: 999, prefix: "s.", apiKeys: map[int16]bool{}}
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID = kmsg.StringPtr("abc")
	resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: 1, Host: "h", Port: 999})
	resp.Topics = []kmsg.MetadataResponseTopic{
		{Topic: kmsg.StringPtr("s.t"), TopicID: [16]byte{1}, ErrorCode: 3},
		{Topic: kmsg.StringPtr("s.a")},
		{Topic: kmsg.StringPtr("other.t")},
	}
	got := tr.normalize(resp)
	require.Equal(t, "<cluster>", got["ClusterID"])
	require.Equal(t, "<port>", got["Brokers"].([]any)[0].(map[string]any)["Port"])
	topics := got["Topics"].([]any)
	require.Len(t, topics, 2)
	require.Equal(t, "s.a", topics[0].(map[string]any)["Topic"])
	require.Equal(t, "<id of s.t>", topics[1].(map[string]any)["TopicID"])
	require.Equal(t, "UNKNOWN_TOPIC_OR_PARTITION 3", topics[1].(map[string]any)["ErrorCode"])
}

// The batch builder must produce valid batches unless a scenario corrupts them deliberately.
func TestEncodedBatchesDecodeWithKmsg(t *testing.T) {
	for codec := codecNone; codec <= codecZstd; codec++ {
		b := keyedBatch("k", "v", nil, "w").with(func(b *batch) { b.attributes = codec })
		out := describeRecords(append(b.encode(), 1, 2, 3))
		require.Len(t, out, 4)
		require.Contains(t, out[0], "crc=good")
		require.Contains(t, out[0], "count=2")
		require.Equal(t, `record +1 time+10 null="w" `, out[2])
		require.Equal(t, "3 bytes of a cut batch", out[3])
	}
}

func TestCompareIgnoresOrderOnlyForUnorderedLists(t *testing.T) {
	tr := &normalizer{topicNames: map[[16]byte]string{}, prefix: "s.", apiKeys: map[int16]bool{}}
	config := func(first, second string) kmsg.DescribeConfigsResponseResourceConfig {
		c := kmsg.NewDescribeConfigsResponseResourceConfig()
		c.Name = "log.retention.ms"
		// Per-broker and cluster-wide synonyms share a name.
		for _, value := range []string{first, second} {
			synonym := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			synonym.Name, synonym.Value = "log.retention.ms", &value
			c.ConfigSynonyms = append(c.ConfigSynonyms, synonym)
		}
		return c
	}
	exchange := func(resp kmsg.Response) []Exchange {
		_, xs, err := normalizeExchanges([]Exchange{{
			Step:     "a",
			Outcome:  outcomeResponded,
			Response: tr.normalize(resp),
		}})
		require.NoError(t, err)
		return xs
	}
	configs := func(first, second string) []Exchange {
		resp := kmsg.NewPtrDescribeConfigsResponse()
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{Configs: []kmsg.DescribeConfigsResponseResourceConfig{
			config(first, second),
		}}}
		return exchange(resp)
	}
	require.Len(t, compareScenarioRuns("s", configs("1", "2"), configs("2", "1"), nil), 2)
	require.Len(t, compareScenarioRuns("s", configs("1", "2"), configs("3", "2"), nil), 1)

	fetched := func(topics ...string) []Exchange {
		resp := kmsg.NewPtrFetchResponse()
		for _, name := range topics {
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: name})
		}
		return exchange(resp)
	}
	require.Len(t, compareScenarioRuns("s", fetched("a", "b"), fetched("b", "a"), nil), 2)
	listed := func(groups ...string) []Exchange {
		resp := kmsg.NewPtrListGroupsResponse()
		for _, name := range groups {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: name})
		}
		return exchange(resp)
	}
	require.Empty(t, compareScenarioRuns("s", listed("s.a", "s.b"), listed("s.b", "s.a"), nil))
}

func TestCoverageCountsOnlySuccessfulResponses(t *testing.T) {
	heartbeat := Exchange{Step: "a", Key: 12, Version: 4, Outcome: outcomeResponded, Response: map[string]any{}}
	rejected := heartbeat
	rejected.Response = map[string]any{"ErrorCode": "UNKNOWN_MEMBER_ID 25"}
	require.Contains(t, coverageTable(map[string][]Exchange{"group-life": {rejected, heartbeat}}), "12\t4\t")
	require.NotContains(t, coverageTable(map[string][]Exchange{"group-life": {rejected}}), "12\t4\t")
}
