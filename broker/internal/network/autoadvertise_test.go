package network

import (
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestClientsAreToldTheAddressThatTheyCanReach(t *testing.T) {
	for _, c := range []struct{ who, to, from, network, want string }{
		{"a program on the same host", "127.0.0.1", "127.0.0.1", "", "localhost"},
		{"a program on the same host, by another of its addresses", "192.168.1.10", "192.168.1.10", "", "localhost"},
		{"another host", "192.168.1.10", "192.168.1.1", "", "192.168.1.10"},
		{"another host, IPv6", "fd00::10", "fd00::1", "", "fd00::10"},
		{"another container", "10.88.0.2", "10.88.0.3", "10.88.0.2/16", "10.88.0.2"},
		{"the container's host, through a published port", "10.88.0.2", "10.88.0.1", "10.88.0.2/16", "localhost"},
		{"the same, where a virtual machine is between them", "172.17.0.2", "192.168.65.1", "172.17.0.2/16", "localhost"},
		{"kubectl port-forward", "127.0.0.1", "127.0.0.1", "10.1.2.3/24", "localhost"},
	} {
		var network netip.Prefix
		if c.network != "" {
			network = netip.MustParsePrefix(c.network)
		}
		require.Equal(t, c.want, hostFor(netip.MustParseAddr(c.to), netip.MustParseAddr(c.from), network), c.who)
	}
}

// With --network host a container has its host's interfaces, and clients of all networks come to the address that they called. The files
// are as Linux had them.
func TestTheHostsNetworkIsNotAContainers(t *testing.T) {
	for _, c := range []struct {
		where, name string
		files       string // name=content
		container   bool
	}{
		{"a container of Docker's", "eth0", "eth0/ifindex=2 eth0/iflink=7 eth0/uevent=INTERFACE=eth0", true},
		{"Podman's without root: slirp4netns, pasta", "tap0", "tap0/ifindex=2 tap0/iflink=2 tap0/tun_flags=0x1802", true},
		{"no such files", "eth0", "", true},
		{"the host", "eth0", "eth0/ifindex=2 eth0/iflink=2 eth0/uevent=INTERFACE=eth0", false},
		{"the host, by a VLAN", "eth0.5", "eth0.5/ifindex=4 eth0.5/iflink=2 eth0.5/uevent=DEVTYPE=vlan", false},
		{"the host, by a VPN", "tun0", "tun0/ifindex=5 tun0/iflink=5 tun0/tun_flags=0x1801", false},
		{"a host that is a container itself", "eth0", "eth0/ifindex=2 eth0/iflink=7 docker0/bridge/bridge_id=8000", false},
	} {
		links := fstest.MapFS{}
		for _, f := range strings.Fields(c.files) {
			name, content, _ := strings.Cut(f, "=")
			links[name] = &fstest.MapFile{Data: []byte(content + "\n")}
		}
		require.Equal(t, c.container, isContainers(links, c.name), c.where)
	}
}
