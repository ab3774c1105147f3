package server

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"minikafka/config"
	"minikafka/internal/lib/loopback"
	"minikafka/internal/lib/neterr"
)

const (
	// consolePort is a port that IANA has not assigned and that common frameworks do not use.
	consolePort           = 9580
	defaultConsoleAddress = "localhost:9580"
	defaultControlPort    = 8079
	defaultKafkaPort      = 9092
	// firstControllerPort is used by node 1, if it is free.
	firstControllerPort = 10092
	// httpPortStep separates the nodes' HTTP ports. Consecutive ports would take 8082 and 8083 from
	// REST Proxy and Kafka Connect.
	httpPortStep = 100
)

// localhostAddress returns the address that binds a port on both loopback addresses.
func localhostAddress(port int) string { return net.JoinHostPort(loopback.Host, strconv.Itoa(port)) }

// portReservations holds bound sockets until a node uses them, so that no other process takes a chosen port.
type portReservations struct {
	sockets   sync.Map // Maps the address argument of listen to its net.Listener.
	isFixture bool     // Allows only loopback addresses, also at run time, and avoids default ports.
	// chosen maps a default port to the one that stands for it across restarts. It is nil unless the broker is
	// detached.
	chosen map[int]int
	// changes holds a sentence for each port in chosen that was busy.
	changes []string
}

// bind is like net.Listen, and rejects the addresses that a fixture must not use.
func (r *portReservations) bind(network, address string) (net.Listener, error) {
	host, _, _ := net.SplitHostPort(address)
	if r.isFixture && !isLoopbackHost(host) {
		return nil, fmt.Errorf("invalid address %q: --fixture listens only on loopback; use 127.0.0.1", address)
	}
	return net.Listen(network, address)
}

// reserve binds host:port, or a free port if port is 0, and returns the port.
func (r *portReservations) reserve(host string, port int) (int, error) {
	if port == 0 {
		// A starting node stops listening for a while, which releases a port unless it was bound by number.
		for {
			probe, err := r.bind("tcp", net.JoinHostPort(host, "0"))
			if err != nil {
				return 0, err
			}
			_ = probe.Close()
			port, err = r.reserve(host, probe.Addr().(*net.TCPAddr).Port)
			if !neterr.IsAddrInUse(err) {
				return port, err
			}
		}
	}
	address := net.JoinHostPort(host, strconv.Itoa(port))
	sockets, err := loopback.Listen(r.bind, address)
	for _, socket := range sockets {
		if strings.EqualFold(host, loopback.Host) {
			address = socket.Addr().String()
		}
		r.sockets.Store(strings.ToLower(address), socket)
	}
	return port, err
}

// reserveList reserves the comma-separated [scheme://]host:port entries with offset added to their nonzero
// ports, and returns the resulting list. If isDefault is true, it replaces a busy port with a free one.
func (r *portReservations) reserveList(list string, offset int, isDefault bool) (string, error) {
	return mapPorts(list, offset, func(host string, port int) (int, error) {
		if isDefault && r.isFixture {
			port = 0
		} else if isDefault && r.chosen != nil {
			return r.reserveLasting(host, port)
		}
		port, err := r.reserve(host, port)
		if err != nil && isDefault {
			return r.reserve(host, 0)
		}
		return port, err
	})
}

// reserveLasting reserves the port that stood for defaultPort before, or else defaultPort, or else a random one.
func (r *portReservations) reserveLasting(host string, defaultPort int) (port int, err error) {
	// A random port is unlikely to be that of a stopped project, whose application would then reach this broker.
	// The range is below the ports that systems give to outgoing connections.
	const firstPort, portCount, attempts = 20000, 10000, 20
	previous := r.chosen[defaultPort]
	candidates := []int{cmp.Or(previous, defaultPort), defaultPort}
	for range attempts {
		candidates = append(candidates, firstPort+rand.IntN(portCount)) //nolint:gosec // A port is no secret.
	}
	for _, candidate := range candidates {
		if port, err = r.reserve(host, candidate); err != nil {
			continue
		}
		if previous != 0 && port != previous {
			r.changes = append(r.changes, fmt.Sprintf(
				"Port %d is now in use, so %d replaces it. Give your application the new address.", previous, port))
		}
		r.chosen[defaultPort] = port
		break
	}
	return port, err
}

// listen implements broker.Options.Listen. It returns a reserved socket only once; a restarted node binds again.
func (r *portReservations) listen(network, address string) (net.Listener, error) {
	if socket, ok := r.sockets.LoadAndDelete(strings.ToLower(address)); ok {
		return socket.(net.Listener), nil
	}
	return r.bind(network, address)
}

// close closes the sockets that no node has used.
func (r *portReservations) close() {
	for _, socket := range r.sockets.Range {
		_ = socket.(net.Listener).Close()
	}
}

