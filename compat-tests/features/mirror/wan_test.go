package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	roundTrip = 80 * time.Millisecond
	// linkMTU is large because every packet is copied through this process.
	linkMTU = 65000
	// maxPacketsInFlight exceeds the largest TCP window divided by linkMTU.
	maxPacketsInFlight = 8192
)

func runCommand(t *testing.T, wrapper []string, script string) {
	t.Helper()
	args := append(slices.Clone(wrapper), "sh", "-ec", script)
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	require.NoError(t, err, "%s\n%s", script, out)
}

// wan connects two network namespaces through a link that delays IP packets, so TCP's windows,
// retransmissions and timeouts behave as they do over distance. It uses TUN devices because not
// every kernel has netem. The test process reaches both namespaces without delay.
type wan struct {
	east, west network
	down       atomic.Bool  // The link drops all packets.
	bytes      atomic.Int64 // The size of the packets in both directions.
}

func newWAN(t *testing.T) *wan {
	w := new(wan)
	var eastDevice, westDevice *os.File
	w.east, eastDevice = newSiteNamespace(t, "east", "10.1.0.")
	w.west, westDevice = newSiteNamespace(t, "west", "10.2.0.")
	go w.forward(westDevice, eastDevice)
	go w.forward(eastDevice, westDevice)
	return w
}

// newSiteNamespace creates a network namespace with three host addresses, and returns the TUN
// device of its default route.
func newSiteNamespace(t *testing.T, name, prefix string) (network, *os.File) {
	holder := exec.Command("unshare", "--net", "sleep", "infinity")
	require.NoError(t, brokerproc.StartChild(holder))
	t.Cleanup(func() { _, _ = holder.Process.Kill(), holder.Wait() })
	namespace := fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid)
	eventually(t, func(context.Context) error {
		child, err := os.Readlink(namespace)
		if parent, _ := os.Readlink("/proc/self/ns/net"); child == parent {
			return errors.New("unshare has not entered its namespace")
		}
		return err
	})
	n := network{prefix: prefix, wrapper: []string{"nsenter", "--net=" + namespace}}

	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	require.NoError(t, err)
	req, err := unix.NewIfreq("wan")
	require.NoError(t, err)
	req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	require.NoError(t, unix.IoctlIfreq(fd, unix.TUNSETIFF, req))
	device := os.NewFile(uintptr(fd), "wan")
	t.Cleanup(func() { _ = device.Close() })

	expand := strings.NewReplacer("NAME", name, "PID", fmt.Sprint(holder.Process.Pid), "NET.", prefix, "MTU",
		fmt.Sprint(linkMTU)).Replace
	runCommand(t, nil, expand(`
		ip link set wan netns PID
		ip link add name NAME type veth peer name lan netns PID
		ip address add NET.1/24 dev NAME
		ip link set NAME up`))
	// Reno replaces the host's default, which may be BBR, so that results are comparable. The buffer
	// limits are those that docs/operations/deploy.md recommends.
	runCommand(t, n.wrapper, expand(`
		for host in 11 12 13; do ip address add NET.$host/24 dev lan; done
		ip link set lo up
		ip link set lan up
		ip link set wan mtu MTU txqueuelen 8192 up
		ip route add default dev wan src NET.11
		echo reno >/proc/sys/net/ipv4/tcp_congestion_control
		echo 4096 131072 67108864 >/proc/sys/net/ipv4/tcp_rmem
		echo 4096 16384 67108864 >/proc/sys/net/ipv4/tcp_wmem`))
	return n, device
}

// forward writes each packet of src to dst after half a round trip, until src is closed.
func (w *wan) forward(dst, src *os.File) {
	type packet struct {
		data [linkMTU]byte
		size int
		due  time.Time
	}
	pool := sync.Pool{New: func() any { return new(packet) }}
	inFlight := make(chan *packet, maxPacketsInFlight)
	defer close(inFlight)
	go func() {
		for p := range inFlight {
			time.Sleep(time.Until(p.due))
			if !w.down.Load() {
				_, _ = dst.Write(p.data[:p.size]) // TCP retransmits a lost packet.
			}
			pool.Put(p)
		}
	}()
	for {
		p := pool.Get().(*packet)
		size, err := src.Read(p.data[:])
		if err != nil {
			return
		}
		w.bytes.Add(int64(size))
		p.size, p.due = size, time.Now().Add(roundTrip/2)
		inFlight <- p
	}
}

// requireDelay checks that a connection from west to the first node of east crosses the link.
func (w *wan) requireDelay(t *testing.T) {
	start := time.Now()
	runCommand(t, w.west.wrapper, fmt.Sprintf("bash -c ': <>/dev/tcp/%s/9092'", w.east.host(1)))
	require.GreaterOrEqual(t, time.Since(start), roundTrip)
}
