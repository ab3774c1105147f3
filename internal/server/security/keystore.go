package security

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"minikafka/config"
	"minikafka/internal/lib/certs"
)

// ReadFile reads a keystore or truststore file. It is normally certs.ReadFile.
type ReadFile func(name string) ([]byte, error)

// ErrTrustStoreLocked means that a PKCS12 truststore has no configured password and no trusted
// certificate that can be read without one. Such a truststore trusts nothing.
var ErrTrustStoreLocked = errors.New(
	"no certificate can be read without a password, so none is trusted; set ssl.truststore.password")

// storeSource holds the configs of a keystore or a truststore.
type storeSource struct {
	kind               string // "key" or "trust".
	location, password string
	isPEM              bool
	inlineName         string
	inline             [][]byte // Nil unless the config inlineName is set.
}

func keyStoreSource(v *config.Values) storeSource {
	s := storeSource{
		kind: "key", location: config.Get(v, config.SSLKeystoreLocation),
		password: string(config.Get(v, config.SSLKeystorePassword)),
		isPEM:    config.Get(v, config.SSLKeystoreType) == "PEM", inlineName: config.SSLKeystoreKey.Name(),
	}
	if key := config.Get(v, config.SSLKeystoreKey); key != "" {
		s.inline = [][]byte{[]byte(key), []byte(config.Get(v, config.SSLCertificateChain))}
	}
	return s
}

func trustStoreSource(v *config.Values) storeSource {
	s := storeSource{
		kind: "trust", location: config.Get(v, config.SSLTruststoreLocation),
		password: string(config.Get(v, config.SSLTruststorePassword)),
		isPEM:    config.Get(v, config.SSLTruststoreType) == "PEM", inlineName: config.SSLTruststoreCertificates.Name(),
	}
	if text := config.Get(v, config.SSLTruststoreCertificates); text != "" {
		s.inline = [][]byte{[]byte(text)}
	}
	return s
}

// wrap prefixes an error with the name of the store.
func (s storeSource) wrap(err error) error {
	switch {
	case err == nil:
		return nil
	case s.inline != nil:
		return fmt.Errorf("%s: %w", s.inlineName, err)
	}
	return fmt.Errorf("%sstore %s: %w", s.kind, s.location, err)
}

// load returns nil if no store is configured. Like Kafka, it rejects the combinations in which a config would
// have no effect.
//
//nolint:staticcheck // The capitalized messages are Kafka's.
func (s storeSource) load(read ReadFile) (store *certs.Store, err error) {
	prefix := "ssl." + s.kind + "store."
	switch {
	case s.inline != nil && !s.isPEM:
		return nil, fmt.Errorf("%s requires %stype=PEM", s.inlineName, prefix)
	case s.inline != nil && s.location != "":
		return nil, fmt.Errorf("both %s and %slocation are set; remove one", s.inlineName, prefix)
	case s.isPEM && s.password != "" && s.kind == "trust":
		return nil, errors.New("SSL trust store password cannot be specified for PEM format.")
	case s.isPEM && s.password != "":
		return nil, errors.New(
			"SSL key store password cannot be specified with PEM format, only key password may be specified.")
	case s.inline != nil:
		store, err = certs.ParsePEM(s.inline...)
		return store, s.wrap(err)
	case s.location == "" && s.password != "":
		return nil, fmt.Errorf(
			"SSL %[1]s store is not specified, but %[1]s store password is specified; set %slocation", s.kind, prefix)
	case s.location == "":
		return nil, nil //nolint:nilnil // See above.
	}
	file, err := read(s.location)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%slocation: %w", prefix, err)
	case s.isPEM:
		store, err = certs.ParsePEM(file)
	default:
		store, err = certs.ParseKeyStore(file, s.password)
	}
	if errors.Is(err, certs.ErrNotKeyStore) {
		err = fmt.Errorf("%w; for PEM, set %stype=PEM", err, prefix)
	} else if errors.Is(err, certs.ErrPassword) {
		err = fmt.Errorf("%w; check %spassword", err, prefix)
	}
	return store, s.wrap(err)
}

