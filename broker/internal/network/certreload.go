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
	if sec.principalRules, err = security.ParseMappingRules(config.Get(view, config.SSLPrincipalMappingRules)); err != nil {
		return err
	}
	sec.files = statCertificateFiles(view)
	loaded, err := security.ServerTLS(view, config.ClientAuth(sec.config(), sec.listener), readRegularFile)
	if err != nil {
		return err
	}
	if skipped := security.UnsupportedTLSEntries(view); len(skipped) > 0 {
		sec.log.Warn("skipping unsupported entries of ssl.enabled.protocols and ssl.cipher.suites", "entries", skipped)
	}
	if loaded.ClientAuth != tls.NoClientCert && loaded.ClientCAs == nil {
		sec.log.Warn("no truststore configured; client certificates from any system-trusted CA are accepted; set ssl.truststore.location")
	}
	sec.currentTLS.Store(loaded)
	sec.baseTLS = &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: sec.getConfigForClient}
	sec.warnIfCertExpiring(time.Now())
	return nil
}

// certificate returns the listener's current default leaf certificate.
func (sec *listenerSecurity) certificate() *x509.Certificate {
	return sec.currentTLS.Load().Certificates[0].Leaf
}

// earliestExpiringCert returns the leaf certificate in c that expires first. A keystore may hold
// several, for different host names or key algorithms.
func earliestExpiringCert(c *tls.Config) *x509.Certificate {
	return slices.MinFunc(c.Certificates, func(a, b tls.Certificate) int { return a.Leaf.NotAfter.Compare(b.Leaf.NotAfter) }).Leaf
}

// warnIfCertExpiring logs a warning, at most once a day, if a certificate has expired or expires
// soon.
func (sec *listenerSecurity) warnIfCertExpiring(now time.Time) {
	c, last := earliestExpiringCert(sec.currentTLS.Load()), sec.lastExpiryWarning.Load()
	if c.NotAfter.Sub(now) < certExpiryWarningPeriod && now.Sub(time.Unix(0, last)) > 24*time.Hour && sec.lastExpiryWarning.CompareAndSwap(last, now.UnixNano()) {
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

// currentTLSConfig returns the TLS configuration, first reloading changed certificate files if
// certCheckInterval has elapsed.
func (sec *listenerSecurity) currentTLSConfig() *tls.Config {
	now := time.Now()
	if last := sec.lastFileCheck.Load(); now.UnixNano()-last > int64(certCheckInterval) && sec.lastFileCheck.CompareAndSwap(last, now.UnixNano()) {
		sec.reloadCertificates(false)
		sec.warnIfCertExpiring(now)
	}
	return sec.currentTLS.Load()
}

// statCertificateFiles returns the current state of the keystore and truststore files, by path.
func statCertificateFiles(view *config.Values) map[string]fileState {
	files := map[string]fileState{}
	for _, name := range []string{config.Get(view, config.SSLKeystoreLocation), config.Get(view, config.SSLTruststoreLocation)} {
		if info, err := os.Stat(name); err == nil {
			files[name] = fileState{info.Size(), info.ModTime()}
		}
	}
	return files
}

// rejectionReason returns why next must not replace old, or "" if it may.
func (sec *listenerSecurity) rejectionReason(view *config.Values, old, next *tls.Config) string {
	if reason := security.CertificateIdentityChange(view, old, next); reason != "" {
		return reason
	}
	now := time.Now()
	if expiry := earliestExpiringCert(next).NotAfter; now.After(expiry) && now.Before(earliestExpiringCert(old).NotAfter) {
		return "the certificate expired at " + expiry.UTC().Format(time.RFC3339)
	}
	if !slices.ContainsFunc(config.InterNodeListeners(sec.config()), func(l config.Listener) bool { return l.Name == sec.listener.Name }) {
		return ""
	}
	// Other nodes are assumed to have this node's truststore, provided that it trusts the current
	// certificate.
	if client, err := security.ClientTLS(view, "", readRegularFile); err == nil && security.VerifyOwnCertificate(old, client) == nil {
		if err := security.VerifyOwnCertificate(next, client); err != nil {
			return "other nodes would not trust it; add its CA to the truststores first: " + err.Error()
		}
	}
	return ""
}

// reloadCertificates reloads the keystore and truststore if their files have changed or force is
// set. If the new files are invalid, the current certificates stay in use.
func (sec *listenerSecurity) reloadCertificates(force bool) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	view := sec.config().Listener(sec.listener.Name, "")
	files := statCertificateFiles(view)
	changed := len(files) != len(sec.files)
	for name, state := range files {
		changed = changed || sec.files[name] != state
	}
	if !changed && !force {
		return
	}
	sec.files = files
	next, err := security.ServerTLS(view, config.ClientAuth(sec.config(), sec.listener), readRegularFile)
	if err != nil {
		sec.log.Warn("failed to reload TLS certificates; keeping the current certificates", "error", err)
		return
	}
	old := sec.currentTLS.Load()
	if reason := sec.rejectionReason(view, old, next); reason != "" {
		sec.log.Warn("rejected new TLS certificate; keeping the current certificate", "reason", reason)
		return
	}
	sec.currentTLS.Store(next)
	if leaf := sec.certificate(); !leaf.Equal(old.Certificates[0].Leaf) {
		sec.lastExpiryWarning.Store(0)
		sec.log.Info("reloaded TLS certificate", "name", security.DistinguishedName(leaf), "notAfter", leaf.NotAfter)
	}
}

// reloadTLS reloads the keystores and truststores of all TLS listeners after a config change.
func (s *Server) reloadTLS() {
	for _, l := range s.allListeners() {
		if l.security != nil && l.security.baseTLS != nil {
			l.security.reloadCertificates(true)
		}
	}
}
