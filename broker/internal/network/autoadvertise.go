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

// If no advertised address is configured, each client is given the address it connected to, which
// it can evidently reach. That is the connection's local address, unless the client came through a
// container's published port. Such a client usually runs on the container's host, where the
// loopback address works if the port is published under the same number.

// PublishedAddress is the address at which clients reach a listener through a container's published port.
type PublishedAddress struct {
	Host string
	Port uint16
}

// newAutoAdvertiser returns a function that picks the address to advertise on a connection. It
// returns nil if the listener advertises its registered endpoint. Unless published is zero, it replaces
// the loopback address.
func newAutoAdvertiser(
	l config.Listener, nodeID int32, published PublishedAddress,
) func(net.Conn) *handlers.AutoAdvertisedAddress {
	if !l.AutoAdvertise {
		return nil
	}
	type cachedSubnet struct {
		own     netip.Addr
		network netip.Prefix
	}
	isPublished := published != PublishedAddress{}
	container := sync.OnceValue(inContainer)
	last := new(atomic.Pointer[cachedSubnet])
	network := func(localAddr netip.Addr) netip.Prefix {
		if !isPublished && !container() {
			return netip.Prefix{}
		}
		cached := last.Load()
		// One cache entry suffices: the local address rarely varies.
		if cached == nil || cached.own != localAddr {
			cached = &cachedSubnet{localAddr, containerSubnet(localAddr, isPublished)}
			last.Store(cached)
		}
		return cached.network
	}
	return func(nc net.Conn) *handlers.AutoAdvertisedAddress {
		a := advertisedAddress(nodeID, nc, network)
		// Rootless engines relay a published port from inside the container, so local clients get this address too.
		if isPublished && a != nil && (a.Host == "127.0.0.1" || a.Host == "localhost") {
			a.Host = published.Host
			a.Port = published.Port
		}
		return a
	}
}

func advertisedAddress(
	nodeID int32, nc net.Conn, subnetFor func(netip.Addr) netip.Prefix,
) *handlers.AutoAdvertisedAddress {
	local, ok := nc.LocalAddr().(*net.TCPAddr)
	remote, isTCP := nc.RemoteAddr().(*net.TCPAddr)
	if !ok || !isTCP {
		return nil
	}
	to := local.AddrPort().Addr().Unmap()
	from := remote.AddrPort().Addr().Unmap()
	return &handlers.AutoAdvertisedAddress{
		NodeID: nodeID,
		Host:   advertisedHost(to, from, subnetFor(to)),
		Port:   uint16(local.Port),
	}
}

// advertisedHost returns the host name to advertise to a client at address from that connected to
// local address to. network is the container's subnet, or zero if there is none. A client at the
// subnet's first address (the gateway) or outside the subnet came through a published port.
func advertisedHost(to, from netip.Addr, network netip.Prefix) string {
	published := network.IsValid() && (!network.Contains(from) || from == network.Masked().Addr().Next())
	switch {
	case !from.IsLoopback() && from != to && !published:
		return to.String()
	case to.Is4():
		// "localhost" may resolve to ::1, where a port published with -p 127.0.0.1:9092:9092 is closed.
		return "127.0.0.1"
	}
	return "localhost"
}

// inContainer reports whether this process runs under Docker or Podman. It returns false on
// Kubernetes, which creates neither marker file and where pods are reachable by IP address.
func inContainer() bool {
	for _, mark := range []string{"/.dockerenv", "/run/.containerenv"} {
		if _, err := os.Stat(mark); err == nil {
			return true
		}
	}
	return false
}

// containerSubnet returns the subnet of a container's local address. It returns the zero prefix
// with host networking (--network host), where no ports are published. isPublished rules that out.
func containerSubnet(localAddr netip.Addr, isPublished bool) netip.Prefix {
	interfaces, _ := net.Interfaces() // On error, behave as outside a container.
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			p, err := netip.ParsePrefix(a.String())
			isLocal := err == nil && p.Addr().Unmap() == localAddr
			if isLocal && (isPublished || isContainerInterface(os.DirFS("/sys/class/net"), i.Name)) {
				return p
			}
		}
	}
	return netip.Prefix{}
}

// isContainerInterface reports whether the named network interface links a container to its host.
// links is the /sys/class/net directory.
func isContainerInterface(links fs.FS, name string) bool {
	if bridges, _ := fs.Glob(links, "*/bridge"); len(bridges) > 0 {
		return false // Bridges exist on the host, not inside containers.
	}
	read := func(file string) string {
		text, _ := fs.ReadFile(links, path.Join(name, file))
		return strings.TrimSpace(string(text))
	}
	ifindex := read("ifindex")
	iflink := read("iflink")
	if ifindex == "" {
		return true // Without sysfs data, assume a container.
	}
	// The iflink of a veth interface is its peer's index. VLAN interfaces also have a different
	// iflink, but they have a DEVTYPE.
	isVeth := ifindex != iflink && !strings.Contains(read("uevent"), "DEVTYPE=")
	// Rootless Podman uses a TAP device.
	const tap = 2
	flags, _ := strconv.ParseUint(read("tun_flags"), 0, 32)
	return isVeth || flags&tap != 0
}
