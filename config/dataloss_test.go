package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDataLossChangesCompareEffectiveTopicDefaults(t *testing.T) {
	for _, c := range []struct {
		name, from, to string
		want           []DataLossChange
	}{
		{"log.retention.hours", "2", "1", []DataLossChange{{"retention.ms", "7200000", "3600000"}}},
		{"log.retention.ms", "-1", "5", []DataLossChange{{"retention.ms", "-1", "5"}}},
		{"log.retention.bytes", "-1", "5", []DataLossChange{{"retention.bytes", "-1", "5"}}},
		{
			"log.cleanup.policy",
			"compact",
			"compact,delete",
			[]DataLossChange{{"cleanup.policy", "compact", "compact,delete"}},
		},
		{"log.retention.ms", "5", "-1", nil},
		{"log.retention.ms", "5", "6", nil},
	} {
		from, to := New(map[string]string{c.name: c.from}), New(map[string]string{c.name: c.to})
		require.Equal(t, c.want, from.DataLossChanges(to), c.name)
	}
}

func TestOverriddenByDynamicIncludesSynonyms(t *testing.T) {
	v := New(nil).WithDynamic(map[string]string{"log.retention.ms": "5"}, map[string]string{"min.insync.replicas": "1"})
	require.Equal(t, []string{"log.retention.hours", "min.insync.replicas"},
		v.OverriddenByDynamic([]string{"log.retention.hours", "max.connections", "min.insync.replicas"}))
}
