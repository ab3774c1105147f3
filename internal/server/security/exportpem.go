package security

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"minikafka/config"
)

// ExportPEM returns the truststore's certificates, and the keystore's certificate chain and
// unencrypted private key, as PEM text. A store that v does not configure gives empty strings.
// It fails with ErrTrustStoreLocked, because an empty string would select the system roots.
func ExportPEM(v *config.Values, read ReadFile) (trusted, chain, key string, err error) {
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	certificates, err := loadTrustedCertificates(v, read)
	if err != nil {
		return "", "", "", err
	}
	for _, c := range certificates {
		trusted += encode("CERTIFICATE", c.Raw)
	}
	pairs, err := loadKeyStore(v, read)
	if err != nil || len(pairs) == 0 {
		return trusted, "", "", err
	}
	if len(pairs) > 1 {
		return "", "", "", fmt.Errorf("the keystore has %d private keys; use a keystore with one", len(pairs))
	}
	for _, der := range pairs[0].Certificate {
		chain += encode("CERTIFICATE", der)
	}
	der, err := x509.MarshalPKCS8PrivateKey(pairs[0].PrivateKey)
	return trusted, chain, encode("PRIVATE KEY", der), err
}