// mapPorts adds offset to the nonzero ports in a comma-separated list of [scheme://]host:port entries, and then
// replaces each port with the result of choose.
func mapPorts(list string, offset int, choose func(host string, port int) (int, error)) (string, error) {
	entries := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
	for i, entry := range entries {
		host, text, _ := net.SplitHostPort(entry[strings.LastIndex(entry, "/")+1:])
		port, err := strconv.Atoi(text)
		if err != nil {
			return "", fmt.Errorf("invalid address %q: expected host:port, such as localhost:9000", entry)
		}
		if port != 0 {
			port += offset
		}
		port, err = choose(host, port)
		if err != nil {
			return "", err
		}
		entries[i] = strings.TrimSuffix(entry, text) + strconv.Itoa(port)
	}
	return strings.Join(entries, ","), nil
}

// devAddresses holds the reserved addresses of a development cluster.
type devAddresses struct {
	overrides [][]string // The listener configs of each node, as name=value.
	voters    []string   // The entries of controller.quorum.voters; empty for a node without a subdirectory.
	control   string     // The host:port of the control API; empty if it is disabled.
}

func (s *devFlags) hasRegistry(base *config.Values) bool {
	return s.registry || s.flags.Changed("schema-registry-port") || base.IsSet(config.SchemaRegistryListeners.Name())
}

// hasDefaultListeners reports whether the user has left the choice of the Kafka address to the broker.
func (s *devFlags) hasDefaultListeners(base *config.Values) bool {
	listeners, _ := base.Raw("listeners")
	isOverride := func(override string) bool { return strings.HasPrefix(override, "listeners=") }
	isChosen := s.listen != "" || slices.ContainsFunc(s.overrides, isOverride) ||
		lookupEnv(s.environ, "KAFKA_LISTENERS") != "" || base.IsSet("advertised.listeners")
	return listeners == defaultDevListeners && !isChosen
}

// reserveAddresses reserves the ports of all nodes. It fails if an explicit port is busy or, in the
// foreground, the Kafka port.
func (s *devFlags) reserveAddresses(ports *portReservations, base *config.Values) (_ *devAddresses, err error) {
	listeners := make([]string, s.nodes)
	for i := range listeners {
		first, _ := base.Raw("listeners")
		listeners[i], err = ports.reserveList(first, i, s.isDetached && s.hasDefaultListeners(base))
		if err != nil {
			return nil, s.withErrorHint(nil, err)
		}
	}
	a := &devAddresses{overrides: make([][]string, s.nodes)}
	if err := s.reserveHTTPAddresses(ports, base, a); err != nil {
		return nil, err
	}
	for i, list := range listeners {
		if advertised, isSet := base.Raw("advertised.listeners"); isSet {
			advertised, _ = mapPorts(advertised, i, func(_ string, port int) (int, error) { return port, nil })
			a.overrides[i] = append(a.overrides[i], "advertised.listeners="+advertised)
		} else if s.hasNodeDirs {
			// This address needs no name resolution, and also works through a container's published port.
			advertised = regexp.MustCompile(`://(localhost)?:`).ReplaceAllString(list, "://127.0.0.1:")
			a.overrides[i] = append(a.overrides[i], "advertised.listeners="+advertised)
		}
		if s.hasNodeDirs && i < devVoterCount(s.nodes) {
			controller, err := ports.reserveList("127.0.0.1:"+strconv.Itoa(firstControllerPort), i, true)
			if err != nil {
				return nil, err
			}
			list += ",CONTROLLER://" + controller
			a.voters = append(a.voters, strconv.Itoa(i+1)+"@"+controller)
		}
		a.overrides[i] = append(a.overrides[i], "listeners="+list)
	}
	return a, nil
}

// reserveHTTPAddresses reserves the ports of the consoles, the schema registry and the control API.
func (s *devFlags) reserveHTTPAddresses(ports *portReservations, base *config.Values, a *devAddresses) error {
	explain := func(flag string, err error) error {
		if !neterr.IsAddrInUse(err) {
			return fmt.Errorf("--%s: %w", flag, err)
		}
		return fmt.Errorf("--%s: %w; choose another port, or 0 for any free port", flag, err)
	}
	reserve := func(flag string, key config.Key[[]string], first string, isDefault bool) error {
		if configured, isSet := base.Raw(key.Name()); isSet {
			first, isDefault = configured, false
		}
		for i := range a.overrides {
			list, err := ports.reserveList(first, i*httpPortStep, isDefault)
			if err != nil {
				return explain(flag, err)
			}
			a.overrides[i] = append(a.overrides[i], key.Name()+"="+list)
		}
		return nil
	}
	err := reserve("http", config.HTTPListeners, defaultConsoleAddress, true)
	if err == nil && s.hasRegistry(base) {
		listeners, _ := config.Listeners(base) // Validated with the config.
		first := net.JoinHostPort(listeners[0].Host, strconv.Itoa(s.registryPort))
		err = reserve("schema-registry-port", config.SchemaRegistryListeners, first,
			!s.flags.Changed("schema-registry-port"))
	}
	isExplicit := s.flags.Changed("control-port")
	isDisabled := s.http == "none" && !isExplicit
	if err != nil || isDisabled {
		return err
	}
	a.control, err = ports.reserveList(localhostAddress(s.controlPort), 0, !isExplicit)
	if err != nil {
		return explain("control-port", err)
	}
	return nil
}
