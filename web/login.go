package web

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/admin"
)

const (
	// loginsAtOnce are tried; others wait for them. The broker holds back its answer to a wrong one.
	loginsAtOnce = 4
	// loginsOfOne address wait or are tried, loginsOfProxy of all for which one machine asks, or says so: others do not wait behind them for long.
	loginsOfOne   = 2
	loginsOfProxy = 16
	// sessionsAtOnce there are, and so many of one user; another one ends the one that was used least lately.
	sessionsAtOnce = 100
	sessionsOfUser = 10
	// sessionIdle ends a session that nobody has used for so long, sessionTime each one.
	sessionIdle = time.Hour
	sessionTime = 12 * time.Hour
)

// Login is how people log in: with the user and the password of any Kafka client, which a listener of the broker's checks. The console
// is that user to the cluster then.
type Login struct {
	// Mechanisms are those that the listener has of SCRAM-SHA-512, SCRAM-SHA-256 and PLAIN.
	Mechanisms []string
	Broker     func() string // host:port of the listener
	Dial       dialer        // with TLS, if the listener wants it
	// Refuse says why no password may come by the way of a request. nil: each may.
	Refuse func(*http.Request) error
	Logger *slog.Logger // of log-ins that fail
}

// sessions are the people who have logged in.
type sessions struct {
	mu     sync.Mutex
	all    map[string]*session // by the value of their cookie
	warned time.Time           // of a log-in that failed
}

type session struct {
	*access // has the password: to connect anew
	user    string
	began   time.Time
	used    time.Time
	forget  *time.Timer
}

// cookieName has the port: browsers give the cookies of one broker to another one on the same host.
func cookieName(r *http.Request) string { return "minikafka" + (&url.URL{Host: r.Host}).Port() }

// session is that of the request's sender; nil: he has none.
func (c *Console) session(r *http.Request) *session {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return nil
	}
	c.sessions.mu.Lock()
	defer c.sessions.mu.Unlock()
	s := c.sessions.all[cookie.Value]
	if s != nil {
		s.used = time.Now()
		s.remember()
	}
	return s
}

// remember gives a session its time anew.
func (s *session) remember() { s.forget.Reset(min(sessionIdle, time.Until(s.began.Add(sessionTime)))) }

// idle ends a session whose time is over, unless it is for a request that goes on, as a long export.
func (c *Console) idle(id string) {
	c.sessions.mu.Lock()
	s := c.sessions.all[id]
	busy := s != nil && time.Since(s.began) < sessionTime && s.busy()
	if busy {
		s.remember()
	}
	c.sessions.mu.Unlock()
	if !busy {
		c.endSession(id)
	}
}

func (c *Console) endSession(id string) {
	c.sessions.mu.Lock()
	s := c.sessions.all[id]
	delete(c.sessions.all, id)
	c.sessions.mu.Unlock()
	if s != nil {
		s.forget.Stop()
		s.end()
	}
}

// beginSession returns what the cookie has.
func (c *Console) beginSession(user string, a *access) string {
	id, now := rand.Text(), time.Now()
	c.sessions.mu.Lock()
	surplus := c.sessions.surplus(user)
	c.sessions.all[id] = &session{a, user, now, now, time.AfterFunc(sessionIdle, func() { c.idle(id) })}
	c.sessions.mu.Unlock()
	c.endSession(surplus)
	return id
}

// surplus is the session that ends when a user begins another one: of his own, if he has many. "": none.
func (s *sessions) surplus(user string) string {
	ids := slices.SortedFunc(maps.Keys(s.all), func(a, b string) int { return s.all[a].used.Compare(s.all[b].used) })
	own := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return s.all[id].user != user })
	switch {
	case len(own) >= sessionsOfUser:
		return own[0]
	case len(ids) >= sessionsAtOnce:
		return ids[0]
	}
	return ""
}

type sessionView struct {
	User string `json:"user"` // "": nobody has logged in
	// Login says that one can log in.
	Login bool `json:"login"`
	// Refused says why the sender may see nothing as he is; "": he may.
	Refused string `json:"refused"`
	// ReadOnly says why he may change nothing; "": he may.
	ReadOnly string `json:"readOnly"`
}

// showSession is for everybody: the pages ask it what to show.
func (c *Console) showSession(w http.ResponseWriter, r *http.Request) {
	v := sessionView{Login: c.o.Login != nil}
	who, err := c.visitor(r)
	if err != nil {
		v.Refused = err.Error()
	} else {
		v.User, v.ReadOnly = who.user, admin.ErrorMessage(who.fixed)
	}
	write(w, http.StatusOK, v)
}

