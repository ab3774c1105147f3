package security

import (
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
)

// ErrTrustStoreLocked means that a PKCS12 truststore has no configured password and no trusted
// certificate that can be read without one. Such a truststore trusts nothing.
var ErrTrustStoreLocked = errors.New(
	"no certificate can be read without a password, so none is trusted; set ssl.truststore.password")

// Object identifiers of RFC 7292, and the attribute with which Java marks a trusted certificate.
const (
	oidData         = "1.2.840.113549.1.7.1"
	oidKeyBag       = "1.2.840.113549.1.12.10.1.2" // PKCS8ShroudedKeyBag, the only kind that Java reads.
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

// attribute returns the encoded values of a SafeBag's attribute, or "" if it is absent.
func (e pkcs12Element) attribute(oid string) string {
	for _, a := range e.Attributes {
		if a.Type.String() == oid {
			return string(a.Values.FullBytes)
		}
	}
	return ""
}

// trustedBags returns the SafeBags of the certificates that Java trusts: those that are marked as trusted,
// and the first certificate of each private key, but not the rest of its chain.
func trustedBags(bags []pkcs12Element) (trusted []pkcs12Element) {
	unmatchedKeys := map[string]bool{}
	for _, bag := range bags {
		if id := bag.attribute(oidLocalKeyID); id != "" && bag.Type.String() == oidKeyBag {
			unmatchedKeys[id] = true
		}
	}
	for _, bag := range bags {
		id := bag.attribute(oidLocalKeyID)
		if bag.Type.String() == oidCertBag && (unmatchedKeys[id] || bag.attribute(oidTrustedUsage) != "") {
			delete(unmatchedKeys, id)
			trusted = append(trusted, bag)
		}
	}
	return trusted
}

// certificate returns the certificate in a SafeBag of the type oidCertBag.
func (e pkcs12Element) certificate() (*x509.Certificate, error) {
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
	var bags []pkcs12Element
	for _, safe := range safes {
		children, err := safe.children()
		if err != nil {
			return nil, err
		}
		bags = append(bags, children...)
	}
	for _, bag := range trustedBags(bags) {
		c, err := bag.certificate()
		if err != nil {
			return nil, err
		}
		certificates = append(certificates, c)
	}
	if len(certificates) == 0 {
		return nil, ErrTrustStoreLocked
	}
	return certificates, nil
}
