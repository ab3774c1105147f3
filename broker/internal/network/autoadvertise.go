package network

import (
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"minikafka/config"
	"minikafka/handlers"
)

// Where nothing is advertised, a client is told the address by which it came: it can reach that one. It shows at the
// connection, unless the client came through a published port of a container. Then it is most often on the container's host,
// and "localhost" is right if the port has the same number on both sides.

// ownAddresses says what the client of a connection is told of this broker; nil: what is registered.
func ownAddresses(l config.Listener, nodeID int32) func(net.Conn) *handlers.OwnAddress {
	if !l.AnyAddress {
		return nil
	}
	type place struct {
		own     netip.Addr
		network netip.Prefix
	}
	container, last := sync.OnceValue(inContainer), new(atomic.Pointer[place])
	network := func(own netip.Addr) netip.Prefix {
		if !container() {
			return netip.Prefix{}
		}
		known := last.Load()
		if known == nil || known.own != own { // connections come to the same address, as a rule
			known = &place{own, networkOf(own)}
			last.Store(known)
		}
		return known.network
	}
	return func(nc net.Conn) *handlers.OwnAddress { return ownAddress(nodeID, nc, network) }
}

func ownAddress(nodeID int32, nc net.Conn, networkOf func(netip.Addr) netip.Prefix) *handlers.OwnAddress {
	local, ok := nc.LocalAddr().(*net.TCPAddr)
	remote, isTCP := nc.RemoteAddr().(*net.TCPAddr)
	if !ok || !isTCP {
		return nil
	}
	to, from := local.AddrPort().Addr().Unmap(), remote.AddrPort().Addr().Unmap()
	return &handlers.OwnAddress{NodeID: nodeID, Host: hostFor(to, from, networkOf(to)), Port: uint16(local.Port)}
}

// hostFor is the host by which a client at from, whose connection came in at to, finds this one. network is the container's, and
// zero where there is none of its own: the first address of it is the host's, and a client from elsewhere came through the host.
func hostFor(to, from netip.Addr, network netip.Prefix) string {
	published := network.IsValid() && (!network.Contains(from) || from == network.Masked().Addr().Next())
	if from.IsLoopback() || from == to || published {
		return "localhost"
	}
	return to.String()
}

// inContainer says whether Docker or Podman runs this process. In Kubernetes, which leaves no such file, every peer reaches a pod
// by its address.
func inContainer() bool {
	for _, mark := range []string{"/.dockerenv", "/run/.containerenv"} {
		if _, err := os.Stat(mark); err == nil {
			return true
		}
	}
	return false
}

// networkOf is the network of a container's address; zero: the container is in that of its host, where no port is published
// (--network host).
func networkOf(own netip.Addr) netip.Prefix {
	interfaces, _ := net.Interfaces() // nil: as outside of containers
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Unmap() == own && isContainers(os.DirFS("/sys/class/net"), i.Name) {
				return p
			}
		}
	}
	return netip.Prefix{}
}

// isContainers says whether an interface leads from a container to its host, and is not the host's own. links is Linux' directory of them.
func isContainers(links fs.FS, name string) bool {
	if bridges, _ := fs.Glob(links, "*/bridge"); len(bridges) > 0 {
		return false // containers are connected to them, and have none
	}
	read := func(file string) string {
		text, _ := fs.ReadFile(links, path.Join(name, file))
		return strings.TrimSpace(string(text))
	}
	own, other := read("ifindex"), read("iflink")
	if own == "" {
		return true // nothing is known
	}
	// Of a pair that connects two network namespaces each end names the other one. VLANs do so, too, and have a type.
	pair := own != other && !strings.Contains(read("uevent"), "DEVTYPE=")
	// Where Podman runs without root a program has the other end.
	const tap = 2
	flags, _ := strconv.ParseUint(read("tun_flags"), 0, 32)
	return pair || flags&tap != 0
}
