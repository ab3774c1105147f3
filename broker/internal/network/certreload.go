package network

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/health"
)

// fileState holds the attributes used to detect that a keystore or truststore file has changed.
type fileState struct {
	size     int64
	modified time.Time
}

// certCheckInterval is the minimum interval between checks for changed certificate files.
const certCheckInterval = time.Second

// certExpiryWarningPeriod is how long before a certificate expires the daily warnings start.
const certExpiryWarningPeriod = 30 * 24 * time.Hour

func (sec *listenerSecurity) initTLS() (err error) {
	view := sec.config().Listener(sec.listener.Name, "")
	sec.principalRules, err = security.ParseMappingRules(config.Get(view, config.SSLPrincipalMappingRules))
	if err != nil {
		return err
	}
	if err := sec.initStores(); err != nil {
		return err
	}
	if skipped := security.UnsupportedTLSEntries(view); len(skipped) > 0 {
		sec.log.Warn("skipping unsupported entries of ssl.enabled.protocols and ssl.cipher.suites", "entries", skipped)
	}
	sec.baseTLS = &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: sec.getConfigForClient}
	sec.warnIfCertExpiring(time.Now())
	return nil
}

// initStores loads the keystore and truststore for the first time.
func (sec *listenerSecurity) initStores() error {
	sec.files = statCertificateFiles(sec.config().Listener(sec.listener.Name, ""))
	loaded, err := sec.loadStores(sec.config())
	sec.stores.Store(loaded)
	if err == nil && loaded.locked != nil {
		sec.log.Warn("failed to read the truststore; rejecting the certificates of all peers", "error", loaded.locked)
	}
	if err == nil {
		sec.warnOfSkippedCertificates(loaded)
	}
	return err
}

func (sec *listenerSecurity) warnOfSkippedCertificates(s *tlsStores) {
	for _, reason := range security.SkippedCertificates(s.view, s.readFile) {
		sec.log.Warn("skipping unusable certificates; handshakes that need them will fail", "reason", reason)
	}
}

// earliestExpiringCert returns the leaf certificate in c that expires first. A keystore may hold
// several, for different host names or key algorithms.
func earliestExpiringCert(c *tls.Config) *x509.Certificate {
	return slices.MinFunc(c.Certificates, func(a, b tls.Certificate) int {
		return a.Leaf.NotAfter.Compare(b.Leaf.NotAfter)
	}).Leaf
}

// warnIfCertExpiring logs a warning, at most once a day, if a certificate has expired or expires
// soon.
func (sec *listenerSecurity) warnIfCertExpiring(now time.Time) {
	c := earliestExpiringCert(sec.stores.Load().server)
	last := sec.lastExpiryWarning.Load()
	if c.NotAfter.Sub(now) < certExpiryWarningPeriod &&
		now.Sub(time.Unix(0, last)).Abs() > 24*time.Hour &&
		sec.lastExpiryWarning.CompareAndSwap(last, now.UnixNano()) {
		state := "expires soon"
		if now.After(c.NotAfter) {
			state = "has expired"
		}
		sec.log.Warn("TLS certificate "+state+"; replace the file at ssl.keystore.location (no restart needed)",
			"notAfter", c.NotAfter, "name", security.DistinguishedName(c))
	}
}

func (sec *listenerSecurity) getConfigForClient(*tls.ClientHelloInfo) (*tls.Config, error) {
	return sec.currentTLSConfig(), nil
}

// currentTLSConfig returns the server configuration of currentStores.
func (sec *listenerSecurity) currentTLSConfig() *tls.Config { return sec.currentStores().server }

// currentStores returns the accepted keystore and truststore, first reloading changed files if
// certCheckInterval has elapsed.
func (sec *listenerSecurity) currentStores() *tlsStores {
	now := time.Now()
	last := sec.lastFileCheck.Load()
	// The elapsed time is negative if the clock moved backward.
	if now.Sub(time.Unix(0, last)).Abs() > certCheckInterval && sec.lastFileCheck.CompareAndSwap(last, now.UnixNano()) {
		sec.reloadCertificates(false)
		if !sec.outboundOnly {
			sec.warnIfCertExpiring(now)
		}
	}
	return sec.stores.Load()
}

// statCertificateFiles returns the current state of the keystore and truststore files, by path.
func statCertificateFiles(view *config.Values) map[string]fileState {
	files := map[string]fileState{}
	for _, name := range []string{
		config.Get(view, config.SSLKeystoreLocation), config.Get(view, config.SSLTruststoreLocation),
	} {
		if info, err := os.Stat(name); err == nil {
			files[name] = fileState{info.Size(), info.ModTime()}
		}
	}
	return files
}

