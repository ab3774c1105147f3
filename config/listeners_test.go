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

func TestHostNameIsQualifiedFromHostsFile(t *testing.T) {
	const hosts = "127.0.1.1 laptop.lan laptop\n10.0.0.7\tkafka-0.nodes.default.svc.cluster.local\tkafka-0\n"
	require.Equal(t, "kafka-0.nodes.default.svc.cluster.local", qualifyHostName("kafka-0", hosts))
	require.Equal(t, "laptop", qualifyHostName("laptop", hosts))
}

func TestDynamicVoterOnWildcardAddressAnnouncesHostName(t *testing.T) {
	v := New(map[string]string{"process.roles": "controller", "controller.quorum.bootstrap.servers": "a:1,b:1,c:1"})
	for host, want := range map[string]string{"": CanonicalHostName(), "0.0.0.0": CanonicalHostName(), "a": "a"} {
		got, _ := UnadvertisedControllerAddress(v, Listener{Host: host})
		require.Equal(t, want, got)
	}
}

func TestStaticVoterOnWildcardAddressAnnouncesItsVoterAddress(t *testing.T) {
	v := New(map[string]string{
		"process.roles": "controller", "node.id": "2", "controller.quorum.voters": "1@a:1,2@b:2",
		"controller.listener.names": "FIRST,SECOND",
	})
	for l, want := range map[Listener][]any{
		{Name: "FIRST", Port: 3}:                  {"b", int32(2)},
		{Name: "FIRST", Host: "0.0.0.0", Port: 3}: {"b", int32(2)},
		{Name: "FIRST", Host: "c", Port: 3}:       {"c", int32(3)},
		{Name: "SECOND", Port: 4}:                 {"localhost", int32(4)},
	} {
		host, port := UnadvertisedControllerAddress(v, l)
		require.Equal(t, want, []any{host, port}, l)
	}
}
