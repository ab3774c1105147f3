package properties

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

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
		client, err := p.inlineTLS()
		if err != nil {
			return nil, err
		}
		secret.TLS = new(mirrorspec.TLS(client))
	}
	if usesSASL {
		if secret.SASL, err = p.Canonical().mirrorLogin(); err != nil {
			return nil, err
		}
	}
	if n := len(secret.Encode()); n > mirrorspec.MaxValueBytes {
		return nil, fmt.Errorf(
			"the certificates have %d bytes, and the limit is %d; use a truststore with only the source's CA",
			n, mirrorspec.MaxValueBytes)
	}
	return secret, secret.Validate()
}

// mirrorLogin returns the credentials of a mirror. The brokers perform its login, so the credentials must be complete:
// whoever defines a mirror must not gain a broker's programs, files or AWS identity. p must be canonical.
func (p Properties) mirrorLogin() (*mirrorspec.SASL, error) {
	if err := p.checkMechanism(); err != nil {
		return nil, err
	}
	const alternatives = "use a client certificate, PLAIN, SCRAM, or OAUTHBEARER with a client ID and secret"
	switch {
	case p.usesIAM():
		return nil, errors.New("a mirror cannot log in with AWS IAM, which would lend it the brokers' own AWS " +
			"identity; " + alternatives)
	case p[TokenCommandProperty] != "":
		return nil, errors.New("a mirror cannot use " + TokenCommandProperty + ", because the brokers run no " +
			"commands; " + alternatives)
	case p["sasl.mechanism"] == oauthBearer:
		login, err := p.OAuth(nil)
		if err != nil {
			return nil, err
		}
		c := login.client
		if c == nil {
			return nil, errors.New("a mirror cannot renew a fixed token or read a token file; " + alternatives)
		}
		return &mirrorspec.SASL{Mechanism: oauthBearer, OAuth: &mirrorspec.OAuth{
			Endpoint: c.Endpoint, ClientID: c.ID, ClientSecret: c.Secret, Scope: c.Scope, Audience: c.Audience,
			TLS: mirrorspec.TLS(c.TLS), EscapesHeader: c.EscapesHeader, Extensions: login.Extensions,
		}}, nil
	}
	login, err := p.login()
	if err != nil {
		return nil, err
	}
	if login.IsToken {
		return nil, errors.New("a mirror cannot authenticate with a delegation token")
	}
	return &mirrorspec.SASL{Mechanism: login.Mechanism, Username: login.Username, Password: login.Password}, nil
}
