package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"net/url"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"minikafka/config"
)

// The one HTTP port, for the people and programs that look after the broker. It opens before the logs are read and closes last.
//
//	/livez, /readyz, /startupz   see health.go
//	/metrics   see metrics.go
//	/faults, /clock, /reset, /snapshot, /restore   see fortests.go
//	/debug/pprof/   Go's profiles: profile, heap, mutex, block, goroutine, trace; for this machine alone
//	all else        is Options.HTTP's
const (
	// httpRequestTimeout is for all of a request, its body too: net/http reads that before a long answer, whoever wants it.
	httpRequestTimeout = 5 * time.Second
	httpIdleTimeout    = time.Minute
	httpHeaderBytes    = 16 << 10
	// httpConnections are open at once, and half of them from one address: see httpPlaces.
	httpConnections = 256
)

// httpPort is that port.
type httpPort struct {
	addresses []string
	server    *http.Server
	cancel    context.CancelFunc // of what requests stand on
}

// openHTTP listens where the configuration says, or on Options.HTTPDefault, which may be taken.
func (b *Broker) openHTTP() error {
	addresses, wanted := config.Get(b.o.Config, config.HTTPListeners), b.o.Config.IsSet(config.HTTPListeners.Name())
	if !wanted && b.o.HTTPDefault != "" {
		addresses = []string{b.o.HTTPDefault}
	}
	if len(addresses) == 0 {
		return nil
	}
	bound, err := b.bindHTTP(addresses)
	if err != nil && !wanted {
		b.o.Logger.Warn("no HTTP port: its address cannot be had; choose another with --http", "address", b.o.HTTPDefault, "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", config.HTTPListeners.Name(), err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &httpPort{cancel: cancel, server: &http.Server{
		Handler:     b.httpHandler(),
		ReadTimeout: httpRequestTimeout, IdleTimeout: httpIdleTimeout, MaxHeaderBytes: httpHeaderBytes,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(b.o.Logger.Handler(), slog.LevelDebug),
	}}
	b.http = p
	places := &httpPlaces{taken: map[*httpConn]struct{}{}}
	for _, ln := range bound {
		p.addresses = append(p.addresses, ln.Addr().String())
		go func() { _ = p.server.Serve(&httpListener{ln, places}) }() // ends with close
	}
	return nil
}

// bindHTTP has all addresses or none.
func (b *Broker) bindHTTP(addresses []string) (bound []net.Listener, err error) {
	for _, address := range addresses {
		ln, err := b.o.Listen("tcp", address)
		if err != nil {
			for _, ln := range bound {
				_ = ln.Close()
			}
			return nil, err
		}
		bound = append(bound, ln)
	}
	return bound, nil
}

// end ends requests that would go on for ever. Health is still told.
func (p *httpPort) end() {
	if p != nil {
		p.cancel()
	}
}

func (p *httpPort) close() error {
	if p == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := p.server.Shutdown(ctx); err != nil { // a profile is still being taken: it is cut off
		return errors.Join(p.server.Close())
	}
	return nil
}

// HTTPAddress is host:port of the first HTTP listener; "" when there is none. Valid after Start.
func (b *Broker) HTTPAddress() string {
	if b.http == nil {
		return ""
	}
	return b.http.addresses[0]
}

func (b *Broker) httpHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/debug/pprof/", forThisMachine(http.HandlerFunc(pprof.Index)))
	mux.Handle("/debug/pprof/profile", forThisMachine(http.HandlerFunc(pprof.Profile)))
	mux.Handle("/debug/pprof/trace", forThisMachine(http.HandlerFunc(pprof.Trace)))
	mux.Handle("/debug/pprof/symbol", forThisMachine(http.HandlerFunc(pprof.Symbol)))
	mux.Handle("/debug/pprof/mutex", forThisMachine(sampled(pprof.Handler("mutex"))))
	mux.Handle("/debug/pprof/block", forThisMachine(sampled(pprof.Handler("block"))))
	b.mountHealth(mux)
	b.mountMetrics(mux)
	b.mountForTests(mux)
	if b.o.HTTP != nil {
		others := sync.OnceValue(func() http.Handler { return b.o.HTTP(b) }) // most brokers are never asked, and start sooner so
		mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { others().ServeHTTP(w, r) })
	}
	return b.forOwnHosts(forOwnPages(mux))
}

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
func (b *Broker) forOwnHosts(next http.Handler) http.Handler {
	names := slices.Clone(config.Get(b.o.Config, config.HTTPHosts))
	for _, address := range config.Get(b.o.Config, config.HTTPListeners) {
		host, _, _ := net.SplitHostPort(address)
		names = append(names, host)
	}
	for _, e := range b.endpoints {
		names = append(names, e.Host)
	}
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

// forThisMachine: profiles tell what is in memory, and taking one costs CPU.
func forThisMachine(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !FromThisMachine(r) {
			http.Error(w, "profiles are for programs on the broker's own machine", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// FromThisMachine says that a program on the broker's own machine sent the request, for itself.
//
// A proxy there does so for others, and says it in a header, or asks by HTTP/1.0, as nginx did before 1.29.7. Others cannot be known.
// A page elsewhere does so through the user's browser, where a DNS that lies has its name point here: only names of loopback count.
func FromThisMachine(r *http.Request) bool {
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

const (
	// mutexProfileFraction: one in so many contended unlocks is sampled.
	mutexProfileFraction = 100
	// blockProfileRate: a sample for so many nanoseconds of blocking.
	blockProfileRate = int(time.Millisecond)
	// defaultSampling is for how many seconds, where the request does not say.
	defaultSampling = "5"
)

// sampled turns on what profiles of waiting need while one is being taken: it costs a little at every lock.
func sampled(next http.Handler) http.Handler {
	var mu sync.Mutex
	taken := 0
	change := func(by int) {
		mu.Lock()
		defer mu.Unlock()
		taken += by
		on := min(taken, 1)
		runtime.SetMutexProfileFraction(mutexProfileFraction * on)
		runtime.SetBlockProfileRate(blockProfileRate * on)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("seconds") == "" && r.FormValue("debug") == "" {
			r.Form.Set("seconds", defaultSampling)
		}
		change(1)
		defer change(-1)
		next.ServeHTTP(w, r)
	})
}
