package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// SecurityProtocol is a listener's security protocol. Its values match the IDs on the wire and in
// the metadata log.
type SecurityProtocol int16

// Security protocols.
const (
	Plaintext SecurityProtocol = iota
	SSL
	SASLPlaintext
	SASLSSL
)

var protocolNames = [...]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// String returns Kafka's name for the security protocol.
func (p SecurityProtocol) String() string { return protocolNames[p] }

// Listener is an entry of the listeners config, combined with its advertised address.
type Listener struct {
	Name     string // Name is the listener name in uppercase.
	Host     string // Host is the address to bind; empty means all interfaces, and localhost both loopback addresses.
	Port     int32  // Port is the port to bind; 0 means an ephemeral port.
	Protocol SecurityProtocol
	// Advertised is false if advertised.listeners omits the listener. It still accepts connections.
	Advertised     bool
	AdvertisedHost string
	AdvertisedPort int32 // AdvertisedPort is 0 if the bound port is advertised.
	// AutoAdvertise is true if advertised.listeners is unset and the listener binds all interfaces.
	// The broker can then advertise the address that each client connected to. TLS listeners are
	// excluded, because the host must match the certificate.
	AutoAdvertise bool
}

// endpoint is a parsed entry of listeners or advertised.listeners. host may be empty.
type endpoint struct {
	name, host string
	port       int32
	protocol   SecurityProtocol
}

// Listeners returns the client and inter-broker listeners, excluding controller listeners.
func Listeners(v *Values) ([]Listener, error) {
	all, err := BoundListeners(v)
	if err != nil {
		return nil, err
	}
	controllers := Get(v, controllerListeners)
	return slices.DeleteFunc(all, func(l Listener) bool { return slices.Contains(controllers, l.Name) }), nil
}

// ControllerListeners returns the controller listeners that this node binds, if any.
func ControllerListeners(v *Values) ([]Listener, error) {
	all, err := BoundListeners(v)
	if err != nil {
		return nil, err
	}
	controllers := Get(v, controllerListeners)
	return slices.DeleteFunc(all, func(l Listener) bool { return !slices.Contains(controllers, l.Name) }), nil
}

// InterBrokerListener returns the name of the listener used for inter-broker communication.
func InterBrokerListener(v *Values) (string, error) {
	protocols, err := securityProtocolMap(v)
	if err != nil {
		return "", err
	}
	name := strings.ToUpper(Get(v, interBrokerListener))
	if name == "" {
		return Get(v, interBrokerProtocol), nil
	}
	if v.IsSet(interBrokerProtocol.Name()) {
		return "", &Error{
			Text: "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.",
		}
	}
	if _, ok := protocols[name]; !ok {
		return "", &Error{Text: "Listener with name " + name +
			" defined in inter.broker.listener.name not found in listener.security.protocol.map."}
	}
	return name, nil
}

// ListenerSecurityProtocol returns the security protocol for a listener name, even if this node
// does not bind that listener.
func ListenerSecurityProtocol(v *Values, listener string) (SecurityProtocol, error) {
	protocols, err := securityProtocolMap(v)
	if err != nil {
		return 0, err
	}
	protocol, ok := protocols[listener]
	if !ok {
		return 0, &Error{Text: "No security protocol defined for listener " + listener}
	}
	return protocol, nil
}

// ControllerListener returns the name of the listener used to connect to controllers, or "" if none
// is configured.
func ControllerListener(v *Values) string {
	if names := Get(v, controllerListeners); len(names) > 0 {
		return names[0]
	}
	return ""
}

// BoundListeners returns all entries of listeners, including controller listeners.
func BoundListeners(v *Values) ([]Listener, error) {
	bound, err := parseListenerList(v, Get(v, listeners), true)
	if err != nil {
		return nil, err
	}
	advertised, err := advertisedEndpoints(v)
	if err != nil {
		return nil, err
	}
	all := make([]Listener, 0, len(bound))
	for _, e := range bound {
		l := Listener{Name: e.name, Host: e.host, Port: e.port, Protocol: e.protocol}
		if i := slices.IndexFunc(advertised, func(a endpoint) bool { return a.name == e.name }); i >= 0 {
			l.Advertised = true
			l.AdvertisedHost = advertised[i].host
			l.AdvertisedPort = advertised[i].port
			if l.AdvertisedHost == "" {
				isUnencrypted := l.Protocol == Plaintext || l.Protocol == SASLPlaintext
				l.AutoAdvertise = Get(v, advertisedListeners) == nil && isUnencrypted
				l.AdvertisedHost = CanonicalHostName()
			}
		}
		all = append(all, l)
	}
	return all, nil
}