// loadKeyStore returns the configured certificates with their chains and private keys, or nil if no
// keystore is configured.
func loadKeyStore(v *config.Values, read ReadFile) ([]tls.Certificate, error) {
	source := keyStoreSource(v)
	if source.inline == nil && config.Get(v, config.SSLCertificateChain) != "" {
		return nil, errors.New("SSL certificate chain is specified, but private key is not specified")
	}
	store, err := source.load(read)
	if err != nil || store == nil {
		return nil, err
	}
	pairs, err := store.KeyPairs(cmp.Or(string(config.Get(v, config.SSLKeyPassword)), source.password))
	hasEmptyPassword := store.IsPartial && err == nil // PKCS12 allows that.
	if !source.isPEM && source.password == "" && !hasEmptyPassword {
		//nolint:staticcheck // matches Kafka's message
		return nil, errors.New("SSL key store is specified, but key store password is not specified.")
	}
	if errors.Is(err, certs.ErrPassword) {
		err = fmt.Errorf("%w; check ssl.key.password", err)
	}
	return pairs, source.wrap(err)
}

// loadTrustStore returns the trusted CAs, which are the system's if no truststore is configured. As in Kafka, a locked
// truststore is no error, because a listener may never need it: it trusts nothing, with the caveat ErrTrustStoreLocked.
func loadTrustStore(v *config.Values, read ReadFile) (trust certs.Trust, _ error) {
	source := trustStoreSource(v)
	store, err := source.load(read)
	switch {
	case err != nil || store == nil:
		return trust, err
	case store.IsPartial && len(store.Trusted) == 0:
		return certs.Trust{Roots: x509.NewCertPool(), Caveat: source.wrap(ErrTrustStoreLocked)}, nil
	}
	trust, err = store.Trust()
	if err != nil && !source.isPEM {
		err = fmt.Errorf("%w; add one with keytool -importcert -file CA_FILE -keystore FILE", err)
	}
	trust.Caveat = source.wrap(trust.Caveat)
	return trust, source.wrap(err)
}

// CheckTrustStore returns the error from loading the truststore. Unlike ServerTLS and ClientTLS, it
// also returns ErrTrustStoreLocked.
func CheckTrustStore(v *config.Values, read ReadFile) error {
	trust, err := loadTrustStore(v, read)
	if errors.Is(trust.Caveat, ErrTrustStoreLocked) {
		return trust.Caveat
	}
	return err
}

// SkippedCertificates returns a message for each of the two stores that has certificates which cannot be used.
func SkippedCertificates(v *config.Values, read ReadFile) (messages []string) {
	for _, source := range []storeSource{keyStoreSource(v), trustStoreSource(v)} {
		if store, err := source.load(read); err == nil && store != nil && store.Skipped != nil {
			messages = append(messages, v.RedactError(source.wrap(store.Skipped)).Error())
		}
	}
	return messages
}

// ExportPEM returns the truststore's certificates, and the keystore's certificate chain and
// unencrypted private key, as PEM text. A store that v does not configure gives empty strings.
// It fails with ErrTrustStoreLocked, because an empty string would select the system roots.
func ExportPEM(v *config.Values, read ReadFile) (trusted, chain, key string, err error) {
	encode := func(kind string, blocks ...[]byte) string {
		var text []byte
		for _, der := range blocks {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
		}
		return string(text)
	}
	store, err := trustStoreSource(v).load(read)
	if err := cmp.Or(err, CheckTrustStore(v, read)); err != nil {
		return "", "", "", err
	}
	if store != nil {
		trusted = encode("CERTIFICATE", store.Trusted...)
	}
	pairs, err := loadKeyStore(v, read)
	if err != nil || len(pairs) == 0 {
		return trusted, "", "", err
	}
	if len(pairs) > 1 {
		return "", "", "", fmt.Errorf("the keystore has %d private keys; copy one with keytool -importkeystore "+
			"-srckeystore FILE -srcalias ALIAS -destkeystore NEW_FILE", len(pairs))
	}
	der, err := x509.MarshalPKCS8PrivateKey(pairs[0].PrivateKey)
	return trusted, encode("CERTIFICATE", pairs[0].Certificate...), encode("PRIVATE KEY", der), err
}
