// Package console implements the broker's built-in web console: the browser UI and its JSON API (see
// docs/reference/console.md).
//
// The console is a regular Kafka client, subject to the broker's ACLs and quotas. Each login
// session has its own client. Clients are created on demand, so an unused console does no work.
package console

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/connect"
	"minikafka/admin/schema"
	"minikafka/internal/lib/limit"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/spec/catchup"
)

// Limits on the broker resources that console requests can use.
const (
	// requestTimeout bounds the handling of an API request, including queueing.
	requestTimeout = 10 * time.Second
	// responseWriteTimeout is the additional time a client has to read the response.
	responseWriteTimeout = 20 * time.Second
	// retryTimeout bounds the retries of a failed Kafka request.
	retryTimeout = 2 * time.Second
	// maxConcurrentRequests and maxRequestsPerCaller limit the API requests in progress; further
	// requests queue. A caller is a logged-in user or an anonymous client address.
	maxConcurrentRequests = 4
	maxRequestsPerCaller  = 2
	// maxKafkaResponseBytes is the largest response accepted from a broker; see maxResponseBytes.
	maxKafkaResponseBytes = 32 << 20
	// schemaBudgetDivisor gives the fraction of the memory budget for parsing a schema or decoding a record.
	// It fits between the budget and the container's limit.
	schemaBudgetDivisor = 16
	// clientIdleTimeout is how long a Kafka client stays connected after its last request.
	clientIdleTimeout = time.Minute
)

// Options configures the console's cluster connection and access control.
type Options struct {
	// AuthorizeRead returns an error, which is shown to the caller, if an anonymous request may not
	// use the console. If nil, all requests are allowed.
	AuthorizeRead func(*http.Request) error
	// AuthorizeWrite returns an error if an anonymous request may not modify the cluster. If nil,
	// anonymous access is read-only.
	AuthorizeWrite func(*http.Request) error
	// Broker returns the host:port of a listener that requires no authentication. It is called
	// whenever the anonymous client is created.
	Broker func() string
	// Connections returns a new slice of the local broker's open connections. If nil, none are
	// listed.
	Connections func() []Connection
	NodeID      int32 // The ID of the local broker.
	// Dial connects to a broker's advertised address. If nil, plain TCP is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Logger receives the failures of work that outlasts its request. If nil, they are discarded.
	Logger *slog.Logger
	// Login enables console login if it is not nil. Logged-in users are subject to ACLs instead of
	// AuthorizeRead and AuthorizeWrite.
	Login *LoginOptions
	// Now returns the time by which sessions expire. If nil, it is time.Now.
	Now func() time.Time
	// ReadOnly, if not nil, is the error with which the changes of all callers are rejected, whether
	// or not they are logged in.
	ReadOnly error
	// Remote is nil if the console runs within a broker.
	Remote *Remote
	// Registry, if not nil, is an external schema registry to use instead of the cluster's own. All
	// callers share its credentials.
	Registry *schema.Client
	// Connect, if not nil, is the Kafka Connect cluster to show. All callers share its credentials.
	Connect *connect.Client
	// HasAuthorizer makes the console apply each caller's ACLs to Connect, and to Registry as the built-in
	// registry does.
	HasAuthorizer bool
}

// Console is the http.Handler that serves the UI and /api/v1. Mount it at "/".
type Console struct {
	opts           Options
	mux            *http.ServeMux
	requestLimiter *limit.Keyed  // Limits concurrent non-streaming API requests.
	connectLimiter *limit.Keyed  // Replaces requestLimiter for Kafka Connect; see limiterFor.
	loginPermits   chan struct{} // Semaphore for login attempts in progress.
	loginsByClient *limit.Keyed  // Limits running and queued login attempts per client address.

	searchMu     sync.Mutex // See topicReader.scanLock.
	schemaBudget schema.Budget
	readLimiter  *readLimiter // Nil without a memory limit.

	// anonymous is the Kafka client shared by all callers that are not logged in.
	anonymous  *lazyClient
	sessions   sessionStore
	background *backgroundJobs
	writes     recentWrites
	// lagPolls holds the offsets that earlier forecasts have read. A caller gets only the series that it can extend.
	lagPolls catchup.Store
}

// New returns a Console. It does not connect to the cluster until the first API request.
func New(o Options) *Console {
	if o.Now == nil {
		o.Now = time.Now
	}
	c := &Console{
		opts:           o,
		mux:            http.NewServeMux(),
		requestLimiter: limit.NewKeyed(maxConcurrentRequests, maxRequestsPerCaller),
		connectLimiter: limit.NewKeyed(maxConcurrentRequests, maxRequestsPerCaller),
		loginsByClient: limit.NewKeyed(limit.Unlimited, maxLoginsPerClient),
		loginPermits:   make(chan struct{}, maxConcurrentLogins),
		sessions:       sessionStore{byID: map[string]*session{}},
	}
	c.schemaBudget.Bytes = int64(membudget.Current()) / schemaBudgetDivisor
	c.readLimiter = newReadLimiter(membudget.Current())
	c.background = newBackgroundJobs(o.Logger)
	c.anonymous = &lazyClient{
		idleTimeout: clientIdleTimeout,
		newClient:   func(opts ...kgo.Opt) (*kgo.Client, error) { return newClient(o.Broker(), o.Dial, opts...) },
	}
	if o.Remote != nil {
		c.anonymous.newClient = func(opts ...kgo.Opt) (*kgo.Client, error) {
			return o.Remote.NewClient(append(clientOptions(), opts...)...)
		}
	}
	for pattern, route := range c.queryRoutes() {
		c.handleUnlessAbsent(pattern, c.apiHandler(route.run))
	}
	for pattern, m := range c.mutationRoutes() {
		handler := c.apiHandler(requireWriteAccess(c.writes.once(m.run)))
		if strings.HasSuffix(pattern, "/messages") {
			handler = c.withBasicAuth(handler)
		}
		c.handleUnlessAbsent(pattern, handler)
	}
	for pattern, route := range streamRoutes() {
		c.mux.Handle(pattern, c.streamHandler(route))
	}
	for _, endpoint := range []string{"messages", "cells", "search", "tail", "export", "query"} {
		c.mux.HandleFunc("POST /api/v1/topics/{topic}/"+endpoint+protobufSuffix, c.serveProtobufRead)
	}
	c.mux.HandleFunc("GET /api/v1/session", noParameters.wrap(c.handleGetSession))
	c.mux.HandleFunc("POST /api/v1/session", noParameters.wrap(c.handleLogin))
	c.mux.HandleFunc("DELETE /api/v1/session", noParameters.wrap(c.handleLogout))
	c.mux.HandleFunc("/api/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, httpErrorf(http.StatusNotFound, "unknown API endpoint %s %s; see docs/reference/console.md",
			r.Method, r.URL.Path))
	})
	c.mux.Handle("/", staticHandler())
	return c
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.mux.ServeHTTP(w, r) }

