package console

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/singleflight"

	"minikafka/admin"
	"minikafka/internal/kclient/properties"
)

const (
	// maxConcurrentLogins limits the login attempts in progress; further attempts queue. The broker
	// delays its response to a failed attempt.
	maxConcurrentLogins = 4
	// maxLoginsPerClient limits the running and queued login attempts per client address, so that
	// one host cannot fill the queue.
	maxLoginsPerClient = 2
	// maxSessions and maxSessionsPerUser limit open sessions. A login beyond either limit evicts
	// the least recently used session.
	maxSessions        = 100
	maxSessionsPerUser = 10
	// A session expires after sessionIdleTimeout without use, and after sessionMaxLifetime at the
	// latest.
	sessionIdleTimeout = time.Hour
	sessionMaxLifetime = 12 * time.Hour
)

// LoginOptions configures console login. A SASL listener of the broker verifies the username and
// password, and the console then acts as that principal.
type LoginOptions struct {
	// Mechanisms lists the SASL mechanisms to try, in order: SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN.
	Mechanisms []string
	Broker     func() string // Broker returns the host:port of the SASL listener.
	// Dial connects to the SASL listener, including the TLS handshake if the listener requires it.
	Dial dialFunc
	// CheckTransport returns an error if the request's transport is not secure enough for a
	// password or a session. If nil, any transport is accepted.
	CheckTransport func(*http.Request) error
	// OnBehalfOf wraps each connection that Dial opens for a user at the IP address host, so that
	// host ACLs apply. It may be nil.
	OnBehalfOf func(nc net.Conn, user, host string) net.Conn
	// WatchUser is called before a login. It returns a function that reports whether the user's
	// credential has been revoked since, which ends the session. It may be nil.
	WatchUser func(mechanism, user string) (revoked func() bool)
	Logger    *slog.Logger // Logger receives warnings about failed logins. It may be nil.
	// Audit receives the logins, logouts and write requests of users. It may be nil.
	Audit *slog.Logger
}

// sessionStore holds the sessions of logged-in users.
type sessionStore struct {
	mu sync.Mutex
	// byID maps session IDs, which are the cookie values, to sessions.
	byID        map[string]*session
	ended       []endedSession     // The latest maxSessions, oldest first.
	lastWarning time.Time          // When a failed login was last logged.
	basicLogins singleflight.Group // See withBasicAuth.
}

// endedSession lets the login form say why it is shown.
type endedSession struct{ id, reason string }

type session struct {
	// lazyClient is the user's Kafka client. It retains the password in order to reconnect.
	*lazyClient
	user string
	// host is the client's address. Authorization depends on it, so no other address may use the
	// session.
	host        string
	revoked     func() bool // Reports whether the credential was changed or deleted; may be nil.
	createdAt   time.Time
	lastUsed    time.Time
	expiryTimer *time.Timer
	closed      chan struct{} // Closed when the session ends.
	basicHash   [32]byte      // It is zero unless withBasicAuth has created the session.
}

// cookieName returns the session cookie's name. It includes the port because browsers share cookies
// between all ports of a host, which may run several brokers.
func cookieName(r *http.Request) string { return "minikafka" + (&url.URL{Host: r.Host}).Port() }

// touchSession returns the request's session and resets its idle timeout. It returns nil if there
// is no session.
func (c *Console) touchSession(r *http.Request) *session {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return nil
	}
	now := c.now()
	c.sessions.mu.Lock()
	s := c.sessions.byID[cookie.Value]
	if s == nil || !sameHost(s.host, clientHost(r)) {
		c.sessions.mu.Unlock()
		return nil
	}
	// The timer alone would miss the time for which the host was suspended.
	isIdle := now.Sub(s.lastUsed) >= sessionIdleTimeout && !s.inUse()
	hasExpired := isIdle || now.Sub(s.createdAt) >= sessionMaxLifetime
	if !hasExpired {
		s.resetExpiry(now)
	}
	c.sessions.mu.Unlock()
	if hasExpired {
		c.closeSession(cookie.Value, reasonExpired)
		return nil
	}
	return s
}

// now returns the time without its monotonic reading, which stands still while the host is suspended.
func (c *Console) now() time.Time { return c.opts.Now().Round(0) }

