package httpserver

import (
	"net/http"
	"net/http/pprof"
	"runtime"
	"sync"
	"time"
)

func mountPprof(mux *http.ServeMux) {
	mux.Handle("/debug/pprof/", requireLocalRequest(http.HandlerFunc(pprof.Index)))
	mux.Handle("/debug/pprof/profile", requireLocalRequest(http.HandlerFunc(pprof.Profile)))
	mux.Handle("/debug/pprof/trace", requireLocalRequest(http.HandlerFunc(pprof.Trace)))
	mux.Handle("/debug/pprof/symbol", requireLocalRequest(http.HandlerFunc(pprof.Symbol)))
	mux.Handle("/debug/pprof/mutex", requireLocalRequest(withContentionProfiling(pprof.Handler("mutex"))))
	mux.Handle("/debug/pprof/block", requireLocalRequest(withContentionProfiling(pprof.Handler("block"))))
}

// requireLocalRequest rejects remote requests, because profiles expose memory details and cost CPU.
func requireLocalRequest(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !IsLocalRequest(r) {
			http.Error(w, "pprof is only available from localhost", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

const (
	// mutexProfileFraction is the number of mutex contention events per sample.
	mutexProfileFraction = 100
	// blockProfileRate is the number of nanoseconds spent blocked per sample.
	blockProfileRate = int(time.Millisecond)
	// defaultProfileSeconds is the profile duration if the request specifies none.
	defaultProfileSeconds = "5"
)

// withContentionProfiling enables mutex and block profiling only while a request is in progress,
// because they add overhead to locking.
func withContentionProfiling(next http.Handler) http.Handler {
	var mu sync.Mutex
	active := 0
	addActive := func(delta int) {
		mu.Lock()
		defer mu.Unlock()
		active += delta
		enabled := min(active, 1)
		runtime.SetMutexProfileFraction(mutexProfileFraction * enabled)
		runtime.SetBlockProfileRate(blockProfileRate * enabled)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("seconds") == "" && r.FormValue("debug") == "" {
			r.Form.Set("seconds", defaultProfileSeconds)
		}
		addActive(1)
		defer addActive(-1)
		next.ServeHTTP(w, r)
	})
}
