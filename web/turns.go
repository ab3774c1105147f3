package web

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
)

// turns counts requests that are not over yet, by whom they are for.
type turns struct {
	mu   sync.Mutex
	of   map[string]int
	over chan struct{} // closed when one is over; nil: nobody waits for that
}

// await is take for a caller that can wait: false is the end of ctx.
func (t *turns) await(ctx context.Context, most map[string]int) (done func(), ok bool) {
	for {
		t.mu.Lock()
		if t.over == nil {
			t.over = make(chan struct{})
		}
		over := t.over
		t.mu.Unlock()
		if done, ok = t.take(most); ok {
			return done, true
		}
		select {
		case <-over:
		case <-ctx.Done():
			return nil, false
		}
	}
}

// take counts one more for each of the names, unless one of them has as many as it may. done must be called when it is over.
func (t *turns) take(most map[string]int) (done func(), ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, n := range most {
		if t.of[name] >= n {
			return nil, false
		}
	}
	if t.of == nil {
		t.of = map[string]int{}
	}
	for name := range most {
		t.of[name]++
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		for name := range most {
			if t.of[name]--; t.of[name] == 0 {
				delete(t.of, name)
			}
		}
		if t.over != nil {
			close(t.over)
			t.over = nil
		}
	}, true
}

// origin is the machine that sent a request, and for whom: a proxy puts the address of its client behind what that said itself.
func origin(r *http.Request) (machine, client string) {
	machine, _, _ = net.SplitHostPort(r.RemoteAddr)
	forwarded := strings.Join(r.Header.Values("X-Forwarded-For"), ",")
	return machine, machine + " for " + strings.TrimSpace(forwarded[strings.LastIndexByte(forwarded, ',')+1:])
}
