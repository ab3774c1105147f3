package properties

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"minikafka/config"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/mirrorspec"
)

// MirrorSecret returns the TLS and SASL properties in the form that a mirror stores, with the
// contents of the keystore and the truststore inline. It rejects the settings that a mirror cannot
// apply.
func (p Properties) MirrorSecret() (*mirrorspec.Secret, error) {
	secret := new(mirrorspec.Secret)
	protocol := strings.ToUpper(strings.TrimSpace(p["security.protocol"]))
	if !slices.Contains([]string{"", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return nil, fmt.Errorf("invalid security.protocol %s: must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
			p["security.protocol"])
	}
	if strings.HasSuffix(protocol, "SSL") {
		excludesTLS12 := p["ssl.enabled.protocols"] != "" && !strings.Contains(p["ssl.enabled.protocols"], "TLSv1.2")
		if p["ssl.cipher.suites"] != "" || excludesTLS12 {
			return nil, errors.New("a mirror uses TLS 1.2 or 1.3 with the default cipher suites; remove ssl.cipher.suites and ssl.enabled.protocols")
		}
		v := config.New(p)
		secret.TLS = &mirrorspec.TLS{
			SkipHostnameVerification: config.Get(v, config.SSLEndpointIdentificationAlgorithm) == "",
		}
		var err error
		secret.TLS.CA, secret.TLS.Certificate, secret.TLS.Key, err = security.ExportPEM(v, os.ReadFile)
		if err != nil {
			return nil, err
		}
	}
	if strings.HasPrefix(protocol, "SASL_") {
		login, err := p.jaasLogin()
		if err != nil {
			return nil, err
		}
		if login.Options["tokenauth"] == "true" {
			return nil, errors.New("a mirror cannot authenticate with a delegation token")
		}
		secret.SASL = &mirrorspec.SASL{
			Mechanism: p["sasl.mechanism"],
			Username:  login.Options["username"],
			Password:  login.Options["password"],
		}
	}
	if n := len(secret.Encode()); n > mirrorspec.MaxValueBytes {
		return nil, fmt.Errorf(
			"the certificates have %d bytes, and the limit is %d; use a truststore with only the source's CA",
			n, mirrorspec.MaxValueBytes)
	}
	return secret, secret.Validate()
}
