package network

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/limit"
	"minikafka/internal/server/security"
)

const (
	// loginCacheTime is the time for which a verified password or token is not verified again. Revocation of
	// a SCRAM credential and the expiry of a token take effect immediately.
	loginCacheTime  = time.Minute
	maxCachedLogins = 4096
	// maxConcurrentLogins limits the verifications in progress. Each address has one, which it keeps during
	// the delay after a failure. loginQueueTimeout limits the wait for it.
	maxConcurrentLogins = 16
	loginQueueTimeout   = 4 * time.Second
)

var errInvalidLogin = errors.New("invalid credentials")

// HTTPAuthenticator authenticates the clients of an HTTP API with the settings of the broker listeners. A client
// gets a principal only if it could get that principal as a Kafka client. It is safe for concurrent use.
type HTTPAuthenticator struct {
	server *Server
	// name stands for the listener in the audit log.
	name string
	// isLocal reports whether a request comes from the broker's host.
	isLocal  func(*http.Request) bool
	attempts *limit.Keyed
	// secret keys the hashes in logins, so that the process memory has no fast hash of a password.
	secret []byte

	mu     sync.Mutex
	logins map[loginKey]login
}

type loginKey struct {
	listener *listener
	hash     [sha256.Size]byte // Of the Authorization header.
}

// login is a verified Authorization header.
type login struct {
	identity  *security.Identity
	mechanism string
	expires   time.Time
}

// NewHTTPAuthenticator returns an authenticator for requests whose RemoteAddr, URL.Scheme and TLS describe the
// original client. It may be used once the node has joined the quorum.
func (s *Server) NewHTTPAuthenticator(name string, isLocal func(*http.Request) bool) *HTTPAuthenticator {
	return &HTTPAuthenticator{
		server: s, name: name, isLocal: isLocal, attempts: limit.NewKeyed(maxConcurrentLogins, 1),
		secret: []byte(rand.Text()), logins: map[loginKey]login{},
	}
}

// httpClient is what is known about the sender of a request before it is authenticated.
type httpClient struct {
	host    string
	isLocal bool
	chain   []*x509.Certificate
}

// Authenticate returns the client of r. It tries the Authorization header, the client certificate and anonymous
// access, in that order. The header is ignored if no listener uses SASL. The error is safe to send to the client.
func (a *HTTPAuthenticator) Authenticate(r *http.Request) (security.Client, error) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	c := httpClient{host: security.FormatACLHost(host), isLocal: a.isLocal(r)}
	if r.TLS != nil {
		c.chain = r.TLS.PeerCertificates
	}
	all := a.server.Broker.snapshot()
	reachable := a.reachableListeners(all, r, c.isLocal)
	client := security.Client{Host: c.host}
	var err error
	if r.Header.Get("Authorization") != "" && slices.ContainsFunc(all, (*listener).usesSASL) {
		client.Principal, err = a.verifyHeader(r, c, reachable)
		return client, err
	}
	client.Principal, err = a.verifyCertificate(c, reachable)
	if client.Principal == "" && err == nil {
		client.Principal = security.Anonymous
		err = a.checkAnonymous(c, all, reachable)
	}
	return client, err
}

func (l *listener) usesSASL() bool { return l.security != nil && l.security.mechanisms != nil }

func (l *listener) requiresAuthentication() bool {
	return l.usesSASL() || l.requiresClientCertificate()
}

func (l *listener) boundIP() net.IP {
	if address, ok := l.addr().(*net.TCPAddr); ok {
		return address.IP
	}
	return nil
}

// reachableListeners returns the listeners to which the sender of r could connect. A firewall commonly protects
// the inter-broker listener, so a remote client of a secured node counts as reaching it only if there is no other.
func (a *HTTPAuthenticator) reachableListeners(all []*listener, r *http.Request, isLocal bool) []*listener {
	if isLocal {
		return all
	}
	received, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	reachable := slices.DeleteFunc(slices.Clone(all), func(l *listener) bool {
		ip := l.boundIP()
		acceptsAddress := ip.IsUnspecified() || (received != nil && received.IP.Equal(ip))
		return ip.IsLoopback() || !acceptsAddress
	})
	if len(reachable) > 1 && slices.ContainsFunc(all, (*listener).requiresAuthentication) {
		reachable = slices.DeleteFunc(reachable, a.isInterBroker)
	}
	return reachable
}

func (a *HTTPAuthenticator) isInterBroker(l *listener) bool {
	return l.name == a.server.Broker.interBrokerListener
}

// checkAnonymous returns an error unless the client could use a listener without authentication. If another
// listener requires it, the inter-broker listener and those on loopback addresses count only as they do for the
// console: a sidecar or a port forward makes remote clients local.
func (a *HTTPAuthenticator) checkAnonymous(c httpClient, all, reachable []*listener) error {
	isSecured := slices.ContainsFunc(all, (*listener).requiresAuthentication)
	trustsLocal := c.isLocal && config.Get(a.server.opts.StaticConfig, config.HTTPAnonymousConsoleEnable)
	for _, l := range reachable {
		isPrivate := a.isInterBroker(l) || l.boundIP().IsLoopback()
		if !l.requiresAuthentication() && (!isSecured || !isPrivate || trustsLocal) {
			return nil
		}
	}
	if isSecured {
		return errors.New("send the password, token or client certificate that you use as a Kafka client")
	}
	return errors.New("the broker does not serve Kafka clients on this address; " +
		"connect from its host via localhost, or add the address to the config listeners")
}

