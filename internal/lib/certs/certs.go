// Package certs reads keys and certificates in the formats that Kafka reads, and configures TLS clients with them.
//
// It also creates a certificate authority (CA) and the TLS certificates that it signs. Their keys are
// ECDSA P-256 keys, which take microseconds to generate.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// clockSkew is how long a certificate is valid before its creation, for clients whose clock is behind.
const clockSkew = time.Hour

// Pair is a certificate and its unencrypted PKCS #8 private key, both in PEM format.
type Pair struct {
	Key, Certificate string
}

// Authority is a self-signed CA. It is safe for concurrent use.
type Authority struct {
	Pair
	parsed tls.Certificate
}

// NewAuthority returns a CA with the given common name that expires at notAfter. If there are hosts, it can sign only
// TLS certificates for them. They must then include a DNS name and an IP address, because X.509 does not constrain a
// type of name that the list lacks.
func NewAuthority(name string, notAfter time.Time, hosts ...string) (*Authority, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotAfter:              notAfter,
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	if len(hosts) > 0 {
		constrain(template, hosts)
	}
	pair, err := create(template, nil)
	if err != nil {
		return nil, err
	}
	return ParseAuthority([]byte(pair.Key + pair.Certificate))
}

// constrain limits a CA to hosts, with the name constraints of RFC 5280, section 4.2.1.10.
func constrain(ca *x509.Certificate, hosts []string) {
	ca.MaxPathLenZero = true
	ca.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	ca.PermittedDNSDomainsCritical = true
	for _, host := range hosts {
		if ip, err := netip.ParseAddr(host); err == nil {
			ip = ip.Unmap()
			ca.PermittedIPRanges = append(ca.PermittedIPRanges,
				&net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(ip.BitLen(), ip.BitLen())})
			continue
		}
		ca.PermittedDNSDomains = append(ca.PermittedDNSDomains, host)
		// A permitted name includes its subdomains, and a host may be named like a top-level domain, such as "dev".
		subdomains := "." + strings.ToLower(host)
		isSubdomain := func(other string) bool { return strings.HasSuffix(strings.ToLower(other), subdomains) }
		if !slices.ContainsFunc(hosts, isSubdomain) {
			ca.ExcludedDNSDomains = append(ca.ExcludedDNSDomains, subdomains)
		}
	}
}

// Permits reports whether host is one of the CA's hosts, or the CA has no name constraints.
func (a *Authority) Permits(host string) bool {
	names, ranges := a.parsed.Leaf.PermittedDNSDomains, a.parsed.Leaf.PermittedIPRanges
	if len(names)+len(ranges) == 0 {
		return true
	}
	if ip := net.ParseIP(host); ip != nil {
		return slices.ContainsFunc(ranges, func(r *net.IPNet) bool { return r.Contains(ip) })
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, host) })
}

// ParseAuthority returns the CA whose key and certificate are in a PEM text. It accepts an expired CA.
func ParseAuthority(text []byte) (*Authority, error) {
	parsed, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, err
	}
	if !parsed.Leaf.IsCA {
		return nil, errors.New("the certificate is not that of a CA")
	}
	pair, err := encode(parsed.PrivateKey, parsed.Leaf.Raw)
	if err != nil {
		return nil, err
	}
	return &Authority{Pair: pair, parsed: parsed}, nil
}

// IsValidAt reports whether t is within the validity period of the CA's certificate.
func (a *Authority) IsValidAt(t time.Time) bool {
	return !t.Before(a.parsed.Leaf.NotBefore) && !t.After(a.parsed.Leaf.NotAfter)
}

// ClientConfig returns a new TLS configuration that trusts only this CA.
func (a *Authority) ClientConfig() *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(a.parsed.Leaf)
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
}

// Issue returns a new key and a certificate for servers and clients that expires at notAfter. hosts holds
// at least one DNS name or IP address; the first is also the common name.
func (a *Authority) Issue(hosts []string, notAfter time.Time) (Pair, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: hosts[0]},
		NotAfter:    notAfter,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if !a.Permits(host) { // Clients would reject the certificate for its other hosts too.
			return Pair{}, fmt.Errorf("the CA cannot sign the name %q", host)
		}
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return create(template, a)
}

// create returns a new key and its certificate, which has a random serial number. It is self-signed if
// issuer is nil.
func create(template *x509.Certificate, issuer *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	template.NotBefore = time.Now().Add(-clockSkew)
	parent, parentKey := template, any(key)
	if issuer != nil {
		parent, parentKey = issuer.parsed.Leaf, issuer.parsed.PrivateKey
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, parentKey)
	if err != nil {
		return Pair{}, err
	}
	return encode(key, der)
}

func encode(key any, certificate []byte) (Pair, error) {
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, err
	}
	return Pair{
		Key:         string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})),
		Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})),
	}, nil
}