// advertisedEndpoints parses advertised.listeners, which defaults to listeners.
func advertisedEndpoints(v *Values) ([]endpoint, error) {
	if entries := Get(v, advertisedListeners); entries != nil {
		return parseListenerList(v, entries, false)
	}
	return parseListenerList(v, Get(v, listeners), true)
}

// CanonicalHostName returns this host's name, fully qualified if /etc/hosts lists it that way. Other
// pods of a Kubernetes StatefulSet can resolve only that form. Unlike Kafka, it never queries DNS.
func CanonicalHostName() string {
	name, err := os.Hostname()
	if err != nil {
		return "localhost"
	}
	hosts, _ := os.ReadFile("/etc/hosts")
	return qualifyHostName(name, string(hosts))
}

// qualifyHostName returns the name in a hosts file that has name as its alias and first label, or
// name if there is none. Loopback entries are skipped.
func qualifyHostName(name, hosts string) string {
	for line := range strings.Lines(hosts) {
		fields := strings.Fields(line)
		if len(fields) < 3 || !strings.HasPrefix(fields[1], name+".") || !slices.Contains(fields[2:], name) {
			continue
		}
		if ip, err := netip.ParseAddr(fields[0]); err == nil && !ip.IsLoopback() {
			return fields[1]
		}
	}
	return name
}

// UnadvertisedControllerAddress returns the address that a controller announces for a listener that
// advertised.listeners omits. A dynamic quorum stores it as the voter's address, and brokers with
// controller.quorum.bootstrap.servers connect to it, so a wildcard must not become localhost if they may be remote.
func UnadvertisedControllerAddress(v *Values, l Listener) (host string, port int32) {
	isWildcard := l.Host == "" || l.Host == "0.0.0.0" || l.Host == "::"
	if isWildcard && ExpectsDynamicQuorum(v) {
		return CanonicalHostName(), l.Port
	}
	voters, _ := QuorumVoters(v) // Validated with the config.
	self := slices.IndexFunc(voters, func(voter Voter) bool { return voter.ID == Get(v, NodeID) })
	if isWildcard && self >= 0 && l.Name == ControllerListener(v) {
		return voters[self].Host, int32(voters[self].Port)
	}
	return cmp.Or(l.Host, "localhost"), l.Port
}

var listenerEntryPattern = regexp.MustCompile(`^(.*)://\[?([0-9a-zA-Z\-%._:]*)\]?:(-?[0-9]+)$`)

// parseListenerList parses and validates listener entries. Bound listeners need distinct ports;
// advertised listeners may share a port.
func parseListenerList(v *Values, entries []string, requireDistinctPorts bool) ([]endpoint, error) {
	protocols, err := securityProtocolMap(v)
	if err != nil {
		return nil, err
	}
	parsed, err := parseEndpoints(entries, protocols)
	if err == nil {
		err = checkDistinctListeners(parsed, "["+strings.Join(entries, ", ")+"]", requireDistinctPorts)
	}
	if err != nil {
		return nil, &Error{
			Text: fmt.Sprintf("Error creating broker listeners from '[%s]': %s", strings.Join(entries, ", "), err),
		}
	}
	return parsed, nil
}

func parseEndpoints(entries []string, protocols map[string]SecurityProtocol) ([]endpoint, error) {
	parsed := make([]endpoint, 0, len(entries))
	for _, entry := range entries {
		m := listenerEntryPattern.FindStringSubmatch(entry)
		if m == nil {
			return nil, &Error{Text: "Unable to parse " + entry + " to a broker endpoint"}
		}
		port, err := strconv.ParseInt(m[3], 10, 32)
		if err != nil {
			return nil, &Error{Text: "Unable to parse " + entry + " to a broker endpoint"}
		}
		name := strings.ToUpper(m[1])
		protocol, ok := protocols[name]
		if !ok {
			return nil, &Error{Text: "No security protocol defined for listener " + name}
		}
		parsed = append(parsed, endpoint{name: name, host: m[2], port: int32(port), protocol: protocol})
	}
	return parsed, nil
}

