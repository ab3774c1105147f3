package httpserver

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"minikafka/config"
)

// accessPolicy decides which routes a request may use (docs/design/security.md).
type accessPolicy struct {
	secured                         func() bool // See Options.Secured.
	remoteConsole, anonymousMetrics bool
	metricsToken                    string // Empty if not set.
	proxies                         []netip.Prefix
}

func newAccessPolicy(v *config.Values, secured func() bool) (*accessPolicy, error) {
	p := &accessPolicy{
		secured:          secured,
		remoteConsole:    config.Get(v, config.HTTPRemoteConsoleEnable),
		anonymousMetrics: config.Get(v, config.HTTPMetricsAnonymousEnable),
		metricsToken:     string(config.Get(v, config.HTTPMetricsToken)),
	}
	if v.IsSet(config.HTTPMetricsToken.Name()) && (p.metricsToken == "" || p.anonymousMetrics) {
		return nil, fmt.Errorf("%s must not be empty or combined with %s=true",
			config.HTTPMetricsToken.Name(), config.HTTPMetricsAnonymousEnable.Name())
	}
	if config.Get(v, config.HTTPAnonymousWriteEnable) {
		const conflict = "%s=true (MINIKAFKA_CONSOLE_WRITE in a container) cannot be combined with %s; remove it"
		switch name := config.HTTPAnonymousWriteEnable.Name(); {
		case config.Get(v, config.HTTPConsoleReadOnly):
			return nil, fmt.Errorf(conflict, name, config.HTTPConsoleReadOnly.Name()+"=true")
		case config.IsSecured(v):
			return nil, fmt.Errorf(conflict+" and log in to the console", name, "TLS, SASL or an authorizer")
		}
	}
	for _, text := range config.Get(v, config.HTTPTrustedProxies) {
		prefix, err := netip.ParsePrefix(text)
		if ip, ipErr := netip.ParseAddr(text); ipErr == nil {
			prefix, err = ip.Unmap().Prefix(ip.Unmap().BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %q is not an IP address or CIDR range", config.HTTPTrustedProxies.Name(), text)
		}
		p.proxies = append(p.proxies, prefix)
	}
	return p, nil
}

// protect returns a handler that enforces the policy on mux. A route that it does not know is
// restricted to local clients on a secured node.
func (p *accessPolicy) protect(mux *http.ServeMux) http.Handler {
	return p.resolving(http.Error, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, pattern := mux.Handler(r)
		switch unrestricted := !p.secured() || IsLocalRequest(r); {
		case pattern == "GET /metrics" && !p.mayReadMetrics(r):
			p.writeTokenRequired(w, "metrics")
		case strings.HasPrefix(pattern, "/debug/pprof/") && IsLocalRequest(r) && !p.mayProfile(r):
			p.writeTokenRequired(w, "profiles")
		case unrestricted, pattern == "GET /metrics", pattern == "GET /livez", pattern == "/" && p.remoteConsole:
			mux.ServeHTTP(w, r)
		case pattern == "GET /readyz", pattern == "GET /startupz", pattern == "GET /restartz":
			p.serveProbe(w, r, mux)
		case pattern == "/":
			WriteJSON(w, http.StatusForbidden,
				map[string]string{"error": "remote console access is disabled because the broker is secured; set " +
					config.HTTPRemoteConsoleEnable.Name() +
					"=true and use HTTPS, or connect from the broker host via localhost"})
		default:
			http.Error(w, "this endpoint of a secured broker is only available from localhost", http.StatusForbidden)
		}
	}))
}

