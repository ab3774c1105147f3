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

// forOwnPages refuses what pages of other origins ask for, reads too: one that cannot see an answer can still make the broker work
// for it. A link from elsewhere may lead to a page here, not to what works for whoever asks; a frame would need nobody to follow it.
func forOwnPages(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked := r
		works := strings.HasPrefix(r.URL.Path, "/api/") || strings.HasPrefix(r.URL.Path, "/debug/")
		if works || r.Header.Get("Sec-Fetch-Dest") != "document" {
			asked = r.WithContext(r.Context()) // a copy
			asked.Method = http.MethodPost     // it lets every GET pass
		}
		if err := protection.Check(asked); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("X-Frame-Options", "SAMEORIGIN")
		next.ServeHTTP(w, r)
	})
}

// forOwnHosts refuses requests that name a host which is not this broker: a page elsewhere can have its own name point here, and its
// scripts then count as ours (DNS rebinding).
func forOwnHosts(opts Options, next http.Handler) http.Handler {
	names := slices.Clone(config.Get(opts.Config, config.HTTPHosts))
	for _, address := range config.Get(opts.Config, config.HTTPListeners) {
		host, _, _ := net.SplitHostPort(address)
		names = append(names, host)
	}
	names = append(names, opts.AdvertisedHosts...)
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostname(r.Host)
		if !isNobodysName(host) && !slices.ContainsFunc(names, func(own string) bool { return strings.EqualFold(own, host) }) {
			http.Error(w, fmt.Sprintf("%q is not known as a name of this broker: if it is one, add it to %s", host, config.HTTPHosts.Name()), http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isNobodysName: an address, or a name that nobody can have in the public DNS.
func isNobodysName(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	top := host[strings.LastIndexByte(host, '.')+1:]
	return top == host || slices.Contains([]string{"localhost", "local", "internal", "svc"}, strings.ToLower(top))
}

// IsLocalRequest says that a program on the broker's own machine sent the request, for itself.
//
// A proxy there does so for others, and says it in a header, or asks by HTTP/1.0, as nginx did before 1.29.7. Others cannot be known.
// A page elsewhere does so through the user's browser, where a DNS that lies has its name point here: only names of loopback count.
func IsLocalRequest(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !remote.Addr().Unmap().IsLoopback() || !isLoopback(r.Host) || !r.ProtoAtLeast(1, 1) {
		return false
	}
	if _, origin, ok := strings.Cut(r.Header.Get("Origin"), "://"); ok && !isLoopback(origin) { // a proxy's own name
		return false
	}
	for name := range r.Header { // one that is empty, too: the client may have sent it, and the proxy's own is behind it
		if strings.HasPrefix(name, "X-Forwarded-") || slices.Contains([]string{"Forwarded", "Via", "X-Real-Ip"}, name) {
			return false
		}
	}
	return true
}

// isLoopback is for what a Host header has.
func isLoopback(address string) bool {
	host := hostname(address)
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || err == nil && ip.Unmap().IsLoopback()
}

// hostname is host:port without the port, and without the brackets of IPv6.
func hostname(address string) string { return (&url.URL{Host: address}).Hostname() }
