package properties

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"minikafka/config"
	"minikafka/internal/lib/certs"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/mirrorspec"
)

// MirrorSecret returns the TLS and SASL properties in the form that a mirror stores, with the
// contents of the keystore and the truststore inline. It rejects the settings that a mirror cannot
// apply.
func (p Properties) MirrorSecret() (*mirrorspec.Secret, error) {
	secret := new(mirrorspec.Secret)
	usesTLS, usesSASL, err := p.securityProtocol()
	if err := cmp.Or(err, p.CheckLogin()); err != nil {
		return nil, err
	}
	if usesTLS {
		excludesTLS12 := p["ssl.enabled.protocols"] != "" && !strings.Contains(p["ssl.enabled.protocols"], "TLSv1.2")
		if p["ssl.cipher.suites"] != "" || excludesTLS12 {
			return nil, errors.New("a mirror uses TLS 1.2 or 1.3 with the default cipher suites; remove ssl.cipher.suites and ssl.enabled.protocols")
		}
		v, err := p.tlsValues()
		if err != nil {
			return nil, err
		}
		secret.TLS = &mirrorspec.TLS{
			SkipHostnameVerification: config.Get(v, config.SSLEndpointIdentificationAlgorithm) == "",
		}
		secret.TLS.CA, secret.TLS.Certificate, secret.TLS.Key, err = security.ExportPEM(v, certs.ReadFile)
		if err != nil {
			return nil, err
		}
	}
	if usesSASL {
		login, err := p.login()
		if err != nil {
			return nil, err
		}
		if login.IsToken {
			return nil, errors.New("a mirror cannot authenticate with a delegation token")
		}
		secret.SASL = &mirrorspec.SASL{Mechanism: login.Mechanism, Username: login.Username, Password: login.Password}
	}
	if n := len(secret.Encode()); n > mirrorspec.MaxValueBytes {
		return nil, fmt.Errorf(
			"the certificates have %d bytes, and the limit is %d; use a truststore with only the source's CA",
			n, mirrorspec.MaxValueBytes)
	}
	return secret, secret.Validate()
}
