package network

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestAdvertisedHostIsReachableByClient(t *testing.T) {
	for _, c := range []struct{ desc, to, from, network, want string }{
		{"same host, via loopback", "127.0.0.1", "127.0.0.1", "", "127.0.0.1"},
		{"same host, via IPv6 loopback", "::1", "::1", "", "localhost"},
		{"same host, via a non-loopback address", "192.168.1.10", "192.168.1.10", "", "127.0.0.1"},
		{"another host", "192.168.1.10", "192.168.1.1", "", "192.168.1.10"},
		{"another host, IPv6", "fd00::10", "fd00::1", "", "fd00::10"},
		{"another container", "10.88.0.2", "10.88.0.3", "10.88.0.2/16", "10.88.0.2"},
		{"the container's host, through a published port", "10.88.0.2", "10.88.0.1", "10.88.0.2/16", "127.0.0.1"},
		{
			"the container's host, through a published port and a VM", "172.17.0.2", "192.168.65.1", "172.17.0.2/16",
			"127.0.0.1",
		},
		{"kubectl port-forward", "127.0.0.1", "127.0.0.1", "10.1.2.3/24", "127.0.0.1"},
	} {
		var network netip.Prefix
		if c.network != "" {
			network = netip.MustParsePrefix(c.network)
		}
		require.Equal(t, c.want, advertisedHost(netip.MustParseAddr(c.to), netip.MustParseAddr(c.from), network),
			c.desc)
	}
}

// With --network host, a container sees the host's interfaces, and clients from any network connect
// directly. The sysfs contents were captured on Linux.
func TestIsContainerInterfaceDetectsHostNetworking(t *testing.T) {
	for _, c := range []struct {
		desc, name string
		files      string // Space-separated path=content pairs.
		container  bool
	}{
		{"Docker container", "eth0", "eth0/ifindex=2 eth0/iflink=7 eth0/uevent=INTERFACE=eth0", true},
		{"rootless Podman (slirp4netns, pasta)", "tap0", "tap0/ifindex=2 tap0/iflink=2 tap0/tun_flags=0x1802", true},
		{"no sysfs", "eth0", "", true},
		{"host interface", "eth0", "eth0/ifindex=2 eth0/iflink=2 eth0/uevent=INTERFACE=eth0", false},
		{"host VLAN interface", "eth0.5", "eth0.5/ifindex=4 eth0.5/iflink=2 eth0.5/uevent=DEVTYPE=vlan", false},
		{"host VPN interface", "tun0", "tun0/ifindex=5 tun0/iflink=5 tun0/tun_flags=0x1801", false},
		{
			"a host that is a container itself",
			"eth0",
			"eth0/ifindex=2 eth0/iflink=7 docker0/bridge/bridge_id=8000",
			false,
		},
	} {
		links := fstest.MapFS{}
		for _, f := range strings.Fields(c.files) {
			name, content, _ := strings.Cut(f, "=")
			links[name] = &fstest.MapFile{Data: []byte(content + "\n")}
		}
		require.Equal(t, c.container, isContainerInterface(links, c.name), c.desc)
	}
}

type addressedConn struct {
	net.Conn
	local, remote string
}

func (c addressedConn) LocalAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.local))
}

func (c addressedConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.remote))
}

func TestPublishedAddressReplacesOnlyLoopbackAddress(t *testing.T) {
	advertise := newAutoAdvertiser(config.Listener{AutoAdvertise: true}, 1, PublishedAddress{"published", 29092})
	for nc, want := range map[addressedConn]string{
		{local: "127.0.0.1:9092", remote: "127.0.0.1:1"}:       "published 29092",
		{local: "[::1]:9092", remote: "[::1]:1"}:               "published 29092",
		{local: "198.51.100.2:9092", remote: "198.51.100.2:1"}: "published 29092",
		{local: "198.51.100.2:9092", remote: "198.51.100.3:1"}: "198.51.100.2 9092",
	} {
		a := advertise(nc)
		require.Equal(t, want, fmt.Sprint(a.Host, " ", a.Port), nc)
	}
}
