package httpserver

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"minikafka/config"
)

// rejectCrossOrigin rejects cross-origin browser requests, including GET: a page that cannot read
// the response can still load the broker. Top-level navigation is allowed, except to /api/ and
// /debug/. Frames are not, since they load without user action.
func rejectCrossOrigin(writeError errorWriter, next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		checked := r
		isAPI := strings.HasPrefix(r.URL.Path, "/api/") || strings.HasPrefix(r.URL.Path, "/debug/")
		if isAPI || r.Header.Get("Sec-Fetch-Dest") != "document" {
			checked = r.WithContext(r.Context()) // Make a shallow copy.
			checked.Method = http.MethodPost     // CrossOriginProtection always allows GET.
		}
		if err := protection.Check(checked); err != nil {
			writeError(w, err.Error(), http.StatusForbidden)
			return
		}
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("X-Frame-Options", "SAMEORIGIN")
		next.ServeHTTP(w, r)
	})
}

// requireAllowedHost rejects requests whose Host header is not a name of this node. This prevents
// DNS rebinding, where a remote page points its own name at the node to become same-origin.
//
// Containers and pods reach a node under private names that it does not know. Any host on the user's network can
// also serve a page under such a name, so they are accepted only from programs, and only for the paths that svc allows.
func requireAllowedHost(opts Options, svc service, next http.Handler) http.Handler {
	names := allowedHostNames(opts)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := strings.ToLower(hostname(r.Host))
		isAllowed := needsNoLookup(host) || slices.Contains(names, host)
		isPrivateClient := isPrivateName(host) && svc.allowsPrivateNames(r.URL.Path) && !isBrowserRequest(r)
		if !isAllowed && !isPrivateClient {
			message := fmt.Sprintf("host %q is not allowed; if it is a name of this broker, add it to %s "+
				"(in a container: KAFKA_MINIKAFKA_HTTP_ALLOWED_HOSTS)", host, config.HTTPAllowedHosts.Name())
			svc.writeError(w, message, http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// allowedHostNames returns the host's names and the names in the node's config, in lower case.
func allowedHostNames(opts Options) []string {
	ownName, _ := os.Hostname() // On error, it is empty.
	names := slices.Concat(
		[]string{ownName, config.CanonicalHostName()},
		config.Get(opts.Config, config.HTTPAllowedHosts),
		opts.AdvertisedHosts,
	)
	listeners, _ := config.BoundListeners(opts.Config) // They have been bound.
	for _, l := range listeners {
		names = append(names, l.Host, l.AdvertisedHost)
	}
	for _, address := range slices.Concat(
		config.Get(opts.Config, config.HTTPListeners), config.Get(opts.Config, config.SchemaRegistryListeners),
	) {
		hostPort, _ := splitScheme(address)
		names = append(names, hostname(hostPort))
	}
	for i := range names {
		names[i] = strings.ToLower(names[i])
	}
	return names
}

// needsNoLookup reports whether a browser resolves host without asking the network: it is an IP address or a name in
// .localhost (RFC 6761). It is also true for the empty host of an HTTP/1.0 probe, which no browser sends.
func needsNoLookup(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// isPrivateName reports whether host cannot be registered in the public DNS.
func isPrivateName(host string) bool {
	tld := host[strings.LastIndexByte(host, '.')+1:]
	return tld == host || slices.Contains([]string{"local", "internal", "svc"}, tld)
}

// isBrowserRequest reports whether r has a header that only browsers send. Every request of a page that can change
// something has an Origin. A same-origin GET over HTTP has only the User-Agent, which a page can replace in Firefox.
func isBrowserRequest(r *http.Request) bool {
	return len(r.Header.Values("Origin")) > 0 || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// isMonitoringPath reports whether path is that of the metrics or of a health probe.
func isMonitoringPath(path string) bool {
	switch path {
	case "/metrics", "/livez", "/readyz", "/startupz", "/restartz":
		return true
	case "/public_metrics", "/v1/status/ready", "/v1/cluster/health_overview", "/v1/brokers": // Redpanda's admin API.
		return true
	}
	return false
}

// IsLocalRequest reports whether r originates from a program on the broker's host.
//
// A local reverse proxy is detected by its forwarding headers or by its use of HTTP/1.0, as in
// nginx before 1.29.7; other proxies cannot be detected. To exclude DNS rebinding through a local
// browser, the Host header must be a loopback name.
func IsLocalRequest(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !remote.Addr().Unmap().IsLoopback() || !isLoopback(r.Host) || !r.ProtoAtLeast(1, 1) {
		return false
	}
	// A browser behind a reverse proxy sends the proxy's public host name in the Origin header.
	if _, origin, ok := strings.Cut(r.Header.Get("Origin"), "://"); ok && !isLoopback(origin) {
		return false
	}
	// Check for the presence of forwarding headers, not their values: a client could send an empty
	// header ahead of the one that the proxy adds.
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Forwarded-") || slices.Contains([]string{"Forwarded", "Via", "X-Real-Ip"}, name) {
			return false
		}
	}
	return true
}

// isLoopback reports whether a Host header value is "localhost" or a loopback address.
func isLoopback(address string) bool {
	host := hostname(address)
	ip, err := netip.ParseAddr(host)
	isLoopbackIP := err == nil && ip.Unmap().IsLoopback()
	return strings.EqualFold(host, "localhost") || isLoopbackIP
}

// hostname returns address without its port and IPv6 brackets.
func hostname(address string) string { return (&url.URL{Host: address}).Hostname() }
