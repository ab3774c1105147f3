package security

import (
	"encoding/asn1"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPKCS12TrustsOnlyFirstCertificateOfPrivateKey(t *testing.T) {
	const key, certificate = 2, 3
	bag := func(kind int, keyID, name string) pkcs12Element {
		return pkcs12Element{
			Type:  asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, kind},
			Value: asn1.RawValue{Bytes: []byte(name)},
			Attributes: []pkcs12Attribute{{
				Type:   asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 21},
				Values: asn1.RawValue{FullBytes: []byte(keyID)},
			}},
		}
	}
	leaf := bag(certificate, "a", "leaf")
	require.Equal(t, []pkcs12Element{leaf}, trustedBags([]pkcs12Element{
		leaf, bag(certificate, "a", "intermediate"), bag(certificate, "", "root"),
		bag(certificate, "b", "without a key"), bag(key, "a", "key"), bag(key, "", "key without an ID"),
	}))
}