func checkDistinctListeners(parsed []endpoint, formatted string, requireDistinctPorts bool) error {
	byPort := map[int32][]endpoint{}
	names := map[string]bool{}
	for _, e := range parsed {
		names[e.name] = true
		if e.port != 0 {
			byPort[e.port] = append(byPort[e.port], e)
		}
	}
	if len(names) != len(parsed) {
		return &Error{Text: "Each listener must have a different name, listeners: " + formatted}
	}
	if !requireDistinctPorts {
		return nil
	}
	for port, sharing := range byPort {
		if len(sharing) > 1 && !isDualStackPair(sharing) {
			if len(sharing) == 2 && allIPAddresses(sharing) {
				return &Error{
					Text: fmt.Sprintf("If you have two listeners on the same port then one needs to be IPv4 and "+
						"the other IPv6, listeners: %s, port: %d", formatted, port),
				}
			}
			return &Error{Text: "Each listener must have a different port, listeners: " + formatted}
		}
	}
	return nil
}

// isDualStackPair reports whether the endpoints are one IPv4 and one IPv6 address, which may share
// a port.
func isDualStackPair(sharing []endpoint) bool {
	if len(sharing) != 2 || !allIPAddresses(sharing) {
		return false
	}
	a := netip.MustParseAddr(sharing[0].host)
	b := netip.MustParseAddr(sharing[1].host)
	return a.Is4() != b.Is4()
}

func allIPAddresses(sharing []endpoint) bool {
	return !slices.ContainsFunc(sharing, func(e endpoint) bool {
		_, err := netip.ParseAddr(e.host)
		return err != nil
	})
}

// securityProtocolMap parses listener.security.protocol.map. If it is unset and no listener uses
// TLS or SASL, controller listeners default to PLAINTEXT.
func securityProtocolMap(v *Values) (map[string]SecurityProtocol, error) {
	protocols := map[string]SecurityProtocol{}
	for entry := range strings.SplitSeq(Get(v, listenerProtocols), ",") {
		entry = strings.TrimSpace(entry)
		if entry == "" {
			continue
		}
		i := strings.LastIndexByte(entry, ':')
		if i < 0 {
			return nil, &Error{
				Text: fmt.Sprintf(
					"Error parsing configuration property 'listener.security.protocol.map': begin 0, end -1, length %d",
					len(entry)),
			}
		}
		name := strings.ToUpper(strings.TrimSpace(entry[:i]))
		protocol := strings.TrimSpace(entry[i+1:])
		p := slices.Index(protocolNames[:], strings.ToUpper(protocol))
		if p < 0 {
			return nil, &Error{
				Text: "Invalid security protocol `" + protocol + "` defined in listener.security.protocol.map",
			}
		}
		if old, ok := protocols[name]; ok {
			return nil, &Error{
				Text: fmt.Sprintf("Duplicate key ListenerName(%s) (attempted merging values %s and %s)",
					name, old, SecurityProtocol(p)),
			}
		}
		protocols[name] = SecurityProtocol(p)
	}
	if v.IsSet(listenerProtocols.Name()) || hasSecureListenerName(v) {
		return protocols, nil
	}
	for _, name := range Get(v, controllerListeners) {
		if name != Plaintext.String() {
			protocols[name] = Plaintext
		}
	}
	return protocols, nil
}

// hasSecureListenerName reports whether any listener is named SSL, SASL_PLAINTEXT or SASL_SSL.
func hasSecureListenerName(v *Values) bool {
	isSecure := func(name string) bool { return slices.Index(protocolNames[:], strings.ToUpper(name)) > 0 }
	return slices.ContainsFunc(Get(v, controllerListeners), isSecure) ||
		slices.ContainsFunc(Get(v, listeners), func(entry string) bool {
			name, _, _ := strings.Cut(entry, "://")
			return isSecure(name)
		})
}