// resolving returns a handler that passes the result of resolveClient to next.
func (p *accessPolicy) resolving(writeError errorWriter, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r, err := p.resolveClient(r)
		if err != nil {
			writeError(w, err.Error(), http.StatusBadRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (p *accessPolicy) writeTokenRequired(w http.ResponseWriter, resources string) {
	remedy := fmt.Sprintf("the token is missing or wrong; send the value of %s as a bearer token",
		config.HTTPMetricsToken.Name())
	if p.metricsToken == "" {
		remedy = fmt.Sprintf("set %s and send it as a bearer token, or set %s=true",
			config.HTTPMetricsToken.Name(), config.HTTPMetricsAnonymousEnable.Name())
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="metrics"`)
	http.Error(w, resources+" require authentication: "+remedy, http.StatusUnauthorized)
}

func (p *accessPolicy) mayReadMetrics(r *http.Request) bool {
	if p.mayMonitor(r) {
		return true
	}
	return p.metricsToken == "" && IsLocalRequest(r)
}

// mayProfile reports whether a local request may read a profile. The heap profile has only function names and
// sizes, so it reveals less than the metrics. Others reveal the command line or slow down the node.
func (p *accessPolicy) mayProfile(r *http.Request) bool {
	if p.mayMonitor(r) {
		return true
	}
	return r.URL.Path == "/debug/pprof/heap" && p.mayReadMetrics(r)
}

// mayMonitor reports whether r has the metrics token or needs none, regardless of the client's address.
func (p *accessPolicy) mayMonitor(r *http.Request) bool {
	if p.metricsToken == "" {
		return !p.secured() || p.anonymousMetrics
	}
	_, token, _ := r.BasicAuth()
	if scheme, bearer, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		token = bearer
	}
	got := sha256.Sum256([]byte(token))
	want := sha256.Sum256([]byte(p.metricsToken))
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1
}

// serveProbe serves a health probe for a remote client. The details can name topics and paths, so
// a client that may not read metrics receives only the result.
func (p *accessPolicy) serveProbe(w http.ResponseWriter, r *http.Request, probe http.Handler) {
	if p.mayReadMetrics(r) {
		probe.ServeHTTP(w, r)
		return
	}
	result := &statusRecorder{header: http.Header{}, status: http.StatusOK}
	probe.ServeHTTP(result, r)
	field := cmp.Or(map[string]string{"/readyz": "ready", "/startupz": "started"}[r.URL.Path], "ok")
	WriteJSON(w, result.status, map[string]bool{field: result.status == http.StatusOK})
}

// statusRecorder is an http.ResponseWriter that discards everything but the status code.
type statusRecorder struct {
	header http.Header
	status int
}

func (s *statusRecorder) Header() http.Header         { return s.header }
func (s *statusRecorder) WriteHeader(status int)      { s.status = status }
func (s *statusRecorder) Write(b []byte) (int, error) { return len(b), nil }

// resolveClient returns a copy of r whose RemoteAddr and URL.Scheme describe the original client.
// Forwarding headers count only if a trusted proxy sent them. Handlers must not read those headers.
func (p *accessPolicy) resolveClient(r *http.Request) (*http.Request, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "http" // The client can set any scheme in the request line.
	if r.TLS != nil {
		r.URL.Scheme = "https"
	}
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // The zero address is not trusted.
	hops := headerList(r, "X-Forwarded-For")
	if !p.isTrustedProxy(peer.Addr()) || len(hops) == 0 {
		return r, nil
	}
	// Each proxy appends its peer, so the entries before the last untrusted address may be forged.
	client := peer.Addr()
	for i := len(hops) - 1; i >= 0 && p.isTrustedProxy(client); i-- {
		if withPort, err := netip.ParseAddrPort(hops[i]); err == nil {
			client = withPort.Addr()
			continue
		}
		var err error
		client, err = netip.ParseAddr(hops[i])
		if err != nil {
			return nil, fmt.Errorf("invalid X-Forwarded-For header: %w", err)
		}
	}
	r.RemoteAddr = netip.AddrPortFrom(client.Unmap().WithZone(""), 0).String()
	if schemes := headerList(r, "X-Forwarded-Proto"); len(schemes) > 0 {
		r.URL.Scheme = "https"
		if slices.ContainsFunc(schemes, func(s string) bool { return !strings.EqualFold(s, "https") }) {
			r.URL.Scheme = "http"
		}
	}
	r.TLS = nil // A certificate on this connection belongs to the proxy, not to the client.
	return r, nil
}

func (p *accessPolicy) isTrustedProxy(ip netip.Addr) bool {
	return slices.ContainsFunc(p.proxies, func(prefix netip.Prefix) bool {
		return prefix.Contains(ip.Unmap().WithZone(""))
	})
}

// headerList returns the comma-separated elements of all headers with the given name.
func headerList(r *http.Request, name string) []string {
	return strings.FieldsFunc(strings.Join(r.Header.Values(name), ","), func(c rune) bool {
		return c == ',' || c == ' '
	})
}
