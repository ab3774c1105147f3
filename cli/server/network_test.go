package server

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/cli/kafkatools"
	"minikafka/config"
	"minikafka/security"
)

// hosts are the names of containers in a network. "localhost" is the host, with the published ports.
type hosts struct {
	sync.Mutex
	bound map[string]string // by name:port, where it is in truth
}

// start starts a container's broker, with its variables and flags.
func (h *hosts) start(ctx context.Context, name string, environment map[string]string, data string, published []string, flags ...string) (*broker.Broker, error) {
	var s serverFlags
	container := new(cobra.Command)
	s.register(container)
	if err := container.ParseFlags(flags); err != nil {
		return nil, err
	}
	s.dataDir, s.environ = data, nil
	for variable, value := range environment {
		s.environ = append(s.environ, variable+"="+value)
	}
	s.inContainer()
	values, err := s.load(slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	users, err := s.firstUsers()
	if err != nil {
		return nil, err
	}
	initial, alone, err := s.formatArguments()
	if err != nil {
		return nil, err
	}
	b, err := broker.New(broker.Options{
		Config: values, ClusterID: s.clusterID(values), InitialControllers: initial, Standalone: alone, Users: users, Dial: h.dial, Listen: h.listen(name, published),
	})
	if err != nil {
		return nil, err
	}
	return b, b.Start(ctx)
}

func (h *hosts) listen(name string, published []string) func(string, string) (net.Listener, error) {
	return func(_, address string) (net.Listener, error) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		h.Lock()
		defer h.Unlock()
		h.bound[name+address] = l.Addr().String()
		for _, p := range published {
			if outside, found := strings.CutSuffix(p, address); found {
				h.bound["localhost:"+outside] = l.Addr().String()
			}
		}
		return struct{ net.Listener }{l}, nil // a listener of TCP is closed until the broker is ready, and loses a port that nobody has chosen
	}
}

func (h *hosts) dial(ctx context.Context, network, address string) (net.Conn, error) {
	h.Lock()
	bound, ok := h.bound[address]
	h.Unlock()
	if !ok {
		return nil, errors.New(address + " is not yet there")
	}
	return new(net.Dialer).DialContext(ctx, network, bound)
}

// dialAs connects as a client with these properties does.
func (h *hosts) dialAs(properties kafkatools.Properties) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := h.dial(ctx, network, address)
		if err != nil || !strings.HasSuffix(properties["security.protocol"], "SSL") {
			return nc, err
		}
		host, _, _ := net.SplitHostPort(address)
		c, err := security.ClientTLS(config.New(properties), host, os.ReadFile)
		if err != nil {
			return nil, err
		}
		return tls.Client(nc, c), nil
	}
}
