package testapi

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"minikafka/broker/internal/httpserver"
)

// Info tells a client how to connect to the nodes of a Kit. It is the response of GET /info, and the
// main part of a fixture's ready line.
type Info struct {
	// BootstrapServers lists the first listener of each broker, separated by commas.
	BootstrapServers string `json:"bootstrapServers"`
	ControlURL       string `json:"controlUrl,omitempty"`
	// ConsoleURL and SchemaRegistryURL are those of the first node that has them.
	ConsoleURL        string `json:"consoleUrl,omitempty"`
	SchemaRegistryURL string `json:"schemaRegistryUrl,omitempty"`
	// Listeners holds the advertised broker listeners of all nodes, including the stopped ones.
	Listeners []Listener `json:"listeners"`
	// Security describes the listeners in BootstrapServers. It is zero if they use PLAINTEXT.
	Security Security `json:"security,omitzero"`
}

// Listener is an advertised broker listener.
type Listener struct {
	Node     int32  `json:"node"`
	Name     string `json:"name"`
	Protocol string `json:"protocol"` // The value for a client's security.protocol.
	Address  string `json:"address"`  // host:port
}

// Security holds a client's TLS and SASL settings. A field is empty if it does not apply or is unknown.
type Security struct {
	Protocol      string `json:"protocol"`
	CAFile        string `json:"caFile,omitempty"` // An absolute path on the broker's host.
	CAPEM         string `json:"caPem,omitempty"`
	SASLMechanism string `json:"saslMechanism,omitempty"`
	Username      string `json:"username,omitempty"`
	Password      string `json:"password,omitempty"` // Kit.Info never returns it.
}

// NodeAddresses holds the addresses of a node. The host is empty in those that work with any name of the node.
type NodeAddresses struct {
	ID                            int32
	Listeners                     []Listener
	ConsoleURL, SchemaRegistryURL string // Empty if the node has none.
}

// SetAddresses records the addresses that a node has bound.
func SetAddresses(k *Kit, addresses NodeAddresses) { k.addresses.Store(addresses.ID, addresses) }

// Info returns the addresses and settings for a client that reaches this process at host. ControlURL is empty.
func (k *Kit) Info(host string) Info {
	var nodes []NodeAddresses
	for _, value := range k.addresses.Range {
		nodes = append(nodes, value.(NodeAddresses))
	}
	slices.SortFunc(nodes, func(a, b NodeAddresses) int { return cmp.Compare(a.ID, b.ID) })

	info := Info{Listeners: []Listener{}}
	var bootstrap []string
	for _, n := range nodes {
		for i, l := range n.Listeners {
			l.Address = withDefaultHost(l.Address, host)
			info.Listeners = append(info.Listeners, l)
			if i == 0 {
				bootstrap = append(bootstrap, l.Address)
			}
		}
		info.ConsoleURL = cmp.Or(info.ConsoleURL, withDefaultHost(n.ConsoleURL, host))
		info.SchemaRegistryURL = cmp.Or(info.SchemaRegistryURL, withDefaultHost(n.SchemaRegistryURL, host))
	}
	info.BootstrapServers = strings.Join(bootstrap, ",")
	if len(info.Listeners) > 0 && info.Listeners[0].Protocol != "PLAINTEXT" {
		info.Security = k.Security
		info.Security.Protocol = info.Listeners[0].Protocol
		info.Security.Password = ""
	}
	return info
}

// withDefaultHost inserts host into a [scheme://]:port address. It returns other addresses unchanged.
func withDefaultHost(address, host string) string {
	start := strings.LastIndex(address, "/") + 1
	port, lacksHost := strings.CutPrefix(address[start:], ":")
	if !lacksHost {
		return address
	}
	return address[:start] + net.JoinHostPort(host, port)
}

func (k *Kit) serveInfo(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		http.Error(w, "method must be GET", http.StatusMethodNotAllowed)
		return
	}
	// Only the request shows the host and the port under which a container's port is published.
	requested := url.URL{Scheme: cmp.Or(r.URL.Scheme, "http"), Host: r.Host}
	info := k.Info(requested.Hostname())
	info.ControlURL = requested.String()
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if ok && strings.HasSuffix(info.ConsoleURL, ":"+strconv.Itoa(local.Port)) {
		info.ConsoleURL = info.ControlURL
	}
	httpserver.WriteJSON(w, http.StatusOK, info)
}
