package broker

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/security"
)

// door is what a listener wants of those who come in.
type door struct {
	listener config.Listener
	config   func() *config.Values // the node's, with dynamic broker configs applied
	log      *slog.Logger
	rules    security.MappingRules
	// mechanisms are those of SASL; nil: nobody has to log in.
	mechanisms *security.Mechanisms

	// With TLS: base is what connections begin with, and has them ask for current. A new certificate is a swap of current:
	// nobody is cut off.
	base    *tls.Config
	current atomic.Pointer[tls.Config]
	looked  atomic.Int64 // when the files were looked at last, in Unix nanoseconds
	warned  atomic.Int64 // when the log said last that the certificate ends, in Unix nanoseconds
	mu      sync.Mutex   // around a reload
	files   map[string]fileState
}

// fileState tells whether a file has changed.
type fileState struct {
	size     int64
	modified time.Time
}

// authenticationTimeout is for everything between a connection's first byte and its first request: after a restart thousands
// of clients come at once.
const authenticationTimeout = 30 * time.Second

// lookAtStores is how long a new file of certificates may go unnoticed.
const lookAtStores = time.Second

// endsSoon is how long before the end of a certificate the log speaks of it, once a day.
const endsSoon = 30 * 24 * time.Hour

// newDoor is nil where everybody is let in and nothing is asked.
func (b *Broker) newDoor(l config.Listener) (d *door, err error) {
	if l.Protocol == config.Plaintext {
		return nil, nil
	}
	d = &door{listener: l, config: b.values.Load, log: b.o.Logger.With("listener", l.Name)}
	if l.Protocol != config.SSL {
		if d.mechanisms, err = security.NewMechanisms(b.o.Config, l.Name, security.Sources{Users: b.scramCredential, Token: b.delegationToken, Fetch: fetchKeys}); err != nil {
			return nil, err
		}
	}
	if l.Protocol != config.SASLPlaintext {
		err = d.readStores()
	}
	return d, err
}

func (d *door) readStores() (err error) {
	view := d.config().Listener(d.listener.Name, "")
	if d.rules, err = security.ParseMappingRules(config.Get(view, config.SSLPrincipalMappingRules)); err != nil {
		return err
	}
	d.files = filesOf(view)
	loaded, err := security.ServerTLS(view, config.ClientAuth(d.config(), d.listener), os.ReadFile)
	if err != nil {
		return err
	}
	if loaded.ClientAuth != tls.NoClientCert && loaded.ClientCAs == nil {
		d.log.Warn("clients get in with a certificate of any authority that this system trusts: name your own in ssl.truststore.location")
	}
	d.current.Store(loaded)
	d.base = &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: d.forClient}
	d.warnOfEnd(time.Now())
	return nil
}

// certificate is what clients are shown now.
func (d *door) certificate() *x509.Certificate { return d.current.Load().Certificates[0].Leaf }

// firstToEnd is one of the certificates that clients are shown: a store may have several, for other names or algorithms.
func firstToEnd(c *tls.Config) *x509.Certificate {
	return slices.MinFunc(c.Certificates, func(a, b tls.Certificate) int { return a.Leaf.NotAfter.Compare(b.Leaf.NotAfter) }).Leaf
}

// warnOfEnd says in time that clients, and other nodes, will not trust this node any more.
func (d *door) warnOfEnd(now time.Time) {
	c, last := firstToEnd(d.current.Load()), d.warned.Load()
	if c.NotAfter.Sub(now) < endsSoon && now.Sub(time.Unix(0, last)) > 24*time.Hour && d.warned.CompareAndSwap(last, now.UnixNano()) {
		d.log.Warn("from then on nobody trusts the certificate: replace the file in ssl.keystore.location, a restart is not needed",
			"until", c.NotAfter, "name", security.DistinguishedName(c))
	}
}

func (d *door) forClient(*tls.ClientHelloInfo) (*tls.Config, error) { return d.present(), nil }

// present is what is in the files now, or was a moment ago.
func (d *door) present() *tls.Config {
	now := time.Now()
	if last := d.looked.Load(); now.UnixNano()-last > int64(lookAtStores) && d.looked.CompareAndSwap(last, now.UnixNano()) {
		d.reload(false)
		d.warnOfEnd(now)
	}
	return d.current.Load()
}

