// Package testport reserves loopback TCP ports for tests that must know an address before a server
// binds it, or that restart a server on the same address.
//
// The ports are below the ephemeral range, so outgoing connections do not take them. A UDP socket on
// the same port marks the reservation for other tests and test processes; it does not conflict with
// a TCP listener.
//
// Closing a listener does not always free its port. A child process that another goroutine has
// forked holds a copy of every descriptor until it calls exec, and the socket listens until the last
// copy is closed. The functions of this package allow for such copies.
package testport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"minikafka/internal/lib/loopback"
	"minikafka/internal/lib/neterr"
)

// No suite may use a fixed port of 127.0.0.1 in these ranges.
const (
	firstPort, portCount = 14_000, 6_000
	// Blocks also use up to 1000 ports above their range.
	firstBlock, blockCount, blockSize = 22_000, 90, 10
)

const (
	// probeTimeout applies to hosts that drop packets to closed ports instead of refusing them.
	probeTimeout = time.Second
	// listenTimeout is the maximum wait for a child process to call exec on an overloaded host.
	listenTimeout = 30 * time.Second
	listenBackoff = 5 * time.Millisecond
)

// Reserve returns a free address, as 127.0.0.1:port, and a function that ends the reservation. The
// caller must keep release reachable, because the garbage collector would close the UDP socket.
func Reserve() (address string, release func(), err error) {
	start := rand.IntN(portCount) //nolint:gosec // port selection needs no secure randomness
	for i := range portCount {
		port := firstPort + (start+i)%portCount
		if release, err = reservePorts(port); err == nil {
			return loopbackAddress(port), release, nil
		}
	}
	return "", nil, fmt.Errorf("no free port among the %d starting at %d: %w", portCount, firstPort, err)
}

// Addr returns a free address, as 127.0.0.1:port, that is reserved until the test ends.
func Addr(t testing.TB) string {
	t.Helper()
	address, release, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return address
}

// Block reserves ten consecutive ports, and another ten that are higher by distance, until the test
// ends. It returns the first port, a multiple of ten. distance must be from 10 to 1000.
func Block(t testing.TB, distance int) int {
	t.Helper()
	start := rand.IntN(blockCount) //nolint:gosec // port selection needs no secure randomness
	for i := range blockCount {
		first := firstBlock + (start+i)%blockCount*blockSize
		var ports []int
		for offset := range blockSize {
			ports = append(ports, first+offset, first+offset+distance)
		}
		if release, err := reservePorts(ports...); err == nil {
			t.Cleanup(release)
			return first
		}
	}
	t.Fatalf("no free block of ports among the %d starting at %d", blockCount, firstBlock)
	return 0
}

// Listen is net.Listen for a reserved address on which this process may have listened before. It
// waits up to 30 seconds while the address is in use, since a child may hold the previous listener.
func Listen(network, address string) (net.Listener, error) {
	return listenUntil(net.Listen, network, address, time.Now().Add(listenTimeout))
}

func listenUntil(listen loopback.ListenFunc, network, address string, deadline time.Time) (net.Listener, error) {
	for {
		l, err := listen(network, address)
		if !neterr.IsAddrInUse(err) || time.Now().After(deadline) {
			return l, err
		}
		time.Sleep(listenBackoff)
	}
}

// reservePorts reserves all of the ports or none.
func reservePorts(ports ...int) (release func(), err error) {
	var reservations []net.PacketConn
	release = func() {
		for _, reservation := range reservations {
			_ = reservation.Close()
		}
	}
	for _, port := range ports {
		reservation, err := net.ListenPacket("udp", loopbackAddress(port))
		if err == nil {
			reservations = append(reservations, reservation)
			err = probe(net.Listen, loopbackAddress(port))
		}
		if err != nil {
			release()
			return nil, err
		}
	}
	return release, nil
}

// probe returns an error unless a server can bind address now.
func probe(listen loopback.ListenFunc, address string) error {
	l, err := listen("tcp", address)
	if err != nil {
		return err
	}
	_ = l.Close()
	// A connection succeeds if a child inherited l. No child can inherit it after Close.
	if conn, err := net.DialTimeout("tcp", address, probeTimeout); err == nil {
		_ = conn.Close()
		return fmt.Errorf("%s accepts connections after its listener was closed", address)
	}
	return nil
}

func loopbackAddress(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// RefusedText returns the end of the error message of a dial to a port on which nothing listens.
func RefusedText() string {
	if runtime.GOOS == "windows" {
		const wsaeconnrefused syscall.Errno = 10061
		return "connectex: " + wsaeconnrefused.Error()
	}
	return "connect: connection refused"
}
