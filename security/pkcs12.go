package security

import (
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
)

// ErrTrustStoreLocked means that a PKCS12 truststore has no configured password and no trusted
// certificate that can be read without one. Such a truststore trusts nothing.
var ErrTrustStoreLocked = errors.New(
	"no certificate can be read without a password, so none is trusted; set ssl.truststore.password")

// Object identifiers of RFC 7292, and the attribute with which Java marks a trusted certificate.
const (
	oidData         = "1.2.840.113549.1.7.1"
	oidCertBag      = "1.2.840.113549.1.12.10.1.3"
	oidLocalKeyID   = "1.2.840.113549.1.9.21"
	oidTrustedUsage = "2.16.840.1.113894.746875.1.1"
)

// pkcs12Element is a ContentInfo, a SafeBag or a CertBag of RFC 7292. Only a SafeBag has attributes.
type pkcs12Element struct {
	Type       asn1.ObjectIdentifier
	Value      asn1.RawValue     `asn1:"tag:0,explicit"`
	Attributes []pkcs12Attribute `asn1:"set,optional"`
}

type pkcs12Attribute struct {
	Type   asn1.ObjectIdentifier
	Values asn1.RawValue
}

// octets returns the content of an element whose value is an OCTET STRING.
func (e pkcs12Element) octets() (content []byte, err error) {
	_, err = asn1.Unmarshal(e.Value.Bytes, &content)
	return content, err
}

// children returns the elements in a ContentInfo, or nil if they are encrypted.
func (e pkcs12Element) children() (list []pkcs12Element, err error) {
	if e.Type.String() != oidData {
		return nil, nil
	}
	content, err := e.octets()
	if err == nil {
		_, err = asn1.Unmarshal(content, &list)
	}
	return list, err
}

// trustedCertificate returns the certificate in a SafeBag, or nil if Java would not trust it.
func (e pkcs12Element) trustedCertificate() (*x509.Certificate, error) {
	if e.Type.String() != oidCertBag || !slices.ContainsFunc(e.Attributes, func(a pkcs12Attribute) bool {
		return a.Type.String() == oidTrustedUsage || a.Type.String() == oidLocalKeyID
	}) {
		return nil, nil
	}
	var bag pkcs12Element
	if _, err := asn1.Unmarshal(e.Value.Bytes, &bag); err != nil {
		return nil, err
	}
	der, err := bag.octets()
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// unencryptedPKCS12Certificates reads a truststore as Java's PKCS12KeyStore does without a password: it
// skips the MAC and the encrypted content. The pkcs12 library can skip neither. It returns
// ErrTrustStoreLocked if no trusted certificate remains.
func unencryptedPKCS12Certificates(file []byte) (certificates []*x509.Certificate, _ error) {
	var pfx struct {
		Version  int
		AuthSafe pkcs12Element
	}
	if _, err := asn1.Unmarshal(file, &pfx); err != nil {
		return nil, fmt.Errorf("not a JKS or PKCS12 file; for PEM, set ssl.truststore.type=PEM: %w", err)
	}
	safes, err := pfx.AuthSafe.children()
	if err != nil {
		return nil, err
	}
	for _, safe := range safes {
		bags, err := safe.children()
		if err != nil {
			return nil, err
		}
		for _, bag := range bags {
			if c, err := bag.trustedCertificate(); err != nil {
				return nil, err
			} else if c != nil {
				certificates = append(certificates, c)
			}
		}
	}
	if len(certificates) == 0 {
		return nil, ErrTrustStoreLocked
	}
	return certificates, nil
}
