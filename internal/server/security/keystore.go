package security

import (
	"bytes"
	"crypto"
	"crypto/sha1" //nolint:gosec // the JKS format requires SHA-1
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"

	"minikafka/config"
)

// ReadFile reads a keystore or truststore file. It is normally os.ReadFile.
type ReadFile func(name string) ([]byte, error)

// loadKeyStore returns the configured certificates with their chains and private keys, or nil if no
// keystore is configured.
func loadKeyStore(v *config.Values, read ReadFile) ([]tls.Certificate, error) {
	location := config.Get(v, config.SSLKeystoreLocation)
	inline := string(config.Get(v, config.SSLKeystoreKey))
	password := string(config.Get(v, config.SSLKeystorePassword))
	keyPassword := string(config.Get(v, config.SSLKeyPassword))
	isPEM := config.Get(v, config.SSLKeystoreType) == "PEM"
	switch {
	case inline != "" && !isPEM:
		return nil, errors.New("ssl.keystore.key requires ssl.keystore.type=PEM")
	case isPEM && password != "":
		//nolint:staticcheck // matches Kafka's message
		return nil, errors.New(
			"SSL key store password cannot be specified with PEM format, only key password may be specified.")
	case inline != "":
		return withErrorPrefix("ssl.keystore.key and ssl.keystore.certificate.chain")(
			pemKeyPair([]byte(inline+"\n"+string(config.Get(v, config.SSLCertificateChain))), keyPassword))
	case location == "":
		return nil, nil
	}
	file, err := read(location)
	if err != nil {
		return nil, fmt.Errorf("ssl.keystore.location: %w", err)
	}
	wrap := withErrorPrefix("keystore " + location)
	switch {
	case isPEM:
		return wrap(pemKeyPair(file, keyPassword))
	case password == "":
		//nolint:staticcheck // matches Kafka's message
		return nil, errors.New("SSL key store is specified, but key store password is not specified.")
	case isJKS(file):
		if keyPassword == "" {
			keyPassword = password
		}
		return wrap(jksKeyPairs(file, password, keyPassword))
	}
	key, leaf, chain, err := pkcs12.DecodeChain(file, password)
	if err != nil {
		return wrap(nil, err)
	}
	return wrap(buildKeyPair(key, append([]*x509.Certificate{leaf}, chain...)))
}

// withErrorPrefix returns a function that prefixes a load error with the keystore's name.
func withErrorPrefix(store string) func([]tls.Certificate, error) ([]tls.Certificate, error) {
	return func(pairs []tls.Certificate, err error) ([]tls.Certificate, error) {
		if err != nil {
			return nil, fmt.Errorf("%s: %w", store, err)
		}
		return pairs, nil
	}
}

// isJKS checks for the JKS magic number. The configured type is unreliable: keytool writes PKCS12
// by default, while Kafka's default type is JKS.
func isJKS(file []byte) bool { return bytes.HasPrefix(file, []byte{0xfe, 0xed, 0xfe, 0xed}) }

func jksKeyPairs(file []byte, password, keyPassword string) (pairs []tls.Certificate, err error) {
	store, err := loadJKS(file, password)
	if err != nil {
		return nil, err
	}
	for _, alias := range store.Aliases() {
		if !store.IsPrivateKeyEntry(alias) {
			continue
		}
		entry, err := store.GetPrivateKeyEntry(alias, []byte(keyPassword))
		if err != nil {
			return nil, fmt.Errorf(
				"failed to decrypt key %s: %w (set ssl.key.password if the key has its own password)",
				alias, err)
		}
		key, err := x509.ParsePKCS8PrivateKey(entry.PrivateKey)
		if err != nil {
			return nil, fmt.Errorf("failed to parse private key %s: %w", alias, err)
		}
		var chain []*x509.Certificate
		for _, c := range entry.CertificateChain {
			parsed, err := x509.ParseCertificate(c.Content)
			if err != nil {
				return nil, fmt.Errorf("failed to parse certificate of key %s: %w", alias, err)
			}
			chain = append(chain, parsed)
		}
		pair, err := buildKeyPair(key, chain)
		if err != nil {
			return nil, fmt.Errorf("invalid keystore entry for key %s: %w", alias, err)
		}
		pairs = append(pairs, pair...)
	}
	if pairs == nil {
		return nil, errors.New("no private key found")
	}
	return pairs, nil
}

// buildKeyPair finds the leaf certificate for key and orders its chain from leaf to root.
func buildKeyPair(key any, certificates []*x509.Certificate) ([]tls.Certificate, error) {
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("unsupported private key type %T", key)
	}
	pair := tls.Certificate{PrivateKey: key}
	for _, c := range certificates {
		if public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool }); ok && public.Equal(c.PublicKey) {
			pair.Leaf = c
			break
		}
	}
	if pair.Leaf == nil {
		return nil, errors.New("no certificate matches the private key")
	}
	for next := pair.Leaf; next != nil && len(pair.Certificate) < len(certificates); {
		pair.Certificate = append(pair.Certificate, next.Raw)
		next = findIssuer(next, certificates)
	}
	return []tls.Certificate{pair}, nil
}

// findIssuer returns the issuer of c among candidates, or nil if it is absent or c is self-signed.
func findIssuer(c *x509.Certificate, candidates []*x509.Certificate) *x509.Certificate {
	for _, other := range candidates {
		if other != c && bytes.Equal(c.RawIssuer, other.RawSubject) && !bytes.Equal(c.RawIssuer, c.RawSubject) {
			return other
		}
	}
	return nil
}

