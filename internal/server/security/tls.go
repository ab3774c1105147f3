package security

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"minikafka/config"
	"minikafka/internal/lib/certs"
)

// ServerTLS returns a listener's TLS configuration. v must come from config.Values.Listener.
// clientAuth is "none", "requested" or "required".
func ServerTLS(v *config.Values, clientAuth string, read ReadFile) (*tls.Config, error) {
	c, trust, err := baseTLSConfig(v, read)
	if err != nil {
		return nil, err
	}
	if len(c.Certificates) == 0 {
		return nil, errors.New("TLS requires a certificate: set ssl.keystore.location and ssl.keystore.password, or configure a keystore with ssl.keystore.type=PEM")
	}
	// Without a truststore, Go and Java accept the client certificates of every system CA. CheckClientTrust
	// rejects that configuration, but one that is already in the metadata log must be applied.
	c.ClientCAs = cmp.Or(trust.Roots, x509.NewCertPool())
	switch clientAuth {
	case "required":
		c.ClientAuth = tls.RequireAndVerifyClientCert
	case "requested":
		c.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return c, nil
}

// CheckClientTrust returns an error if a listener or the HTTP server asks for client certificates, but has no
// truststore to verify them with.
func CheckClientTrust(v *config.Values) error {
	listeners, _ := config.BoundListeners(v) // Loading the config has validated them.
	for _, l := range append(listeners, config.Listener{Name: config.HTTPSListener, Protocol: config.SASLSSL}) {
		view := v.Listener(l.Name, "")
		hasTruststore := config.Get(view, config.SSLTruststoreLocation) != "" ||
			config.Get(view, config.SSLTruststoreCertificates) != ""
		if auth := config.ClientAuth(v, l); l.Protocol.UsesTLS() && auth != "none" && !hasTruststore {
			return fmt.Errorf("listener %s has ssl.client.auth=%s but no truststore, so anyone with a certificate "+
				"of a public CA could log in; set ssl.truststore.location to a file with your clients' CA "+
				"(and ssl.truststore.type=PEM for a PEM file)", l.Name, auth)
		}
	}
	return nil
}

// ClientTLS returns the TLS configuration for connecting to host, a DNS name or IP address. An
// empty host disables hostname verification.
func ClientTLS(v *config.Values, host string, read ReadFile) (*tls.Config, error) {
	c, trust, err := baseTLSConfig(v, read)
	if err != nil {
		return nil, err
	}
	trust.VerifyServers(c, host, config.Get(v, config.SSLEndpointIdentificationAlgorithm) != "")
	return c, nil
}

// VerifyOwnCertificate returns an error if the broker's truststore rejects the broker's own
// certificate, which would break inter-broker connections.
func VerifyOwnCertificate(server, client *tls.Config) error {
	for _, c := range server.Certificates {
		chain, err := parseCertificateChain(c)
		if err != nil {
			return err
		}
		if err := client.VerifyConnection(tls.ConnectionState{PeerCertificates: chain}); err != nil {
			return fmt.Errorf("the broker's certificate (%s) is not trusted by its own truststore, so inter-broker connections would fail: %w",
				DistinguishedName(c.Leaf), err)
		}
	}
	return nil
}

// VerifyPeers returns an error if a TLS handshake between the two configurations would fail because
// either side does not trust the other's certificate.
func VerifyPeers(server, client *tls.Config) error {
	if err := VerifyOwnCertificate(server, client); err != nil || server.ClientAuth == tls.NoClientCert {
		return err
	}
	if len(client.Certificates) == 0 && server.ClientAuth == tls.RequireAndVerifyClientCert {
		return errors.New("a client certificate is required, but no keystore is configured")
	}
	return VerifyClientCertificates(server, client)
}

// VerifyClientChain returns an error unless the server's truststore accepts a client's non-empty certificate chain.
func VerifyClientChain(server *tls.Config, chain []*x509.Certificate) error {
	opts := x509.VerifyOptions{
		Roots:         server.ClientCAs,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, intermediate := range chain[1:] {
		opts.Intermediates.AddCert(intermediate)
	}
	_, err := chain[0].Verify(opts)
	return err
}

// VerifyClientCertificates returns an error if the server's truststore rejects a certificate of the
// client, whether or not the server requests one.
func VerifyClientCertificates(server, client *tls.Config) error {
	for _, c := range client.Certificates {
		chain, err := parseCertificateChain(c)
		if err != nil {
			return err
		}
		if err := VerifyClientChain(server, chain); err != nil {
			return fmt.Errorf("the client certificate (%s) is not trusted: %w", DistinguishedName(chain[0]), err)
		}
	}
	return nil
}

func parseCertificateChain(c tls.Certificate) (chain []*x509.Certificate, err error) {
	for _, der := range c.Certificate {
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		chain = append(chain, parsed)
	}
	return chain, nil
}

// baseTLSConfig returns the TLS settings shared by clients and servers.
func baseTLSConfig(v *config.Values, read ReadFile) (c *tls.Config, trust certs.Trust, err error) {
	c = &tls.Config{MinVersion: tls.VersionTLS12}
	c.Certificates, err = loadKeyStore(v, read)
	if err != nil {
		return nil, trust, err
	}
	trust, err = loadTrustStore(v, read)
	if err != nil {
		return nil, trust, err
	}
	err = setTLSVersions(c, config.Get(v, config.SSLEnabledProtocols))
	if err != nil {
		return nil, trust, err
	}
	return c, trust, setCipherSuites(c, config.Get(v, config.SSLCipherSuites))
}

// tlsVersion returns the ID of a supported protocol name, or 0. TLS 1.0 and 1.1 are not supported;
// current JVMs accept them in the list but also never negotiate them.
func tlsVersion(name string) uint16 {
	return map[string]uint16{"TLSv1.2": tls.VersionTLS12, "TLSv1.3": tls.VersionTLS13}[name]
}

// cipherSuite returns the supported suite with an IANA name, or nil. Suites that Go disables by
// default but Java enables, such as those with RSA key exchange, are supported when listed.
func cipherSuite(name string) *tls.CipherSuite {
	for _, suite := range append(tls.CipherSuites(), tls.InsecureCipherSuites()...) {
		if suite.Name == name && !strings.Contains(name, "_RC4_") && !strings.Contains(name, "_3DES_") {
			return suite
		}
	}
	return nil
}

// UnsupportedTLSEntries returns the entries of ssl.enabled.protocols and ssl.cipher.suites that
// are never negotiated.
func UnsupportedTLSEntries(v *config.Values) []string {
	return append(
		slices.DeleteFunc(slices.Clone(config.Get(v, config.SSLEnabledProtocols)), func(name string) bool {
			return tlsVersion(name) != 0
		}),
		slices.DeleteFunc(slices.Clone(config.Get(v, config.SSLCipherSuites)), func(name string) bool {
			return cipherSuite(name) != nil
		})...)
}

// setTLSVersions enables the supported versions in ssl.enabled.protocols.
func setTLSVersions(c *tls.Config, protocols []string) error {
	var versions []uint16
	for _, p := range protocols {
		if version := tlsVersion(p); version != 0 {
			versions = append(versions, version)
		}
	}
	if len(versions) > 0 {
		c.MinVersion = slices.Min(versions)
		c.MaxVersion = slices.Max(versions)
	} else if len(protocols) > 0 {
		return fmt.Errorf("ssl.enabled.protocols: none of %s is supported; add TLSv1.2 or TLSv1.3",
			strings.Join(protocols, ", "))
	}
	return nil
}

// setCipherSuites enables the supported suites in ssl.cipher.suites. Go cannot enable TLS 1.3 suites
// individually. As in Java, a list without a TLS 1.3 suite disables TLS 1.3.
func setCipherSuites(c *tls.Config, names []string) error {
	if len(names) == 0 {
		return nil
	}
	tls12Suites := []uint16{}
	has13 := false
	for _, name := range names {
		switch suite := cipherSuite(name); {
		case suite == nil:
		case slices.Contains(suite.SupportedVersions, tls.VersionTLS12):
			tls12Suites = append(tls12Suites, suite.ID)
		default:
			has13 = true
		}
	}
	if len(tls12Suites) == 0 && !has13 {
		return fmt.Errorf(
			"ssl.cipher.suites: none of %s is supported; add a TLS 1.3 or ECDHE suite, such as TLS_AES_256_GCM_SHA384",
			strings.Join(names, ", "))
	}
	c.CipherSuites = tls12Suites
	if !has13 {
		c.MaxVersion = tls.VersionTLS12 //nolint:gosec // The operator has listed no suite of TLS 1.3.
	}
	if len(tls12Suites) == 0 {
		c.MinVersion = tls.VersionTLS13
	}
	if c.MaxVersion != 0 && c.MinVersion > c.MaxVersion {
		return errors.New("ssl.cipher.suites has no suite for the versions in ssl.enabled.protocols")
	}
	return nil
}

// CertificateIdentityChange describes a disallowed DN or SAN change between two certificates, or
// returns "" if there is none. As in Kafka, such a change must prevent the certificate reload.
func CertificateIdentityChange(v *config.Values, old, updated *tls.Config) string {
	oldLeaf := old.Certificates[0].Leaf
	newLeaf := updated.Certificates[0].Leaf
	if !config.Get(v, config.SSLAllowDNChanges) && DistinguishedName(oldLeaf) != DistinguishedName(newLeaf) {
		return fmt.Sprintf("distinguished name changed to %s from %s (ssl.allow.dn.changes)",
			DistinguishedName(newLeaf), DistinguishedName(oldLeaf))
	}
	if config.Get(v, config.SSLAllowSANChanges) {
		return ""
	}
	newNames := subjectAltNames(newLeaf)
	for _, name := range subjectAltNames(oldLeaf) {
		if !slices.Contains(newNames, name) {
			return fmt.Sprintf("subject alternative name %s was removed (ssl.allow.san.changes)", name)
		}
	}
	return ""
}

func subjectAltNames(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}
