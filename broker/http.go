package broker

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"

	"minikafka/broker/internal/components"
	"minikafka/broker/internal/httpserver"
	"minikafka/broker/internal/metrics"
	"minikafka/broker/internal/nodehealth"
	"minikafka/broker/internal/testapi"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/telemetry"
	"minikafka/internal/spec/health"
)

// startHTTP starts the HTTP server, if one is configured. It starts before the logs are loaded and
// stops last, so that health probes work throughout startup and shutdown.
func (b *Broker) startHTTP() (err error) {
	mux := http.NewServeMux()
	b.health.Mount(mux)
	metricsHandler := components.NotFound(components.AddMetrics)
	if b.opts.Metrics != nil {
		metricsHandler = b.opts.Metrics(b.opts.Logger, b.metricSources)
	}
	mux.Handle("GET /metrics", metricsHandler)
	var servedKit *TestKit // Nil mounts the endpoints as disabled.
	if config.Get(b.opts.Config, config.HTTPTestAPIEnable) {
		servedKit = b.opts.TestKit
	}
	servedKit.Mount(mux)
	if b.opts.HTTP != nil {
		// Build the handler on first use: most brokers never need it, and it would slow startup.
		fallback := sync.OnceValue(func() http.Handler { return b.opts.HTTP(b) })
		mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fallback().ServeHTTP(w, r) })
	}
	opts := httpserver.Options{
		Config: b.opts.Config, Secured: b.IsSecured, DefaultAddress: b.opts.HTTPDefault,
		Listen: b.opts.Listen, Logger: b.opts.Logger, TLS: b.network.HTTPSConfig, InContainer: b.opts.InContainer,
	}
	if config.IsBroker(b.opts.Config) {
		opts.OnKafkaClient = b.network.Broker.ReportKafkaClientOnHTTP
	}
	for _, e := range b.Endpoints() {
		opts.AdvertisedHosts = append(opts.AdvertisedHosts, e.Host)
	}
	for _, published := range b.opts.Published {
		opts.AdvertisedHosts = append(opts.AdvertisedHosts, published.Host)
	}
	b.http, err = httpserver.Listen(opts, mux)
	b.stops.components.PushContext(func(context.Context) error { return b.http.Close() })
	if err == nil && b.opts.HTTP != nil && config.IsBroker(b.opts.Config) {
		consoleURL := b.httpURL("")
		b.health.AddCheck(func(n *health.Node) { n.ConsoleURL = consoleURL })
	}
	if err != nil || b.registry == nil || !config.IsBroker(b.opts.Config) {
		return err
	}
	opts.DefaultAddress = b.opts.SchemaRegistryDefault
	authenticator := b.network.NewHTTPAuthenticator("SCHEMA_REGISTRY", IsLocalRequest)
	b.registryHTTP, err = httpserver.ListenRegistry(opts, b.registry.Handler(authenticator.Authenticate))
	// Clients must move to another broker while this one can still complete their requests.
	b.stops.background.PushContext(func(context.Context) error { return b.registryHTTP.Close() })
	return err
}

// SchemaRegistryURL returns the base URL of the broker's schema registry, or "" if it has no registry listener.
// It is valid after Start.
func (b *Broker) SchemaRegistryURL() string { return b.registryHTTP.URL("localhost") }

// HTTPAddress returns the host:port of the first HTTP listener, or "" if there is none. It is valid
// after Start.
func (b *Broker) HTTPAddress() string { return b.http.Address() }

// HTTPURL returns the base URL of the first HTTP listener, or "" if there is none. It is valid after Start.
func (b *Broker) HTTPURL() string { return b.httpURL("127.0.0.1") }

// httpURL returns the URL of the first HTTP listener's bound address. wildcardHost replaces a wildcard address.
func (b *Broker) httpURL(wildcardHost string) string {
	host, port, err := net.SplitHostPort(b.HTTPAddress())
	if err != nil {
		return ""
	}
	if net.ParseIP(host).IsUnspecified() {
		host = wildcardHost
	}
	scheme, _, _ := strings.Cut(b.http.URL(""), "://")
	return scheme + "://" + net.JoinHostPort(host, port)
}

// IsDurable reports whether the node syncs each write: its log.flush.interval.messages is 1. A topic
// can override that. It is valid after Start.
func (b *Broker) IsDurable() bool {
	return config.Get(b.currentConfig.Load(), config.FlushMessages) == 1
}

