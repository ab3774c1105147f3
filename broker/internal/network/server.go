package network

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/handlers"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loopback"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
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
	// Audit receives logins and revocations. It may be nil.
	Audit *security.AuditLogger
	// Activity records the connections and rejections of the broker listeners. It may be nil.
	Activity *activity.Store
	// Memory is the node's memory pool, or nil if it has no memory limit.
	Memory *membudget.Pool
	// DelayListening makes broker listeners with a fixed port refuse connections from Bind until
	// ResumeListening.
	DelayListening bool
	// Published holds the addresses of a container's published ports by listener name. It may be nil.
	Published map[string]PublishedAddress
	// IsOpenByChoice lowers the warning about an unauthenticated broker listener to information.
	IsOpenByChoice bool
	// TrustedPrincipal implements broker.Options.TrustedPrincipal. It may be nil.
	TrustedPrincipal func(net.Conn) string
	Listen           func(network, address string) (net.Listener, error)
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

	opts       Options
	connQuotas *connectionQuotas // Shared by both groups; set by Bind.
	// outbound maps the name of an outbound-only TLS listener to its *listenerSecurity.
	outbound sync.Map
	https    atomic.Pointer[listenerSecurity] // Nil unless the HTTP server uses TLS.
	decoys   atomic.Pointer[cachedDecoys]
}

// New returns a Server that has not bound any listener yet.
func New(opts Options) *Server {
	s := &Server{opts: opts, Broker: newListenerGroup(opts), Controller: newListenerGroup(opts)}
	s.Broker.fallbacks = vfs.NewFallbackLog(opts.Logger)
	s.Controller.fallbacks = s.Broker.fallbacks
	s.Broker.rejections.activity = opts.Activity
	s.Broker.advertisedCheck.activity = opts.Activity
	s.Broker.trustedPrincipal = opts.TrustedPrincipal
	s.Broker.handshakes, s.Broker.established = newConnBudgets(opts.Memory)
	s.Broker.interBrokerListener, _ = config.InterBrokerListener(opts.StaticConfig) // Validated with the config.
	s.Controller.handshakes = s.Broker.handshakes
	s.Controller.established = s.Broker.established
	s.Broker.quotas = opts.Quotas // Controller listeners have no connection rate quota.
	s.Broker.maxConnectionRate = func() int { return int(config.Get(opts.Config(), config.MaxConnectionCreationRate)) }
	defaultLimit := s.Controller.frameLimit
	s.Broker.frameLimit = func(key int16) int {
		return max(defaultLimit(key), handlers.ExtensionFrameBytes(key, opts.Image))
	}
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
	s.connQuotas = s.configuredConnectionQuotas()
	err = s.bindGroup(configured, s.Broker)
	if err != nil || !config.IsController(s.opts.StaticConfig) {
		return err
	}
	configured, err = config.ControllerListeners(s.opts.StaticConfig)
	if err != nil {
		return err
	}
	return s.bindGroup(configured, s.Controller)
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
			err = sec.verifyOwnCertificate()
		}
		if err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
	}
	return nil
}

func bindAddress(l config.Listener) string {
	return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
}

// openListener loads a listener's security settings from the current configuration and binds it to
// address. After Bind, the caller must hold group.lifecycleMu.
func (s *Server) openListener(l config.Listener, address string, group *ListenerGroup) (*listener, error) {
	v := s.opts.Config()
	interBrokerListener, err := config.InterBrokerListener(v)
	if err != nil {
		return nil, err
	}
	brokerListeners, err := config.Listeners(v)
	if err != nil {
		return nil, err
	}
	sec, err := s.newListenerSecurity(l)
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", l.Name, err)
	}
	sockets, err := loopback.Listen(s.opts.Listen, address)
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", l.Name, err)
	}
	acceptor := newListener(l.Name, sockets, group, s.connQuotas)
	acceptor.configured, acceptor.openedWith, acceptor.limits = l, v, s.newListenerLimits(l.Name)
	acceptor.security = sec
	acceptor.autoAdvertise = newAutoAdvertiser(l, s.opts.NodeID, s.opts.Published[l.Name])
	acceptor.buffers = configuredSocketBuffers(s.opts.StaticConfig)
	isOnlyForBrokers := l.Name == interBrokerListener && len(brokerListeners) > 1
	acceptor.clusterInternal = group == s.Controller || isOnlyForBrokers
	if l.Port != 0 && group == s.Broker && s.opts.DelayListening && !group.resumed {
		// A refused connection makes clients try another broker instead of waiting, and lets the
		// controller move this broker's partition leaderships.
		for _, socket := range sockets {
			if resume := refuseConnections(socket, group.fallbacks); resume != nil {
				acceptor.resumeListening = append(acceptor.resumeListening, resume)
			}
		}
	}
	if allowsUnauthenticatedRemoteAccess(l, sec, sockets[0], config.ClientAuth(v, l)) {
		report := s.opts.Logger.Warn
		if s.opts.IsOpenByChoice && group == s.Broker {
			report = s.opts.Logger.Info
		}
		report("listener accepts unauthenticated clients from other hosts; bind it to 127.0.0.1 "+
			"(in a container: publish it there), or see docs/operations/security.md",
			"listener", l.Name, "address", acceptor.addr().String(), "protocol", l.Protocol.String())
	}
	return acceptor, nil
}

// bindGroup binds the configured listeners of one group and sets its advertised endpoints. On error
// the group holds the listeners bound so far.
func (s *Server) bindGroup(configured []config.Listener, group *ListenerGroup) error {
	var bound []*listener
	defer func() { group.listeners.Store(&bound) }()
	for _, l := range configured {
		acceptor, err := s.openListener(l, bindAddress(l), group)
		if err != nil {
			return err
		}
		bound = append(bound, acceptor)
		host := l.AdvertisedHost
		port := l.AdvertisedPort
		if !l.Advertised {
			if group != s.Controller {
				continue
			}
			host, port = config.UnadvertisedControllerAddress(s.opts.StaticConfig, l)
		}
		if tcp, ok := acceptor.addr().(*net.TCPAddr); ok && port == 0 {
			port = int32(tcp.Port)
		}
		group.endpoints = append(group.endpoints, metadata.Endpoint{
			Name: l.Name, Host: host, Port: uint16(port), SecurityProtocol: int16(l.Protocol),
		})
	}
	return nil
}

func (s *Server) allListeners() []*listener {
	return slices.Concat(s.Broker.snapshot(), s.Controller.snapshot())
}
