package network

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/security"
)

// Options configures a Server. All function and pointer fields are required.
type Options struct {
	NodeID int32
	// StaticConfig is the configuration that the node was started with.
	StaticConfig *config.Values
	// Config returns the current configuration, with dynamic broker configs applied.
	Config func() *config.Values
	// Image returns the metadata image that holds SCRAM credentials and delegation tokens.
	Image func() *metadata.Image
	// Quotas limits the connection creation rate on broker listeners.
	Quotas *security.Quotas
	// DelayListening makes broker listeners with a fixed port refuse connections from Bind until
	// ResumeListening.
	DelayListening bool
	Listen         func(network, address string) (net.Listener, error)
	// Dial opens the underlying connections of the dialers that NewDialer returns.
	Dial   DialFunc
	Clock  clock.Clock
	Logger *slog.Logger
}

// Server owns all Kafka protocol listeners of a node.
type Server struct {
	// Broker holds the listeners for clients and other brokers.
	Broker *ListenerGroup
	// Controller holds the controller listeners. It has none without the controller role.
	Controller *ListenerGroup

	opts Options
}

// New returns a Server that has not bound any listener yet.
func New(opts Options) *Server {
	s := &Server{opts: opts, Broker: newListenerGroup(opts), Controller: newListenerGroup(opts)}
	s.Broker.quotas = opts.Quotas // Controller listeners have no connection rate quota.
	s.Broker.maxConnectionRate = func() int { return int(config.Get(opts.Config(), config.MaxConnectionCreationRate)) }
	defaultLimit := s.Controller.frameLimit
	s.Controller.frameLimit = func(key int16) int {
		if kmsg.Key(key) == kmsg.Envelope {
			return controller.PeerFrameBytes
		}
		return defaultLimit(key)
	}
	return s
}

// Bind binds all configured listeners without accepting connections. The caller must shut down
// both listener groups even if Bind fails.
func (s *Server) Bind() error {
	configured, err := config.Listeners(s.opts.StaticConfig)
	if err != nil {
		return err
	}
	quotas := s.configuredConnectionQuotas()
	s.Broker.listeners, s.Broker.endpoints, err = s.bindGroup(configured, s.Broker, quotas)
	if err != nil || !config.IsController(s.opts.StaticConfig) {
		return err
	}
	if configured, err = config.ControllerListeners(s.opts.StaticConfig); err != nil {
		return err
	}
	s.Controller.listeners, s.Controller.endpoints, err = s.bindGroup(configured, s.Controller, quotas)
	return err
}

// CheckListenerSecurity loads the TLS and SASL configuration of every listener without binding it.
func (s *Server) CheckListenerSecurity() error {
	all, err := config.BoundListeners(s.opts.StaticConfig)
	if err != nil {
		return err
	}
	interBroker, err := config.InterBrokerListener(s.opts.StaticConfig)
	if err != nil {
		return err
	}
	for _, l := range all {
		sec, err := s.newListenerSecurity(l)
		if err == nil && l.Name == interBroker {
			err = s.verifyOwnCertificate(sec)
		}
		if err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
	}
	return nil
}

// bindGroup binds the configured listeners of one group and returns them with their advertised
// endpoints. On error it returns the listeners bound so far.
func (s *Server) bindGroup(configured []config.Listener, group *ListenerGroup, connQuotas *connectionQuotas) (bound []*listener, endpoints []metadata.Endpoint, err error) {
	interBrokerListener, err := config.InterBrokerListener(s.opts.StaticConfig)
	if err != nil {
		return nil, nil, err
	}
	for _, l := range configured {
		sec, err := s.newListenerSecurity(l)
		if err != nil {
			return bound, nil, fmt.Errorf("listener %s: %w", l.Name, err)
		}
		ln, err := s.opts.Listen("tcp", net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))))
		if err != nil {
			return bound, nil, fmt.Errorf("listener %s: %w", l.Name, err)
		}
		acceptor := newListener(l.Name, ln, group, connQuotas)
		acceptor.security, acceptor.autoAdvertise = sec, newAutoAdvertiser(l, s.opts.NodeID)
		acceptor.buffers = configuredSocketBuffers(s.opts.StaticConfig)
		acceptor.clusterInternal = group == s.Controller || l.Name == interBrokerListener && len(configured) > 1
		if l.Port != 0 && group == s.Broker && s.opts.DelayListening {
			// A refused connection makes clients try another broker instead of waiting, and lets
			// the controller move this broker's partition leaderships.
			acceptor.resumeListening = refuseConnections(ln)
		}
		bound = append(bound, acceptor)
		if allowsUnauthenticatedRemoteAccess(l, sec, ln, config.ClientAuth(s.opts.StaticConfig, l)) {
			s.opts.Logger.Warn("listener accepts unauthenticated clients from other hosts; bind it to 127.0.0.1 or see docs/operations/security.md",
				"listener", l.Name, "address", ln.Addr().String(), "protocol", l.Protocol.String())
		}
		host, port := l.AdvertisedHost, l.AdvertisedPort
		if !l.Advertised {
			if group != s.Controller {
				continue
			}
			host, port = config.UnadvertisedControllerHost(s.opts.StaticConfig, l), l.Port
		}
		if tcp, ok := ln.Addr().(*net.TCPAddr); ok && port == 0 {
			port = int32(tcp.Port)
		}
		endpoints = append(endpoints, metadata.Endpoint{
			Name: l.Name, Host: host, Port: uint16(port), SecurityProtocol: int16(l.Protocol),
		})
	}
	return bound, endpoints, nil
}

func (s *Server) allListeners() []*listener {
	return slices.Concat(s.Broker.listeners, s.Controller.listeners)
}