// sameHost reports whether two addresses are equal, or both loopback: a browser can resolve
// localhost to IPv4 and IPv6 alternately.
func sameHost(a, b string) bool {
	if a == b {
		return true
	}
	return net.ParseIP(a).IsLoopback() && net.ParseIP(b).IsLoopback()
}

// checkSession returns an error if s may no longer be used, or not over r's transport. It closes a
// session whose credential has been revoked.
func (c *Console) checkSession(s *session, r *http.Request) error {
	if s.revoked != nil && s.revoked() {
		c.closeSessionOf(r, reasonRevoked)
		return credentialsChangedError(s.user)
	}
	select {
	case <-s.closed:
		return httpErrorf(http.StatusUnauthorized, "the console session has ended; log in again")
	default:
	}
	return c.opts.Login.requireSecureTransport(r)
}

func credentialsChangedError(user string) error {
	return httpErrorf(http.StatusUnauthorized, "credentials for %s were changed or deleted; log in again", user)
}

// audit logs an event of a logged-in user.
func (c *Console) audit(host, user, message string, attrs ...any) {
	if l := c.opts.Login; l != nil && l.Audit != nil && user != "" {
		l.Audit.Info(message, append([]any{"principal", "User:" + user, "host", host}, attrs...)...)
	}
}

// resetExpiry restarts the idle timeout, capped at the session's maximum lifetime.
func (s *session) resetExpiry(now time.Time) {
	s.lastUsed = now
	s.expiryTimer.Reset(min(sessionIdleTimeout, s.createdAt.Add(sessionMaxLifetime).Sub(now)))
}

// expireSession closes a session whose timer has fired. A session with a request in flight, such as
// a long export, is extended up to its maximum lifetime.
func (c *Console) expireSession(id string) {
	c.sessions.mu.Lock()
	s := c.sessions.byID[id]
	busy := s != nil && c.now().Sub(s.createdAt) < sessionMaxLifetime && s.inUse()
	if busy {
		s.resetExpiry(c.now())
	}
	c.sessions.mu.Unlock()
	if !busy {
		c.closeSession(id, reasonExpired)
	}
}

// Reasons for closing a session, as they appear in the audit log.
const (
	reasonLogout   = "logout"
	reasonRevoked  = "revoked"
	reasonExpired  = "expired"
	reasonEvicted  = "evicted"
	reasonReplaced = "replaced"
	reasonShutdown = "shutdown"
)

// closeSession ends and audits a session, if it exists. Its requests and streams fail.
func (c *Console) closeSession(id, reason string) {
	c.sessions.mu.Lock()
	s := c.sessions.byID[id]
	delete(c.sessions.byID, id)
	if s != nil {
		excess := max(0, len(c.sessions.ended)+1-maxSessions)
		c.sessions.ended = append(slices.Delete(c.sessions.ended, 0, excess), endedSession{id, reason})
	}
	c.sessions.mu.Unlock()
	if s != nil {
		c.audit(s.host, s.user, "Console logout", "reason", reason)
		close(s.closed)
		s.expiryTimer.Stop()
		s.close()
	}
}

// closeSessionOf closes the session in the cookie of r, if there is one.
func (c *Console) closeSessionOf(r *http.Request, reason string) {
	if cookie, err := r.Cookie(cookieName(r)); err == nil {
		c.closeSession(cookie.Value, reason)
	}
}

// endReason returns the reason why the session in the cookie of r was closed, or "" if that is unknown.
func (s *sessionStore) endReason(r *http.Request) string {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ended := range s.ended {
		if ended.id == cookie.Value {
			return ended.reason
		}
	}
	return ""
}

// createSession registers a new session and returns its ID.
func (c *Console) createSession(s *session) string {
	id, now := rand.Text(), c.now()
	c.sessions.mu.Lock()
	evicted := c.sessions.evictionCandidate(s.user)
	s.createdAt, s.lastUsed, s.expiryTimer = now, now, time.AfterFunc(sessionIdleTimeout, func() {
		c.expireSession(id)
	})
	s.closed = make(chan struct{})
	c.sessions.byID[id] = s
	c.sessions.mu.Unlock()
	c.closeSession(evicted, reasonEvicted)
	return id
}