// reloadCertificates reloads the keystore and truststore if their files have changed or force is
// set. If the new files are invalid or rejected, the current ones stay in use.
func (sec *listenerSecurity) reloadCertificates(force bool) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	v := sec.config()
	files := statCertificateFiles(v.Listener(sec.listener.Name, ""))
	requested := force || !maps.Equal(files, sec.files)
	if !requested && !sec.rejected {
		return
	}
	sec.files = files
	sec.rejected = false
	next, err := sec.loadStores(v)
	if err != nil {
		sec.rejected = true
		if requested {
			sec.log.Warn("failed to reload TLS certificates; keeping the current certificates", "error", err)
		}
		sec.recordUnusedFiles(err)
		return
	}
	if err := sec.checkReplacement(next); err != nil {
		sec.rejected = true
		if requested {
			sec.log.Warn("rejected new TLS keystore and truststore; keeping the current ones", "reason", err)
		}
		sec.recordUnusedFiles(err)
		return
	}
	sec.unusedFiles.Store(nil)
	old := sec.stores.Swap(next)
	sec.warnOfSkippedCertificates(next)
	if leaf := next.leaf(); leaf != nil && !leaf.Equal(old.leaf()) {
		sec.lastExpiryWarning.Store(0)
		sec.log.Info("reloaded TLS certificate", "name", security.DistinguishedName(leaf), "notAfter", leaf.NotAfter)
	}
}

func (sec *listenerSecurity) recordUnusedFiles(err error) {
	sec.unusedFiles.Store(&health.RejectedTLSFiles{
		Listener: sec.listener.Name, Reason: sec.config().RedactError(err).Error(),
		NeedsRestart: IsIdentityChange(err),
	})
}

// recordStaticFiles updates staticFiles, and logs a new fault.
func (sec *listenerSecurity) recordStaticFiles() {
	v := sec.config()
	err := v.RedactError(sec.checkStaticStores(v))
	if err == nil {
		sec.staticFiles.Store(nil)
		return
	}
	fault := &health.RejectedTLSFiles{Listener: sec.listener.Name, Reason: err.Error(), Overridden: true}
	if sec.staticFiles.Swap(fault) == nil {
		sec.log.Warn("static TLS files that a dynamic config overrides are unusable; correct them before a restart",
			"error", err)
	}
}

// CheckHealth adds the listeners whose TLS files were rejected or are unreadable to n. It also starts a check of the
// files in the background, because a listener without new connections would notice neither a fault nor its correction.
func (s *Server) CheckHealth(n *health.Node) {
	for _, sec := range s.tlsListeners() {
		for _, rejected := range []*health.RejectedTLSFiles{sec.unusedFiles.Load(), sec.staticFiles.Load()} {
			if rejected != nil {
				n.RejectedTLSFiles = append(n.RejectedTLSFiles, *rejected)
			}
		}
		stores := sec.stores.Load()
		if stores.locked != nil && !sec.outboundOnly && stores.server.ClientAuth != tls.NoClientCert {
			n.UnreadableTruststores = append(n.UnreadableTruststores, sec.listener.Name)
		}
		if sec.isPolling.CompareAndSwap(false, true) {
			go func() {
				defer sec.isPolling.Store(false)
				sec.currentStores()
				if time.Since(sec.lastStaticCheck) > certCheckInterval {
					sec.recordStaticFiles()
					sec.lastStaticCheck = time.Now()
				}
			}()
		}
	}
}

// tlsListeners returns everything that holds a keystore and truststore: the bound TLS listeners, the
// HTTP server and the TLS listeners of other nodes that this node only connects to.
func (s *Server) tlsListeners() (all []*listenerSecurity) {
	for _, l := range s.allListeners() {
		if l.security != nil && l.security.baseTLS != nil {
			all = append(all, l.security)
		}
	}
	if sec := s.https.Load(); sec != nil {
		all = append(all, sec)
	}
	for _, sec := range s.outbound.Range {
		all = append(all, sec.(*listenerSecurity))
	}
	return all
}

// reloadTLS reloads all keystores and truststores after a config change.
func (s *Server) reloadTLS() {
	for _, sec := range s.tlsListeners() {
		sec.reloadCertificates(true)
	}
}
