package network

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/security"
)

// fileState tells whether a file has changed.
type fileState struct {
	size     int64
	modified time.Time
}

// lookAtStores is how long a new file of certificates may go unnoticed.
const lookAtStores = time.Second

// endsSoon is how long before the end of a certificate the log speaks of it, once a day.
const endsSoon = 30 * 24 * time.Hour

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

// ReloadTLS reloads the keystores and truststores of all TLS listeners after a config change.
func (s *Server) ReloadTLS() {
	for _, l := range s.allListeners() {
		if l.door != nil && l.door.base != nil {
			l.door.reload(true)
		}
	}
}
