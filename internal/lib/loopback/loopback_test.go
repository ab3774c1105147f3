package loopback

import (
	"net"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// fakeHost is a machine's port table. The tests must not depend on this machine having IPv6.
type fakeHost struct {
	missing  string           // Address that the machine lacks.
	errs     map[string]error // Bind errors by host:port.
	open     []string
	lastPort int
}

type fakeListener struct {
	net.Listener
	host *fakeHost
	addr *net.TCPAddr
}

func (l fakeListener) Addr() net.Addr { return l.addr }

func (l fakeListener) Close() error {
	l.host.open = slices.DeleteFunc(l.host.open, func(a string) bool { return a == l.addr.String() })
	return nil
}

func (h *fakeHost) listen(_, address string) (net.Listener, error) {
	host, service, _ := net.SplitHostPort(address)
	if host == h.missing {
		return nil, syscall.EADDRNOTAVAIL
	}
	if err := h.errs[address]; err != nil {
		return nil, err
	}
	port, _ := strconv.Atoi(service)
	if port == 0 {
		h.lastPort++
		port = h.lastPort
	}
	addr := &net.TCPAddr{IP: net.ParseIP(host), Port: port}
	h.open = append(h.open, addr.String())
	return fakeListener{host: h, addr: addr}, nil
}

func TestListenBindsOnlyTheNamedAddresses(t *testing.T) {
	inUse := func(address string) map[string]error { return map[string]error{address: syscall.EADDRINUSE} }
	for name, c := range map[string]struct {
		host    fakeHost
		address string
		want    []string
		wantErr string
	}{
		"localhost":     {address: "localhost:9092", want: []string{"127.0.0.1:9092", "[::1]:9092"}},
		"explicit IPv4": {address: "127.0.0.1:9092", want: []string{"127.0.0.1:9092"}},
		"explicit IPv6": {address: "[::1]:9092", want: []string{"[::1]:9092"}},
		"no IPv6":       {host: fakeHost{missing: ipv6}, address: "localhost:9092", want: []string{"127.0.0.1:9092"}},
		"no IPv4":       {host: fakeHost{missing: ipv4}, address: "localhost:9092", want: []string{"[::1]:9092"}},
		"IPv6 port in use": {
			host: fakeHost{errs: inUse("[::1]:9092")}, address: "localhost:9092",
			wantErr: "127.0.0.1:9092 is free, but clients of localhost would reach two different servers",
		},
		"IPv4 port in use": {
			host: fakeHost{errs: inUse("127.0.0.1:9092")}, address: "localhost:9092", wantErr: "[::1]:9092 is free",
		},
		"IPv6 port denied": {
			host:    fakeHost{errs: map[string]error{"[::1]:9092": syscall.EACCES}},
			address: "localhost:9092", wantErr: syscall.EACCES.Error(),
		},
		"ephemeral port in use on IPv6": {
			host: fakeHost{errs: inUse("[::1]:1")}, address: "localhost:0", want: []string{"127.0.0.1:2", "[::1]:2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			listeners, err := Listen(c.host.listen, c.address)
			if c.wantErr != "" {
				require.ErrorContains(t, err, c.wantErr)
				require.Empty(t, c.host.open)
				return
			}
			require.NoError(t, err)
			require.Len(t, listeners, len(c.want))
			require.Equal(t, c.want, c.host.open)
		})
	}
}
