package brokerconsole

import (
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/config"
)

type fakeConsoleNode struct {
	http, kafkaIP string
	secured       bool
}

func (n fakeConsoleNode) HTTPAddress() string { return n.http }
func (n fakeConsoleNode) IsSecured() bool     { return n.secured }

func (n fakeConsoleNode) BoundAddress(string) net.Addr {
	return &net.TCPAddr{IP: net.ParseIP(n.kafkaIP)}
}

func TestConsoleWarningNamesExposedAddresses(t *testing.T) {
	for _, c := range []struct {
		node            fakeConsoleNode
		listeners, want string
	}{
		{fakeConsoleNode{"[::]:9644", "::", false}, "", `^.*WARN.*console.* address=\[::\]:9644\n$`},
		{fakeConsoleNode{"[::1]:1", "::", false}, "[::1]:1,localhost:2,http://:3", `^.* address=http://:3\n$`},
		{fakeConsoleNode{"[::]:9644", "::", true}, "", `^$`},
		{fakeConsoleNode{"[::]:9644", "127.0.0.1", false}, "", `^$`},
		{fakeConsoleNode{"[::]:9644", "10.0.0.1", false}, "", `^.* address=\[::\]:9644\n$`},
		{fakeConsoleNode{"10.0.0.2:1", "10.0.0.1", false}, "10.0.0.2:1,10.0.0.1:2", `^.* address=10.0.0.1:2\n$`},
		{fakeConsoleNode{"", "::", false}, "", `^$`},
	} {
		props := config.DevDefaults("/d")
		props[config.HTTPListeners.Name()] = c.listeners
		var out strings.Builder
		log := slog.New(slog.NewTextHandler(&out, nil))
		WarnIfExposed(log, &broker.Options{Config: config.New(props)}, c.node)
		require.Empty(t, out.String(), "a server's console is not exposed by default")
		props[config.HTTPRemoteConsoleEnable.Name()] = "true"
		WarnIfExposed(log, &broker.Options{Config: config.New(props)}, c.node)
		require.Regexp(t, c.want, out.String(), c.node)
	}
}