// Close closes all sessions and their connections to the cluster.
func (c *Console) Close() {
	c.background.close()
	c.anonymous.close()
	c.sessions.mu.Lock()
	ids := slices.Collect(maps.Keys(c.sessions.byID))
	c.sessions.mu.Unlock()
	for _, id := range ids {
		c.closeSession(id, reasonShutdown)
	}
}

// clusterClient gives one HTTP request access to the cluster with its caller's permissions.
type clusterClient struct {
	*admin.Cluster
	raw *kgo.Client
	// registry is the schema registry, with the caller's permissions.
	registry *schema.Client
	// readOnlyErr explains why the caller cannot make changes. It is nil if the caller has write
	// access.
	readOnlyErr error
	user        string // Empty for an anonymous caller.
	// isWriting is true once the request may have changed the cluster.
	isWriting bool
	// deletedOffsets counts the offsets that were deleted while the request was reading them.
	deletedOffsets int64

	searchMu    sync.Locker // See topicReader.scanLock.
	background  *backgroundJobs
	readLimiter *readLimiter
	remote      *Remote
	// smallReadClient is the caller's lazyClient.smallReadClient.
	smallReadClient func() (*kgo.Client, error)
}

var errReadOnly = errors.New("the console is read-only")

// caller holds the identity and the Kafka client of an HTTP request's sender.
type caller struct {
	*lazyClient
	user string // user is the username, or empty for anonymous callers.
	// readOnlyErr explains why the caller cannot make changes. It is nil if the caller has write
	// access.
	readOnlyErr error
	session     *session // session is nil for anonymous callers.
}

// identifyCaller returns the request's caller, or an error if anonymous access is denied. Logged-in
// users are authorized by the cluster's ACLs instead.
func (c *Console) identifyCaller(r *http.Request) (*caller, error) {
	if s := c.touchSession(r); s != nil {
		if err := c.checkSession(s, r); err != nil {
			return nil, err
		}
		return &caller{s.lazyClient, s.user, c.opts.ReadOnly, s}, nil
	}
	if err := c.authorizeAnonymous(r); err != nil {
		return nil, err
	}
	v := &caller{lazyClient: c.anonymous, readOnlyErr: cmp.Or(c.opts.ReadOnly, errReadOnly)}
	if c.opts.ReadOnly == nil && c.opts.AuthorizeWrite != nil {
		v.readOnlyErr = c.opts.AuthorizeWrite(r)
	}
	return v, nil
}

// authorizeAnonymous returns an error if r may not use the console without a session.
func (c *Console) authorizeAnonymous(r *http.Request) error {
	if c.opts.AuthorizeRead == nil {
		return nil
	}
	err := c.opts.AuthorizeRead(r)
	switch {
	case err == nil:
		return nil
	case c.opts.Login != nil:
		return &httpError{http.StatusUnauthorized, err.Error()}
	}
	return &httpError{http.StatusForbidden, err.Error()}
}

// limiterKey returns the key for per-caller concurrency limits: the username, or the client address
// if anonymous.
func (v *caller) limiterKey(r *http.Request) string {
	if v.user != "" {
		return "user " + v.user
	}
	return clientHost(r)
}

// acquireClient returns the caller's cluster client. release must be called after the request.
func (c *Console) acquireClient(v *caller) (_ *clusterClient, release func(), err error) {
	client, release, err := v.acquire()
	if err != nil {
		return nil, nil, &httpError{http.StatusServiceUnavailable, err.Error()}
	}
	cluster := &clusterClient{
		Cluster: admin.NewCluster(client), raw: client, readOnlyErr: v.readOnlyErr, smallReadClient: v.smallReadClient,
		searchMu: &c.searchMu, background: c.background, registry: schema.BuiltIn(client), readLimiter: c.readLimiter,
		user: v.user, remote: c.opts.Remote,
	}
	if c.opts.Registry != nil {
		cluster.registry = c.opts.Registry
		if c.opts.HasAuthorizer {
			cluster.registry = cluster.registry.WithACLsOf(client)
		}
	}
	cluster.registry = cluster.registry.WithBudget(&c.schemaBudget)
	return cluster, release, nil
}

// clientHost returns the client's IP address.
func clientHost(r *http.Request) string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return host
}
