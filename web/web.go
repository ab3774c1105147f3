// Package web is the console that ships in the broker: pages for a browser, and the JSON API that they are made of
// (docs/guides/console.md).
//
// It is a Kafka client like any other: it knows what a client may know, and all rules of the broker hold for it. A user who logs in to it
// has a client of his own. A broker at which nobody looks does nothing for any.
//
// Next: [minikafka/brokertest], to try all of it in a test.
package web

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/limit"
)

// Limits of what requests may use of the broker's process.
const (
	// requestTime is what a request to the API has.
	requestTime = 10 * time.Second
	// answerTime is what its sender has to take the answer.
	answerTime = 20 * time.Second
	// retryTime is how long a broker that does not answer is asked again.
	retryTime = 2 * time.Second
	// requestsAtOnce are worked on, requestsOfOne user, or address without a log-in; others wait for them.
	requestsAtOnce = 4
	requestsOfOne  = 2
	// answerBytes is the largest answer that is taken from a broker.
	answerBytes = 32 << 20
	// idleTime is how long the connections stay after the last request.
	idleTime = time.Minute
)

// Options say how the console reaches the cluster.
type Options struct {
	// Admit says why the sender of a request may not use the console: he is told. nil: everybody may.
	Admit func(*http.Request) error
	// Change says why the sender of a request may look, but change nothing. nil: nobody may.
	Change func(*http.Request) error
	// Broker is host:port of a listener that asks nobody who he is. It is called when a client is made.
	Broker func() string
	// Connections makes a list of those that are open to the broker that serves the console. nil: they are not known.
	Connections func() []Connection
	// Dial connects to the brokers that the cluster names; nil: by TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Login is how people log in; nil: they cannot. Admit and Change are for those who have not.
	Login *Login
}

// Console is a http.Handler of everything below /.
type Console struct {
	o      Options
	mux    *http.ServeMux
	asking *limit.Keyed  // of requests to the API
	trying chan struct{} // one taken by each log-in that is tried
	// Limits on running and queued login attempts, per TCP peer and per forwarded client.
	loginsByPeer, loginsByClient *limit.Keyed

	searching sync.Mutex // see reading.processor

	anybody  *access // of those who have not logged in
	sessions sessions
}

// New makes a console that does nothing before its first request.
func New(o Options) *Console {
	c := &Console{o: o, mux: http.NewServeMux(), asking: limit.NewKeyed(requestsAtOnce, requestsOfOne),
		loginsByPeer: limit.NewKeyed(limit.Unlimited, loginsOfProxy), loginsByClient: limit.NewKeyed(limit.Unlimited, loginsOfOne),
		trying: make(chan struct{}, loginsAtOnce), sessions: sessions{all: map[string]*session{}}}
	c.anybody = &access{idle: idleTime, newClient: func() (*kgo.Client, error) { return newClient(o.Broker(), o.Dial) }}
	for pattern, answer := range c.routes() {
		c.mux.Handle(pattern, c.api(answer))
	}
	for pattern, answer := range c.changes() {
		c.mux.Handle(pattern, c.api(changing(answer)))
	}
	for pattern, begin := range streams() {
		c.mux.Handle(pattern, c.stream(begin))
	}
	c.mux.HandleFunc("GET /api/v1/session", c.showSession)
	c.mux.HandleFunc("POST /api/v1/session", c.logIn)
	c.mux.HandleFunc("DELETE /api/v1/session", func(w http.ResponseWriter, r *http.Request) { c.logOut(w, r, nil) })
	c.mux.HandleFunc("/api/", func(w http.ResponseWriter, r *http.Request) {
		fail(w, problemf(http.StatusNotFound, "%s %s is not in the API: docs/guides/console.md lists it", r.Method, r.URL.Path))
	})
	c.mux.Handle("/", pages())
	return c
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.mux.ServeHTTP(w, r) }

// Close ends all sessions, and the connections to the cluster.
func (c *Console) Close() {
	c.anybody.end()
	c.sessions.mu.Lock()
	ids := slices.Collect(maps.Keys(c.sessions.all))
	c.sessions.mu.Unlock()
	for _, id := range ids {
		c.endSession(id)
	}
}

// clusterClient gives one HTTP request access to the cluster with its caller's permissions.
type clusterClient struct {
	*admin.Cluster
	raw   *kgo.Client
	fixed error // why the user may change nothing; nil: he may

	searching sync.Locker // see reading.processor
}

var errReadOnly = errors.New("this console changes nothing")

// visitor is who sends a request, with his way to the cluster.
type visitor struct {
	*access
	user  string // "": he has not logged in
	fixed error  // why he may change nothing; nil: he may
}

// visitor is an error for those who may not look. What somebody may do who has logged in is for the cluster to say.
func (c *Console) visitor(r *http.Request) (*visitor, error) {
	if s := c.session(r); s != nil {
		return &visitor{s.access, s.user, nil}, nil
	}
	if c.o.Admit != nil {
		if err := c.o.Admit(r); err != nil {
			status := http.StatusForbidden
			if c.o.Login != nil {
				status = http.StatusUnauthorized
			}
			return nil, &problem{status, err.Error()}
		}
	}
	v := &visitor{access: c.anybody, fixed: errReadOnly}
	if c.o.Change != nil {
		v.fixed = c.o.Change(r)
	}
	return v, nil
}

// name is by what his requests are counted.
func (v *visitor) name(r *http.Request) string {
	if v.user != "" {
		return "user " + v.user
	}
	_, client := origin(r)
	return client
}

// connect lends the visitor's client. done must be called.
func (c *Console) connect(v *visitor) (_ *clusterClient, done func(), err error) {
	client, done, err := v.connect()
	if err != nil {
		return nil, nil, &problem{http.StatusServiceUnavailable, err.Error()}
	}
	return &clusterClient{admin.NewCluster(client), client, v.fixed, &c.searching}, done, nil
}

// origin is the machine that sent a request, and for whom: a proxy puts the address of its client behind what that said itself.
func origin(r *http.Request) (machine, client string) {
	machine, _, _ = net.SplitHostPort(r.RemoteAddr)
	forwarded := strings.Join(r.Header.Values("X-Forwarded-For"), ",")
	return machine, machine + " for " + strings.TrimSpace(forwarded[strings.LastIndexByte(forwarded, ',')+1:])
}