// IsSecured reports whether the node has an authorizer or a TLS or SASL listener, either in its
// static configuration or after dynamic changes. See config.IsSecured.
func (b *Broker) IsSecured() bool {
	return config.IsSecured(b.opts.Config) || config.IsSecured(b.currentConfig.Load())
}

// IsLocalRequest reports whether r came from a program on the broker's host, and shows no sign of
// having been relayed by a proxy or triggered by a remote web page.
func IsLocalRequest(r *http.Request) bool { return httpserver.IsLocalRequest(r) }

// metricSources returns the components that are safe to read in the current startup phase.
func (b *Broker) metricSources() metrics.Sources {
	current := b.progress.Phase()
	s := metrics.Sources{
		NodeID:           b.nodeID,
		Version:          b.opts.Version,
		Running:          current == nodehealth.PhaseRunning,
		Lifecycle:        b.lifecycle.Load(),
		UnappliedConfigs: b.currentConfig.Unapplied(),
		Network:          b.network.Stats(),
		QuorumTraffic:    &b.quorumTraffic,
		Health:           b.health.Report,
		ConfigReload:     b.reloader.Status(),
	}
	s.DroppedLogLines, _ = b.opts.LogOutputStatus()
	if b.telemetry.Enabled() {
		s.ClientTelemetry = func() ([]telemetry.Series, int64) { return b.telemetry.Series(b.opts.Clock.Now()) }
	}
	s.Memory = b.memory.Usage()
	if b.memory == nil {
		s.Memory = []membudget.Usage{s.Network.Handshakes}
	}
	if current == nodehealth.PhaseLoadingPartitions || current == nodehealth.PhaseRunning {
		s.Image = b.cluster.Image()
		s.QuorumLeader = b.cluster.Leader
		s.Store = b.store
		s.Partitions = b.partitions
		s.Controller, _ = b.cluster.(*controller.Controller)
	}
	if s.Running {
		s.Tasks = b.tasks.Metrics()
		if b.mirrors != nil {
			s.Tasks = append(s.Tasks, metrics.MirrorCounters(b.mirrors.Status())...)
		}
		s.Groups = b.groups
		s.ListOffsets = b.offsetLister.ListOffsets
		s.ShareState = b.shareCoordinator
		s.ShareFetch = b.shareFetch
		if b.registry != nil {
			s.SchemaRegistry = b.registry.Stats()
		}
	}
	return s
}

// registerWithTestKit lets the operations of Options.TestKit reach this node.
func (b *Broker) registerWithTestKit() {
	testapi.Register(b.opts.TestKit, testapi.NodeOptions{
		ID:                  b.nodeID,
		Logger:              b.opts.Logger,
		Clock:               b.opts.Clock,
		Activity:            b.activity,
		CreateInitialTopics: b.CreateTopics,
		Lookup: func() (testapi.Components, error) {
			if current := b.progress.Phase(); current != nodehealth.PhaseRunning {
				return testapi.Components{}, errors.New("node is in phase " + current.String())
			}
			return testapi.Components{
				Cluster:    b.cluster,
				Partitions: b.partitions,
				Groups:     b.groups,
				Handlers:   b.handlers,
				Registry:   b.registry,
			}, nil
		},
	})
}

// reportAddressesToTestKit passes the bound addresses to Options.TestKit, for GET /info.
func (b *Broker) reportAddressesToTestKit() {
	addresses := testapi.NodeAddresses{
		ID:                b.nodeID,
		ConsoleURL:        b.httpURL(""),
		SchemaRegistryURL: b.registryHTTP.URL(""),
	}
	listeners, _ := config.Listeners(b.opts.Config) // They have been bound.
	for _, e := range b.Endpoints() {
		l := listeners[slices.IndexFunc(listeners, func(l config.Listener) bool { return l.Name == e.Listener })]
		if published, ok := b.opts.Published[l.Name]; ok {
			e.Host = published.Host
			e.Port = published.Port
		} else if l.AutoAdvertise {
			e.Host = ""
		}
		addresses.Listeners = append(addresses.Listeners,
			testapi.Listener{Node: b.nodeID, Name: l.Name, Protocol: l.Protocol.String(), Address: e.Address()})
	}
	testapi.SetAddresses(b.opts.TestKit, addresses)
}
