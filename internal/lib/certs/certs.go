// Package certs creates a certificate authority (CA) and the TLS certificates that it signs. All keys are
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
	"net"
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

// NewAuthority returns a CA with the given common name that expires at notAfter.
func NewAuthority(name string, notAfter time.Time) (*Authority, error) {
	pair, err := create(&x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotAfter:              notAfter,
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}, nil)
	if err != nil {
		return nil, err
	}
	return ParseAuthority([]byte(pair.Key + pair.Certificate))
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
