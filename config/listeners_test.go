package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAutoAdvertiseOnlyForUnadvertisedWildcardListenersWithoutTLS(t *testing.T) {
	for properties, want := range map[string]bool{
		"listeners=PLAINTEXT://:9092":                                                               true,
		"listeners=PLAINTEXT://:9092\nadvertised.listeners=PLAINTEXT://:9092":                       false,
		"listeners=PLAINTEXT://127.0.0.1:9092":                                                      false,
		"listeners=SSL://:9092\nsecurity.inter.broker.protocol=SSL":                                 false,
		"listeners=SASL_PLAINTEXT://:9092\nsecurity.inter.broker.protocol=SASL_PLAINTEXT":           true,
		"listeners=PLAINTEXT://:9092\nlistener.security.protocol.map=PLAINTEXT:SASL_SSL\nnode.id=4": false,
	} {
		v, _, err := Load(Sources{Defaults: DevDefaults("/d"), File: []byte(properties)})
		require.NoError(t, err)
		listeners, err := Listeners(v)
		require.NoError(t, err, properties)
		require.Equal(t, want, listeners[0].AutoAdvertise, properties)
	}
}
