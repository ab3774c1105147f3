package httpserver

import (
	"net/http"
	"net/http/pprof"
	"runtime"
	"sync"
	"time"
)

func mountPprof(mux *http.ServeMux) {
	mux.Handle("/debug/pprof/", forThisMachine(http.HandlerFunc(pprof.Index)))
	mux.Handle("/debug/pprof/profile", forThisMachine(http.HandlerFunc(pprof.Profile)))
	mux.Handle("/debug/pprof/trace", forThisMachine(http.HandlerFunc(pprof.Trace)))
	mux.Handle("/debug/pprof/symbol", forThisMachine(http.HandlerFunc(pprof.Symbol)))
	mux.Handle("/debug/pprof/mutex", forThisMachine(sampled(pprof.Handler("mutex"))))
	mux.Handle("/debug/pprof/block", forThisMachine(sampled(pprof.Handler("block"))))
}

// forThisMachine: profiles tell what is in memory, and taking one costs CPU.
func forThisMachine(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !IsLocalRequest(r) {
			http.Error(w, "profiles are for programs on the broker's own machine", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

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
