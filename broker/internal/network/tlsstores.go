package network

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/internal/server/security"
)

// tlsStores is an immutable snapshot of a listener's TLS configs, keystore and truststore. Incoming
// and outgoing connections use the same snapshot, so neither sees a file that a reload rejected.
type tlsStores struct {
	view  *config.Values
	files map[string][]byte // File contents by path.
	// server is nil for an outbound-only listener without a keystore.
	server *tls.Config
	client *tls.Config // client does not verify host names; see clientConfig.
	// locked wraps security.ErrTrustStoreLocked if the truststore trusts nothing, and is nil otherwise.
	locked error
}

// loadStores reads the keystore and truststore that v configures for the listener.
func (sec *listenerSecurity) loadStores(v *config.Values) (_ *tlsStores, err error) {
	s := &tlsStores{view: v.Listener(sec.listener.Name, ""), files: map[string][]byte{}}
	s.client, err = security.ClientTLS(s.view, "", func(name string) (_ []byte, err error) {
		s.files[name], err = readRegularFile(name)
		return s.files[name], err
	})
	if err != nil {
		return nil, err
	}
	if config.Get(s.view, config.SSLTruststorePassword) == "" {
		s.locked = security.CheckTrustStore(s.view, s.readFile)
	}
	if !sec.outboundOnly || s.leaf() != nil {
		s.server, err = security.ServerTLS(s.view, config.ClientAuth(v, sec.listener), s.readFile)
	}
	return s, err
}

func (s *tlsStores) readFile(name string) ([]byte, error) { return s.files[name], nil }

// clientConfig returns a new TLS configuration for connecting to host.
func (s *tlsStores) clientConfig(host string) (*tls.Config, error) {
	return security.ClientTLS(s.view, host, s.readFile)
}

// leaf returns the default certificate, or nil without a keystore.
func (s *tlsStores) leaf() *x509.Certificate {
	if len(s.client.Certificates) == 0 {
		return nil
	}
	return s.client.Certificates[0].Leaf
}

// checkValidity returns an error if a certificate of the keystore has expired or is not valid yet.
func (s *tlsStores) checkValidity(now time.Time) error {
	for _, c := range s.client.Certificates {
		switch {
		case now.After(c.Leaf.NotAfter):
			return errors.New("the certificate expired at " + c.Leaf.NotAfter.UTC().Format(time.RFC3339))
		case now.Before(c.Leaf.NotBefore):
			return errors.New("the certificate is not valid before " + c.Leaf.NotBefore.UTC().Format(time.RFC3339))
		}
	}
	return nil
}

// identityChangeError rejects usable stores whose certificate has another DN or lacks a host name.
type identityChangeError string

func (e identityChangeError) Error() string { return string(e) }

// IsIdentityChange reports whether err rejects a certificate only because it has another DN or lacks a host name.
func IsIdentityChange(err error) bool { return errors.As(err, new(identityChangeError)) }

// checkReplacement returns an error if next must not replace the current stores. The error is an
// identityChangeError only if the node could be restarted with next.
func (sec *listenerSecurity) checkReplacement(next *tlsStores) error {
	old := sec.stores.Load()
	if next.locked != nil && old.locked == nil {
		return next.locked // As with any unreadable file, the current truststore stays in use.
	}
	if old.server == nil || next.server == nil {
		return nil
	}
	if err := sec.checkUsable(old, next); err != nil {
		return err
	}
	if reason := security.CertificateIdentityChange(next.view, old.server, next.server); reason != "" {
		return identityChangeError(reason)
	}
	return nil
}

// checkUsable returns an error if handshakes would fail with next. A check that old also fails does not apply.
func (sec *listenerSecurity) checkUsable(old, next *tlsStores) error {
	now := time.Now()
	if err := next.checkValidity(now); err != nil && old.checkValidity(now) == nil {
		return err
	}
	if !sec.isAmong(config.InterNodeListeners(sec.config())) {
		return nil
	}
	// Other nodes are assumed to have this node's truststore, provided that it trusts the current
	// certificate.
	verify := security.VerifyPeers
	if sec.outboundOnly {
		verify = security.VerifyClientCertificates
	}
	if err := verify(next.server, next.client); err != nil && verify(old.server, old.client) == nil {
		return fmt.Errorf(
			"connections between nodes would fail; the truststore must trust the keystore's certificate: %w",
			err)
	}
	return nil
}

func (sec *listenerSecurity) isAmong(listeners []config.Listener) bool {
	return slices.ContainsFunc(listeners, func(l config.Listener) bool { return l.Name == sec.listener.Name })
}

// checkStaticStores returns an error if v overrides the listener's static stores, and a restart would fail with
// them. A node loads the static stores of every listener, and connects with them until it has loaded the metadata.
func (sec *listenerSecurity) checkStaticStores(v *config.Values) error {
	static := v.StaticOnly()
	bound, _ := config.BoundListeners(static) // The config was validated at startup.
	isDynamicListener := !sec.outboundOnly && sec.listener.Name != config.HTTPSListener && !sec.isAmong(bound)
	if isDynamicListener || len(v.ChangedSecurityConfigs(static, sec.listener)) == 0 {
		return nil
	}
	current := sec.stores.Load()
	stores, err := sec.loadStores(static)
	switch {
	case err != nil || !sec.isAmong(config.InterNodeListeners(static)):
		return err
	case stores.locked != nil && current.locked == nil:
		return stores.locked
	case stores.server == nil || current.server == nil:
		return nil
	}
	return sec.checkUsable(current, stores)
}
