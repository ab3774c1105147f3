package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIssuedSchemaIDsAreNotASetting(t *testing.T) {
	type configs = map[string]string
	const key = SchemaRegistryIDsKey
	before := configs{"a": "1", key: "x"}
	require.True(t, OnlySchemaIDsChanged(before, configs{"a": "1", key: "y"}))
	require.False(t, OnlySchemaIDsChanged(before, configs{"a": "2", key: "y"}))
	require.False(t, OnlySchemaIDsChanged(before, configs{key: "y"}))
	require.False(t, OnlySchemaIDsChanged(before, before), "rewriting a config reloads the keystores")
	require.Equal(t, configs{"a": "1"}, WithoutMirrorConfigs(BrokerScope, before))
	require.Empty(t, DescribeMirrorConfigs(BrokerScope, before, []string{"minikafka.mirror"}))
	require.Len(t, DescribeMirrorConfigs(BrokerScope, before, []string{key}), 1)
}
