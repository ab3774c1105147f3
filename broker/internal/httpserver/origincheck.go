package httpserver

import (
	"fmt"
	"net"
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

// requireAllowedHost rejects requests whose Host header is not a name of this broker. This prevents
// DNS rebinding, where a remote page points its own name at the broker to become same-origin.
func requireAllowedHost(opts Options, writeError errorWriter, next http.Handler) http.Handler {
	names := slices.Clone(config.Get(opts.Config, config.HTTPAllowedHosts))
	for _, address := range slices.Concat(
		config.Get(opts.Config, config.HTTPListeners), config.Get(opts.Config, config.SchemaRegistryListeners),
	) {
		hostPort, _ := splitScheme(address)
		host, _, _ := net.SplitHostPort(hostPort)
		names = append(names, host)
	}
	names = append(names, opts.AdvertisedHosts...)
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostname(r.Host)
		if !isRebindingSafeHost(host) &&
			!slices.ContainsFunc(names, func(allowed string) bool { return strings.EqualFold(allowed, host) }) {
			writeError(
				w,
				fmt.Sprintf("host %q is not allowed; if it is a name of this broker, add it to %s",
					host, config.HTTPAllowedHosts.Name()),
				http.StatusMisdirectedRequest,
			)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isRebindingSafeHost reports whether host is an IP address or a name that cannot be registered in
// the public DNS.
func isRebindingSafeHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	tld := host[strings.LastIndexByte(host, '.')+1:]
	return tld == host || slices.Contains([]string{"localhost", "local", "internal", "svc"}, strings.ToLower(tld))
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