// filesOf is how the stores' files are now.
func filesOf(view *config.Values) map[string]fileState {
	files := map[string]fileState{}
	for _, name := range []string{config.Get(view, config.SSLKeystoreLocation), config.Get(view, config.SSLTruststoreLocation)} {
		if info, err := os.Stat(name); err == nil {
			files[name] = fileState{info.Size(), info.ModTime()}
		}
	}
	return files
}

// reload reads the stores when their files have changed, or the configuration has. What is no good leaves everything as it was.
func (d *door) reload(configured bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	view := d.config().Listener(d.listener.Name, "")
	files := filesOf(view)
	changed := len(files) != len(d.files)
	for name, state := range files {
		changed = changed || d.files[name] != state
	}
	if !changed && !configured {
		return
	}
	d.files = files
	next, err := security.ServerTLS(view, config.ClientAuth(d.config(), d.listener), os.ReadFile)
	if err != nil {
		d.log.Warn("the new certificates cannot be used, the old ones stay", "error", err)
		return
	}
	old := d.current.Load()
	if why := security.Renamed(view, old, next); why != "" {
		d.log.Warn("the new certificate is not taken, the old one stays", "reason", why)
		return
	}
	d.current.Store(next)
	if leaf := d.certificate(); !leaf.Equal(old.Certificates[0].Leaf) {
		d.warned.Store(0)
		d.log.Info("a new certificate is in use", "name", security.DistinguishedName(leaf), "until", leaf.NotAfter)
	}
}

// refused ends a connection whose peer did not say, or prove, who it is.
type refused struct{ err error }

func (r *refused) Error() string { return "authentication failed: " + r.err.Error() }
func (r *refused) Unwrap() error { return r.err }

// quiet lets through one line of a kind in a second. A client that tries passwords by the thousand must not fill the disk.
type quiet struct {
	mu     sync.Mutex
	last   time.Time
	hidden int
}

// line says whether a line may be written, and how many were not since the last one.
func (q *quiet) line(now time.Time) (hidden int, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Sub(q.last) < time.Second {
		q.hidden++
		return 0, false
	}
	hidden, q.last, q.hidden = q.hidden, now, 0
	return hidden, true
}

// enter has the peer say who it is, on the connection's own goroutine and in time.
func (c *conn) enter() error {
	if c.door == nil {
		return nil
	}
	if err := c.frames.await(c.srv.limits.login); err != nil {
		return err
	}
	if secure, ok := c.nc.(*tls.Conn); ok {
		if err := c.shakeHands(secure); err != nil {
			return err
		}
	}
	if c.door.mechanisms == nil {
		return nil
	}
	c.login = &login{}
	return c.authenticate()
}

func (c *conn) shakeHands(secure *tls.Conn) error {
	if err := secure.SetWriteDeadline(time.Now().Add(c.srv.limits.login)); err != nil {
		return err
	}
	err := secure.Handshake()
	switch {
	case c.frames.isInterrupted():
		return errInterrupted
	case ordinaryEnd(err) && !errors.Is(err, os.ErrDeadlineExceeded):
		return err // a port scan, a health check
	case err != nil:
		return &refused{fmt.Errorf("SSL handshake failed: %w", err)}
	}
	if peer := secure.ConnectionState().PeerCertificates; len(peer) > 0 && c.door.listener.Protocol == config.SSL {
		name, err := c.door.rules.Name(security.DistinguishedName(peer[0]))
		if err != nil {
			return &refused{err}
		}
		c.principal = "User:" + name
	}
	return nil
}

// hangUp says goodbye where TLS wants that and it takes no wait, and closes the connection.
func (c *conn) hangUp() {
	if secure, ok := c.nc.(*tls.Conn); ok && c.answers.sink.to.idle() {
		_ = secure.CloseWrite()
	}
	_ = c.tcp.Close()
}

// open says whether anybody on another machine may come in through a listener without proving who it is.
func open(l config.Listener, d *door, ln net.Listener, clientAuth string) bool {
	address, ok := ln.Addr().(*net.TCPAddr)
	return ok && !address.IP.IsLoopback() && (l.Protocol == config.Plaintext || l.Protocol == config.SSL && clientAuth != "required" ||
		d != nil && d.mechanisms != nil && d.mechanisms.Unsecured())
}
