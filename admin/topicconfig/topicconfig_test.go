package topicconfig

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
)

func TestDocumentationListsTheExceptions(t *testing.T) {
	t.Parallel()
	names := map[rule]string{
		never: "Not copied", unlessWeaker: "Not a weaker value", unlessWeakerAndImplicit: "Not a weaker default",
	}
	table := "| Config | Restore | Mirror | Reason |\n|---|---|---|---|\n"
	for _, e := range exceptions() {
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n",
			strings.Join(e.patterns, "`, `"), names[e.rules[Restore]], names[e.rules[Mirror]], e.reason)
	}
	page, err := os.ReadFile("../../docs/reference/backup-and-mirroring.md")
	require.NoError(t, err)
	require.True(t, strings.Contains(string(page), table+"\n"), "backup-and-mirroring.md needs this table:\n%s", table)
}

func TestWeakerValuesFollowTheirRules(t *testing.T) {
	t.Parallel()
	// copied has a digit for an inherited value and for an override, of a restore and then of a mirror.
	for _, c := range []struct{ key, source, local, copied string }{
		{"flush.messages", "500", "1", "0100"},
		{"flush.messages", "1", "500", "1111"},
		{"flush.ms", "5", "1 9", "0100"},
		{"min.insync.replicas", "1", "2", "0100"},
		{"min.insync.replicas", "2", "1", "1100"},
		{"unclean.leader.election.enable", "true", "false", "0100"},
		{"unclean.leader.election.enable", "false", "true", "1100"},
		{"retention.ms", "1", "1", "0101"},
		{"retention.ms", "1", "1 2", "1111"},
	} {
		defaults, source, copied := Defaults{c.key: strings.Fields(c.local)}, map[string]string{c.key: c.source}, ""
		for _, purpose := range []Purpose{Restore, Mirror} {
			inherited, _ := defaults.Overrides(purpose, nil, source)
			own, _ := defaults.Overrides(purpose, source, nil)
			copied += fmt.Sprintf("%d%d", len(inherited), len(own))
		}
		require.Equal(t, c.copied, copied, "%+v", c)
	}
}

func TestCopyKeepsDurableDefaultOfDestination(t *testing.T) {
	t.Parallel()
	defaults := Defaults{}
	defaults.addBroker(kclient.Configs{Entries: []kmsg.DescribeConfigsResponseResourceConfig{
		{Name: "log.flush.interval.messages", Value: new("1"), Source: kmsg.ConfigSourceDefaultConfig},
	}}, nil)
	overrides, _ := defaults.Overrides(Mirror, map[string]string{"flush.messages": "500"}, nil)
	require.Empty(t, overrides)
}

func TestValuesThatOnlyTheSourceAcceptsAreOmitted(t *testing.T) {
	t.Parallel()
	overrides, omitted := Defaults{}.Overrides(Mirror,
		map[string]string{"message.format.version": "2.8"}, map[string]string{"segment.bytes": "1024"})
	require.Empty(t, overrides)
	require.ErrorAs(t, omitted["segment.bytes"], new(*config.Error))
	require.ErrorContains(t, omitted["message.format.version"], "no such config")
}

func TestDefaultsFollowThePrecedenceOfEachBroker(t *testing.T) {
	t.Parallel()
	type entry = kmsg.DescribeConfigsResponseResourceConfig
	hours := entry{Name: "log.retention.hours", Value: new("1"), Source: kmsg.ConfigSourceStaticBrokerConfig}
	own := entry{Name: "log.retention.ms", Value: new("5"), Source: kmsg.ConfigSourceDynamicBrokerConfig}
	hidden := entry{Name: "log.retention.ms", IsSensitive: true, Source: kmsg.ConfigSourceStaticBrokerConfig}
	retention := func(pending map[string]string) []string {
		defaults := Defaults{}
		for _, e := range []entry{hours, own, hidden} {
			defaults.addBroker(kclient.Configs{Entries: []entry{e}}, pending)
		}
		return defaults["retention.ms"]
	}
	require.Equal(t, []string{"3600000", "5", "hidden"}, retention(nil))
	require.Equal(t, []string{"-1", "5"}, retention(map[string]string{"log.retention.ms": "-1"}))
}

func TestSchemaValidationIsCopiedButNotItsDefault(t *testing.T) {
	const keys, values = "confluent.key.schema.validation", "confluent.value.schema.validation"
	// Confluent's brokers describe these configs for every topic.
	own, inherited := map[string]string{values: "true"}, map[string]string{keys: "false"}
	overrides, omitted := Defaults{}.Overrides(Mirror, own, inherited)
	require.Empty(t, omitted)
	require.Equal(t, map[string]string{values: "true"}, overrides)
}