func pemKeyPair(text []byte, keyPassword string) ([]tls.Certificate, error) {
	var keys []any
	for rest := text; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			break
		}
		var key any
		var err error
		switch block.Type {
		case "PRIVATE KEY":
			key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
		case "ENCRYPTED PRIVATE KEY":
			key, err = parseEncryptedKey(block.Bytes, keyPassword)
		case "RSA PRIVATE KEY", "EC PRIVATE KEY":
			err = fmt.Errorf("%s is not supported; convert the key to PKCS#8 with openssl pkcs8 -topk8", block.Type)
		default:
			continue
		}
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	if len(keys) != 1 {
		return nil, fmt.Errorf("found %d private keys, expected exactly one", len(keys))
	}
	certificates, err := pemCertificates(text)
	if err != nil {
		return nil, err
	}
	return buildKeyPair(keys[0], certificates)
}

func pemCertificates(text []byte) (certificates []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		block, text = pem.Decode(text)
		if block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		certificates = append(certificates, c)
	}
	if certificates == nil {
		return nil, errors.New("no certificate found in PEM data")
	}
	return certificates, nil
}

// loadTrustStore returns the trusted certificates. If no truststore is configured it returns nil,
// which selects the system roots. With ErrTrustStoreLocked it returns an empty pool, never nil.
func loadTrustStore(v *config.Values, read ReadFile) (*x509.CertPool, error) {
	certificates, err := loadTrustedCertificates(v, read)
	if errors.Is(err, ErrTrustStoreLocked) {
		return x509.NewCertPool(), err
	}
	if err != nil || certificates == nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool, nil
}

func loadTrustedCertificates(v *config.Values, read ReadFile) ([]*x509.Certificate, error) {
	location := config.Get(v, config.SSLTruststoreLocation)
	inline := string(config.Get(v, config.SSLTruststoreCertificates))
	password := string(config.Get(v, config.SSLTruststorePassword))
	isPEM := config.Get(v, config.SSLTruststoreType) == "PEM"
	switch {
	case isPEM && password != "":
		//nolint:staticcheck // matches Kafka's message
		return nil, errors.New("SSL trust store password cannot be specified for PEM format.")
	case inline != "" && !isPEM:
		return nil, errors.New("ssl.truststore.certificates requires ssl.truststore.type=PEM")
	case inline != "":
		certificates, err := pemCertificates([]byte(inline))
		if err != nil {
			return nil, fmt.Errorf("ssl.truststore.certificates: %w", err)
		}
		return certificates, nil
	case location == "":
		return nil, nil
	}
	file, err := read(location)
	if err != nil {
		return nil, fmt.Errorf("ssl.truststore.location: %w", err)
	}
	var certificates []*x509.Certificate
	switch {
	case isPEM:
		certificates, err = pemCertificates(file)
	case isJKS(file):
		certificates, err = jksCertificates(file, password)
	default:
		certificates, err = pkcs12Certificates(file, password)
		if err != nil && password == "" {
			certificates, err = unencryptedPKCS12Certificates(file)
		}
	}
	if err == nil && len(certificates) == 0 {
		err = errors.New("no trusted certificate found; add one with keytool -importcert")
	}
	if err != nil {
		return nil, fmt.Errorf("truststore %s: %w", location, err)
	}
	return certificates, nil
}

// pkcs12Certificates returns the trusted certificates of a PKCS12 file, which may also be a keystore.
// Java trusts the certificate of a private key entry, but not the rest of its chain.
func pkcs12Certificates(file []byte, password string) ([]*x509.Certificate, error) {
	certificates, err := pkcs12.DecodeTrustStore(file, password)
	if err == nil {
		return certificates, nil
	}
	blocks, pemErr := pkcs12.ToPEM(file, password) //nolint:staticcheck // the only API that exposes the aliases
	if pemErr != nil {
		return nil, err
	}
	for _, block := range blocks {
		// A chain certificate has no alias, or its distinguished name as the alias.
		alias := block.Headers["friendlyName"]
		isChainCertificate := block.Headers["localKeyId"] == "" && (alias == "" || strings.Contains(alias, "="))
		if block.Type != "CERTIFICATE" || isChainCertificate {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		certificates = append(certificates, c)
	}
	return certificates, nil
}

// loadJKS verifies the integrity digest before parsing, because the library allocates any length
// that a corrupt file declares. Without a password the digest cannot be verified.
func loadJKS(file []byte, password string) (store keystore.KeyStore, err error) {
	content := len(file) - sha1.Size
	if content < 0 {
		return store, io.ErrUnexpectedEOF
	}
	digest := sha1.New() //nolint:gosec // the JKS format requires SHA-1
	for _, c := range utf16.Encode([]rune(password)) {
		digest.Write([]byte{byte(c >> 8), byte(c)})
	}
	digest.Write([]byte("Mighty Aphrodite"))
	digest.Write(file[:content])
	sum := digest.Sum(nil)
	if password != "" && !bytes.Equal(sum, file[content:]) {
		return store, errors.New("wrong password or corrupt JKS file")
	}
	store = keystore.New(keystore.WithOrderedAliases())
	return store, store.Load(bytes.NewReader(append(bytes.Clone(file[:content]), sum...)), []byte(password))
}

func jksCertificates(file []byte, password string) (certificates []*x509.Certificate, err error) {
	store, err := loadJKS(file, password)
	if err != nil {
		return nil, err
	}
	for _, alias := range store.Aliases() {
		var content []byte
		if entry, err := store.GetTrustedCertificateEntry(alias); err == nil {
			content = entry.Certificate.Content
		} else if chain, err := store.GetPrivateKeyEntryCertificateChain(alias); err == nil && len(chain) > 0 {
			content = chain[0].Content // Java also trusts the certificates of private key entries.
		}
		c, err := x509.ParseCertificate(content)
		if err != nil {
			return nil, fmt.Errorf("failed to parse certificate %s: %w", alias, err)
		}
		certificates = append(certificates, c)
	}
	return certificates, nil
}