// logIn begins a session. Pages of other sites cannot send this: their browser would have to ask first, and gets no answer.
func (c *Console) logIn(w http.ResponseWriter, r *http.Request) {
	user, a, err := c.authenticate(r)
	if err != nil {
		fail(w, err)
		return
	}
	if old, err := r.Cookie(cookieName(r)); err == nil {
		c.endSession(old.Value)
	}
	http.SetCookie(w, cookieOf(r, c.beginSession(user, a), 0))
	write(w, http.StatusOK, named{user})
}

// logOut ends the sender's session, with an answer that says why if he has not asked for it.
func (c *Console) logOut(w http.ResponseWriter, r *http.Request, why error) {
	if cookie, err := r.Cookie(cookieName(r)); err == nil {
		c.endSession(cookie.Value)
	}
	http.SetCookie(w, cookieOf(r, "", -1))
	if why != nil {
		fail(w, why)
		return
	}
	write(w, http.StatusOK, struct{}{})
}

// cookieOf is what no script reads, and no other site has the browser send. Browsers send it to every port of this host, whoever listens there.
func cookieOf(r *http.Request, value string, age int) *http.Cookie {
	return &http.Cookie{Name: cookieName(r), Value: value, Path: "/", MaxAge: age, HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: OverTLS(r)} //nolint:gosec // without TLS a browser would drop one that is Secure
}

// OverTLS says that nobody on the way has read the request. Of a proxy's TLS only a header tells.
func OverTLS(r *http.Request) bool {
	return r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https"
}

// authenticate has the broker check the request's user and password.
func (c *Console) authenticate(r *http.Request) (user string, _ *access, _ error) {
	l := c.o.Login
	if l == nil {
		return "", nil, problemf(http.StatusNotFound, "there is no log-in: no listener of this broker asks for a password, or minikafka.http.login is false")
	}
	if err := l.overheard(r); err != nil {
		return "", nil, err
	}
	var who struct {
		User     string `json:"user"`
		Password string `json:"password"`
	}
	if err := body(r, &who); err != nil {
		return "", nil, err
	}
	if who.User == "" || who.Password == "" {
		return "", nil, problemf(http.StatusBadRequest, "a log-in has to have a user and a password")
	}
	leave, err := c.placeToLogIn(r)
	if err != nil {
		return "", nil, err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), requestTime) // who hangs up has his place no shorter
	defer cancel()
	for _, name := range l.Mechanisms {
		a := &access{idle: idleTime, newClient: func() (*kgo.Client, error) {
			return newClient(l.Broker(), l.Dial, kgo.SASL(mechanism(name, who.User, who.Password)))
		}}
		err := a.try(ctx)
		if err == nil {
			return who.User, a, nil
		}
		a.end()
		if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			return "", nil, err
		}
	}
	c.sessions.mu.Lock()
	defer c.sessions.mu.Unlock()
	if l.Logger != nil && time.Since(c.sessions.warned) > time.Second { // who tries passwords by the thousand must not fill the disk
		c.sessions.warned = time.Now()
		l.Logger.Warn("a log-in to the console failed", "remote", r.RemoteAddr, "forwarded", r.Header.Get("X-Forwarded-For"))
	}
	return "", nil, problemf(http.StatusUnauthorized, "the user or the password is wrong")
}

// overheard is an error where others could read a password in the request.
func (l *Login) overheard(r *http.Request) error {
	if l == nil || l.Refuse == nil {
		return nil
	}
	if err := l.Refuse(r); err != nil {
		return &problem{http.StatusForbidden, err.Error()}
	}
	return nil
}

// placeToLogIn is one of loginsAtOnce. leave must be called.
func (c *Console) placeToLogIn(r *http.Request) (leave func(), err error) {
	done, ok := c.tryEnqueueLogin(r)
	if !ok {
		return nil, problemf(http.StatusTooManyRequests, "other log-ins from your address are not over yet: try again")
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTime)
	defer cancel()
	select {
	case c.trying <- struct{}{}:
		return func() { <-c.trying; done() }, nil
	case <-ctx.Done():
		done()
		return nil, problemf(http.StatusServiceUnavailable, "too many people log in: try again")
	}
}

// tryEnqueueLogin takes a permit from both per-address login limits, or from neither.
func (c *Console) tryEnqueueLogin(r *http.Request) (release func(), ok bool) {
	peer, client := origin(r)
	releaseClient, ok := c.loginsByClient.TryAcquire(client)
	if !ok {
		return nil, false
	}
	releasePeer, ok := c.loginsByPeer.TryAcquire(peer)
	if !ok {
		releaseClient()
		return nil, false
	}
	return func() { releasePeer(); releaseClient() }, true
}

// try connects once.
func (a *access) try(ctx context.Context) error {
	client, done, err := a.connect()
	if err != nil {
		return err
	}
	defer done()
	return client.Ping(ctx)
}

func mechanism(name, user, password string) sasl.Mechanism {
	switch name {
	case "SCRAM-SHA-512":
		return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
	case "SCRAM-SHA-256":
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	}
	return plain.Auth{User: user, Pass: password}.AsMechanism()
}
