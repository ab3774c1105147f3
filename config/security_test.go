package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestListenerPrefixedConfigOverridesUnprefixed(t *testing.T) {
	v := New(map[string]string{
		"ssl.keystore.location": "plain", "listener.name.ext.ssl.keystore.location": "ext",
		"listener.name.ext.scram-sha-256.ssl.keystore.location": "mechanism", "listener.name.OTHER.ssl.keystore.location": "upper case",
		"ssl.key.password": "s3cret",
	}).WithDynamic(map[string]string{"ssl.keystore.location": "dynamic"}, nil)
	location := func(listener, mechanism string) string {
		return Get(v.Listener(listener, mechanism), SSLKeystoreLocation)
	}
	require.Equal(t, "ext", location("EXT", ""))
	require.Equal(t, "ext", location("EXT", "PLAIN"))
	require.Equal(t, "mechanism", location("EXT", "SCRAM-SHA-256"))
	require.Equal(t, "dynamic", location("OTHER", ""))
	require.Equal(t, Password("s3cret"), Get(v.Listener("EXT", ""), SSLKeyPassword))
}

func TestSASLListenerIgnoresUnprefixedClientAuth(t *testing.T) {
	v := New(map[string]string{"ssl.client.auth": "required", "listener.name.b.ssl.client.auth": "requested"})
	require.Equal(t, "required", ClientAuth(v, Listener{Name: "A", Protocol: SSL}))
	require.Equal(t, "none", ClientAuth(v, Listener{Name: "A", Protocol: SASLSSL}))
	require.Equal(t, "requested", ClientAuth(v, Listener{Name: "B", Protocol: SASLSSL}))
}

func TestUppercaseListenerPrefixCausesWarning(t *testing.T) {
	require.Equal(t, Ignored, Classify(BrokerScope, "listener.name.EXT.ssl.key.password", "x").Support)
	require.Equal(t, Applied, Classify(BrokerScope, "listener.name.ext.ssl.key.password", "x").Support)
}

func TestListenerWithoutOverridesDoesNotParseConfigsAgain(t *testing.T) {
	static := map[string]string{"connections.max.reauth.ms": "5", "listener.name.a.connections.max.reauth.ms": "7"}
	v := New(static)
	require.Equal(t, Get(v, ConnectionsMaxReauthMs), Get(v.Listener("B", "PLAIN"), ConnectionsMaxReauthMs))
	require.NotEqual(t, Get(v, ConnectionsMaxReauthMs), Get(v.Listener("A", ""), ConnectionsMaxReauthMs))
	require.Less(t, testing.AllocsPerRun(10, func() { v.Listener("B", "") }), 20.0)

	dynamic := v.WithDynamic(map[string]string{"connections.max.reauth.ms": "9"}, nil)
	require.Equal(t, Get(dynamic, ConnectionsMaxReauthMs), Get(dynamic.Listener("B", ""), ConnectionsMaxReauthMs))
}