// verifyCertificate returns the principal of the client's certificate, or "" if no listener derives one from it.
func (a *HTTPAuthenticator) verifyCertificate(c httpClient, reachable []*listener) (principal string, err error) {
	if len(c.chain) == 0 {
		return "", nil
	}
	for _, l := range reachable {
		if l.configured.Protocol != config.SSL || l.security.stores.Load().server.ClientAuth == tls.NoClientCert {
			continue
		}
		var name string
		err = l.verifyChain(c.chain)
		if err == nil {
			name, err = l.security.principalRules.Username(security.DistinguishedName(c.chain[0]))
		}
		if err == nil {
			a.server.opts.Audit.LogLogin(&security.Client{Principal: "User:" + name, Host: c.host}, a.name, "SSL", "")
			return "User:" + name, nil
		}
	}
	if err != nil {
		a.server.opts.Audit.LogFailedLogin(c.host, a.name, "SSL", "")
		return "", fmt.Errorf("invalid client certificate: %w", err)
	}
	return "", nil
}

// verifyHeader returns the principal of a password or a bearer token.
func (a *HTTPAuthenticator) verifyHeader(r *http.Request, c httpClient, reachable []*listener) (string, error) {
	if !c.isLocal && r.URL.Scheme != "https" {
		return "", fmt.Errorf("credentials from another host are accepted only over HTTPS; "+
			"use an https:// address in %s, or add the proxy that terminates TLS to %s",
			config.SchemaRegistryListeners.Name(), config.HTTPTrustedProxies.Name())
	}
	listeners := slices.DeleteFunc(slices.Clone(reachable), func(l *listener) bool {
		if !l.usesSASL() {
			return true
		}
		return l.requiresClientCertificate() && l.verifyChain(c.chain) != nil
	})
	if len(listeners) == 0 {
		return "", errors.New("no SASL listener accepts this client; it may need a client certificate")
	}
	mac := hmac.New(sha256.New, a.secret)
	_, _ = mac.Write([]byte(r.Header.Get("Authorization")))
	hash := [sha256.Size]byte(mac.Sum(nil))
	found := a.findLogin(listeners, hash)
	if found.identity == nil {
		var err error
		found, err = a.logIn(r, c, listeners, hash)
		if err != nil {
			return "", err
		}
	}
	return "User:" + found.identity.Name, nil
}

// findLogin returns a cached login that is still valid, or the zero value.
func (a *HTTPAuthenticator) findLogin(listeners []*listener, hash [sha256.Size]byte) login {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, l := range listeners {
		found, ok := a.logins[loginKey{l, hash}]
		if !ok || time.Now().After(found.expires) {
			continue
		}
		if found.identity.StoredKey == nil { // Other credentials are not stored in the metadata.
			return found
		}
		current, _ := a.server.scramCredential(found.identity.StoredMechanism, found.identity.Name)
		if bytes.Equal(current.StoredKey, found.identity.StoredKey) {
			return found
		}
	}
	return login{}
}

// logIn verifies the Authorization header of r and caches the result. It delays a failure.
func (a *HTTPAuthenticator) logIn(
	r *http.Request, c httpClient, listeners []*listener, hash [sha256.Size]byte,
) (login, error) {
	ctx, cancel := context.WithTimeout(r.Context(), loginQueueTimeout)
	defer cancel()
	release, err := a.attempts.Acquire(ctx, c.host)
	if err != nil {
		return login{}, security.ErrLoginThrottled
	}
	defer release()
	if found := a.findLogin(listeners, hash); found.identity != nil { // A concurrent request has verified it.
		return found, nil
	}
	user, password, isBasic := r.BasicAuth()
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	audit := a.server.opts.Audit
	for _, l := range listeners {
		var found login
		if isBasic {
			found.identity, found.mechanism = l.security.mechanisms.VerifyPassword(user, password)
		} else if strings.EqualFold(scheme, "Bearer") {
			found.identity = l.security.mechanisms.VerifyToken(token)
			found.mechanism = security.OAuthBearer
		}
		if found.identity != nil && found.identity.Name != "*" { // That name is the ACL wildcard.
			audit.LogLogin(
				&security.Client{Principal: "User:" + found.identity.Name, Host: c.host},
				a.name, found.mechanism, "")
			a.storeLogin(loginKey{l, hash}, found)
			return found, nil
		}
	}
	audit.LogFailedLogin(c.host, a.name, "HTTP", user)
	// A client that hangs up must not shorten the delay.
	time.Sleep(config.Get(a.server.opts.Config(), config.ConnectionFailedAuthenticationDelayMs))
	return login{}, errInvalidLogin
}

func (a *HTTPAuthenticator) storeLogin(key loginKey, l login) {
	l.expires = time.Now().Add(loginCacheTime)
	if expires := cmp.Or(l.identity.Expires, l.expires); expires.Before(l.expires) {
		l.expires = expires
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for other := range a.logins {
		if len(a.logins) < maxCachedLogins {
			break
		}
		delete(a.logins, other)
	}
	a.logins[key] = l
}