// evictionCandidate returns the ID of the session to evict when user logs in, or "" if no limit is
// reached. A user at the per-user limit loses one of their own sessions.
func (s *sessionStore) evictionCandidate(user string) string {
	ids := slices.SortedFunc(maps.Keys(s.byID), func(a, b string) int {
		return s.byID[a].lastUsed.Compare(s.byID[b].lastUsed)
	})
	userSessions := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return s.byID[id].user != user })
	switch {
	case len(userSessions) >= maxSessionsPerUser:
		return userSessions[0]
	case len(ids) >= maxSessions:
		return ids[0]
	}
	return ""
}

type sessionResponse struct {
	User string `json:"user"` // User is the username, or empty if the caller is not logged in.
	// Login reports whether console login is enabled.
	Login bool `json:"login"`
	// DeniedReason explains why the caller has no read access. It is empty if access is allowed.
	DeniedReason string `json:"deniedReason"`
	// ReadOnlyReason explains why the caller cannot make changes. It is empty if the caller can.
	ReadOnlyReason string `json:"readOnlyReason"`
	// EndReason says why the caller's session has ended, such as "revoked". It is empty if that is unknown.
	EndReason string `json:"endReason,omitempty"`
	// Cluster names the cluster of a Remote console, and Absent the features that it lacks.
	Cluster string   `json:"cluster,omitempty"`
	Absent  []string `json:"absent,omitempty"`
	// HasConnect is true if the console has the URL of Kafka Connect.
	HasConnect bool `json:"hasConnect,omitempty"`
}

// handleGetSession returns the caller's identity and access level. It requires no login, because
// the UI uses it to decide which page to render.
func (c *Console) handleGetSession(w http.ResponseWriter, r *http.Request) {
	v := sessionResponse{Login: c.opts.Login != nil, Absent: c.opts.Remote.absentFeatures()}
	if c.opts.Remote != nil {
		v.Cluster = c.opts.Remote.Name
	}
	caller, err := c.identifyCaller(r)
	if err != nil {
		v.DeniedReason = err.Error()
	} else {
		v.User = caller.user
		v.HasConnect = c.opts.Connect != nil
		v.ReadOnlyReason = admin.ErrorMessage(caller.readOnlyErr)
	}
	v.EndReason = c.sessions.endReason(r)
	writeJSON(w, http.StatusOK, v)
}

// handleLogin authenticates the user and creates a session. Cross-site pages cannot call it,
// because the CORS preflight is never approved.
func (c *Console) handleLogin(w http.ResponseWriter, r *http.Request) {
	s, err := c.authenticate(r)
	if err != nil {
		writeError(w, err)
		return
	}
	c.closeSessionOf(r, reasonReplaced)
	http.SetCookie(w, newSessionCookie(r, c.createSession(s), 0))
	c.audit(s.host, s.user, "Console login")
	writeJSON(w, http.StatusOK, resourceNameResponse{s.user})
}

// handleLogout closes the caller's session and clears the cookie.
func (c *Console) handleLogout(w http.ResponseWriter, r *http.Request) {
	c.closeSessionOf(r, reasonLogout)
	http.SetCookie(w, newSessionCookie(r, "", -1))
	writeJSON(w, http.StatusOK, struct{}{})
}

// newSessionCookie returns an HttpOnly, SameSite=Strict session cookie. Browsers still send it to
// every port of this host.
func newSessionCookie(r *http.Request, value string, age int) *http.Cookie {
	//nolint:gosec // browsers drop Secure cookies on plain HTTP
	return &http.Cookie{
		Name:     cookieName(r),
		Value:    value,
		Path:     "/",
		MaxAge:   age,
		HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
		Secure:   OverTLS(r),
	}
}

// OverTLS reports whether the client uses TLS. Behind a trusted proxy, the HTTP server must set
// r.URL.Scheme and r.RemoteAddr from the forwarding headers, which this package ignores.
func OverTLS(r *http.Request) bool { return r.URL.Scheme == "https" }

// authenticate verifies the request's username and password against the SASL listener and returns a
// session for that user.
func (c *Console) authenticate(r *http.Request) (*session, error) {
	l := c.opts.Login
	if l == nil {
		return nil, httpErrorf(http.StatusNotFound,
			"login is disabled: the broker has no listener with SCRAM or PLAIN, or minikafka.http.login.enable is false")
	}
	if err := l.requireSecureTransport(r); err != nil {
		return nil, err
	}
	var credentials struct {
		User     string `json:"user"`
		Password string `json:"password"`
	}
	if err := decodeJSONBody(r, &credentials); err != nil {
		return nil, err
	}
	return c.verifyPassword(r, credentials.User, credentials.Password)
}

// verifyPassword returns a session for a user whom the SASL listener accepts.
func (c *Console) verifyPassword(r *http.Request, user, password string) (*session, error) {
	l := c.opts.Login
	if user == "" || password == "" {
		return nil, httpErrorf(http.StatusBadRequest, "user and password are required")
	}
	release, err := c.acquireLoginPermit(r)
	if err != nil {
		return nil, err
	}
	defer release()
	// Ignore cancellation of the HTTP request. Otherwise an attacker could disconnect to start the
	// next login attempt without waiting for the broker's failed-authentication delay.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), requestTimeout)
	defer cancel()
	for _, name := range l.Mechanisms {
		s := l.newSession(name, user, password, clientHost(r))
		err := s.ping(ctx)
		if err == nil {
			return s, nil
		}
		s.close()
		if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			return nil, err
		}
	}
	c.sessions.mu.Lock()
	defer c.sessions.mu.Unlock()
	// Rate-limit the warning so that a brute-force attack cannot fill the disk.
	if l.Logger != nil && time.Since(c.sessions.lastWarning) > time.Second {
		c.sessions.lastWarning = time.Now()
		l.Logger.Warn("console login failed", "remote", r.RemoteAddr)
	}
	return nil, httpErrorf(http.StatusUnauthorized, "invalid username or password")
}

// newSession returns a session whose credentials have not been verified yet.
func (l *LoginOptions) newSession(mechanism, user, password, host string) *session {
	s := &session{user: user, host: host}
	dial := l.Dial
	if l.WatchUser != nil {
		s.revoked = l.WatchUser(mechanism, user)
	}
	if l.OnBehalfOf != nil {
		dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := l.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return l.OnBehalfOf(nc, user, host), nil
		}
	}
	s.lazyClient = &lazyClient{idleTimeout: clientIdleTimeout, newClient: func(opts ...kgo.Opt) (*kgo.Client, error) {
		login, err := properties.Login{Mechanism: mechanism, Username: user, Password: password}.SASL()
		if err != nil {
			return nil, err
		}
		return newClient(l.Broker(), dial, append(opts, kgo.SASL(login))...)
	}}
	return s
}

// requireSecureTransport returns a 403 error if a password in the request could be intercepted.
func (l *LoginOptions) requireSecureTransport(r *http.Request) error {
	if l == nil || l.CheckTransport == nil {
		return nil
	}
	if err := l.CheckTransport(r); err != nil {
		return &httpError{http.StatusForbidden, err.Error()}
	}
	return nil
}

// acquireLoginPermit waits until fewer than maxConcurrentLogins login attempts are in progress. The
// caller must call release when its attempt finishes.
func (c *Console) acquireLoginPermit(r *http.Request) (release func(), err error) {
	dequeue, ok := c.loginsByClient.TryAcquire(clientHost(r))
	if !ok {
		return nil, httpErrorf(http.StatusTooManyRequests,
			"too many concurrent login attempts from this address; retry later")
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	select {
	case c.loginPermits <- struct{}{}:
		return func() { <-c.loginPermits; dequeue() }, nil
	case <-ctx.Done():
		dequeue()
		return nil, httpErrorf(http.StatusServiceUnavailable, "too many concurrent login attempts; retry later")
	}
}

// ping connects to a broker, which verifies the client's credentials.
func (lc *lazyClient) ping(ctx context.Context) error {
	client, release, err := lc.acquire()
	if err != nil {
		return err
	}
	defer release()
	return client.Ping(ctx)
}
