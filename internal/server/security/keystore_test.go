package security

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/lib/certs"
)

// keystoreConfig returns a configuration for the stores in testdata, which were created by Java
// 17's keytool (JKS, PKCS12) and OpenSSL (PEM).
func keystoreConfig(kind string, overrides map[string]string) *config.Values {
	props := map[string]string{
		"ssl.keystore.location": "testdata/" + kind + ".keystore", "ssl.truststore.location": "testdata/" + kind + ".truststore",
		"ssl.keystore.password": "storepass", "ssl.truststore.password": "storepass", "ssl.key.password": "keypass1",
	}
	if kind == "PEM" {
		props = map[string]string{
			"ssl.keystore.location": "testdata/PEM.keystore", "ssl.truststore.location": "testdata/PEM.truststore",
			"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM", "ssl.key.password": "keypass1",
		}
	}
	for name, value := range overrides {
		props[name] = value
	}
	return config.New(props)
}

// Each keystore and its truststore hold the same self-signed certificate.
func TestLoadKeyStoreSupportsAllFormats(t *testing.T) {
	for _, kind := range []string{"JKS", "PKCS12", "PEM"} {
		v := keystoreConfig(kind, nil)
		server, err := ServerTLS(v, "required", os.ReadFile)
		require.NoError(t, err, kind)
		require.Equal(t, tls.RequireAndVerifyClientCert, server.ClientAuth)
		require.Equal(t, "CN="+kind+",O=Test", DistinguishedName(server.Certificates[0].Leaf))
		client, err := ClientTLS(v, "", os.ReadFile)
		require.NoError(t, err, kind)
		require.NoError(t, VerifyOwnCertificate(server, client), kind)
		other, err := ClientTLS(
			keystoreConfig(map[string]string{"JKS": "PEM", "PEM": "PKCS12", "PKCS12": "JKS"}[kind], nil),
			"",
			os.ReadFile,
		)
		require.NoError(t, err)
		require.ErrorContains(t, VerifyOwnCertificate(server, other), "not trusted by its own truststore")
	}
}

func TestJKSTrustStoreLoadsWithoutPassword(t *testing.T) {
	trust, err := loadTrustStore(keystoreConfig("JKS", map[string]string{"ssl.truststore.password": ""}), os.ReadFile)
	require.NoError(t, err)
	require.NotNil(t, trust.Roots)
}

// The certificate of PKCS12.unencrypted.truststore is not encrypted, but the file has a MAC.
func TestPKCS12TrustStoreYieldsUnencryptedCertificatesWithoutPassword(t *testing.T) {
	v := keystoreConfig("PKCS12", map[string]string{
		"ssl.truststore.location": "testdata/PKCS12.unencrypted.truststore", "ssl.truststore.password": "",
	})
	require.NoError(t, CheckTrustStore(v, os.ReadFile))
	server, err := ServerTLS(v, "required", os.ReadFile)
	require.NoError(t, err)
	client, err := ClientTLS(v, "", os.ReadFile)
	require.NoError(t, err)
	require.NoError(t, VerifyPeers(server, client))
}

func TestLockedTrustStoreTrustsNothing(t *testing.T) {
	for _, file := range []string{"testdata/PKCS12.truststore", "testdata/PKCS12.keystore"} {
		v := keystoreConfig("PKCS12", map[string]string{"ssl.truststore.location": file, "ssl.truststore.password": ""})
		require.ErrorIs(t, CheckTrustStore(v, os.ReadFile), ErrTrustStoreLocked)
		server, err := ServerTLS(v, "required", os.ReadFile)
		require.NoError(t, err)
		require.True(t, x509.NewCertPool().Equal(server.ClientCAs), "a nil pool selects the system roots")
		_, trust, err := baseTLSConfig(v, os.ReadFile)
		require.NoError(t, err)
		require.True(t, x509.NewCertPool().Equal(trust.Roots))
		client, err := ClientTLS(v, "", os.ReadFile)
		require.NoError(t, err)
		require.ErrorIs(t, VerifyOwnCertificate(server, client), ErrTrustStoreLocked)
		require.Error(t, VerifyClientCertificates(server, client))
		_, _, _, err = ExportPEM(v, os.ReadFile)
		require.ErrorIs(t, err, ErrTrustStoreLocked, "a mirror without a CA would use the system roots")
	}
	v := keystoreConfig("PKCS12", map[string]string{
		"ssl.truststore.location": "testdata/PEM.truststore", "ssl.truststore.password": "",
	})
	_, err := ServerTLS(v, "none", os.ReadFile)
	require.ErrorContains(t, err, "not a JKS or PKCS12 file")
}

func TestServerTLSLoadsInlinePEM(t *testing.T) {
	text, err := os.ReadFile("testdata/PEM.keystore")
	require.NoError(t, err)
	server, err := ServerTLS(config.New(map[string]string{
		"ssl.keystore.type": "PEM", "ssl.keystore.key": string(text), "ssl.key.password": "keypass1",
		"ssl.truststore.type": "PEM", "ssl.truststore.certificates": string(text),
	}), "none", os.ReadFile)
	require.NoError(t, err)
	require.NotNil(t, server.ClientCAs)
}

// Errors must name the config or file and must not include a password.
func TestServerTLSRejectsInvalidConfigWithoutLeakingPasswords(t *testing.T) {
	for _, c := range []struct {
		kind, name, value, text string
	}{
		{"JKS", "ssl.keystore.location", "", "set ssl.keystore.location"},
		{"JKS", "ssl.keystore.location", "testdata/none", "ssl.keystore.location"},
		{"JKS", "ssl.keystore.location", "testdata/JKS.truststore", "no private key"},
		{"JKS", "ssl.keystore.password", "s3cret", "testdata/JKS.keystore"},
		{"JKS", "ssl.key.password", "s3cret", "ssl.key.password"},
		{"JKS", "ssl.truststore.password", "s3cret", "testdata/JKS.truststore"},
		{"PKCS12", "ssl.keystore.password", "s3cret", "testdata/PKCS12.keystore"},
		{"PKCS12", "ssl.keystore.password", "", "password is not specified"},
		{"PKCS12", "ssl.truststore.location", "testdata/PEM.keystore", "testdata/PEM.keystore"},
		{"PEM", "ssl.key.password", "s3cret", "testdata/PEM.keystore"},
		{"PEM", "ssl.keystore.password", "s3cret", "cannot be specified with PEM"},
		{"PEM", "ssl.truststore.location", "testdata/names.tsv", "no certificate"},
		{"PEM", "ssl.keystore.location", "testdata/PEM.truststore", "no private key"},
		{"PEM", "ssl.truststore.certificates", "x", "both ssl.truststore.certificates and ssl.truststore.location"},
		{"PEM", "ssl.keystore.key", "x", "both ssl.keystore.key and ssl.keystore.location"},
		{"PEM", "ssl.keystore.certificate.chain", "x", "private key is not specified"},
		{"JKS", "ssl.truststore.location", "", "trust store is not specified"},
		{"PEM", "ssl.enabled.protocols", "TLSv1.1", "TLSv1.1"},
		{"PEM", "ssl.cipher.suites", "TLS_RSA_WITH_RC4_128_SHA", "TLS_RSA_WITH_RC4_128_SHA"},
	} {
		_, err := ServerTLS(keystoreConfig(c.kind, map[string]string{c.name: c.value}), "none", os.ReadFile)
		require.ErrorContains(t, err, c.text, "%s %s=%s", c.kind, c.name, c.value)
		require.NotContains(t, err.Error(), "s3cret")
		require.NotContains(t, err.Error(), "storepass")
	}
}

func TestCipherSuitesRestrictTLSVersions(t *testing.T) {
	for suites, versions := range map[string][2]uint16{
		"":                       {tls.VersionTLS12, tls.VersionTLS13},
		"TLS_AES_128_GCM_SHA256": {tls.VersionTLS13, tls.VersionTLS13},
		"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256":                        {tls.VersionTLS12, tls.VersionTLS12},
		"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_AES_128_GCM_SHA256": {tls.VersionTLS12, tls.VersionTLS13},
	} {
		c, err := ServerTLS(keystoreConfig("PEM", map[string]string{"ssl.cipher.suites": suites}), "none", os.ReadFile)
		require.NoError(t, err)
		require.Equal(t, versions, [2]uint16{c.MinVersion, c.MaxVersion}, suites)
	}
}

// Loading arbitrary keystore and truststore contents must not panic.
func FuzzKeyStores(f *testing.F) {
	for _, kind := range []string{"JKS", "PKCS12", "PEM"} {
		for _, side := range []string{".keystore", ".truststore"} {
			text, err := os.ReadFile("testdata/" + kind + side)
			require.NoError(f, err)
			f.Add(text, kind == "PEM")
		}
	}
	unencrypted, err := os.ReadFile("testdata/PKCS12.unencrypted.truststore")
	require.NoError(f, err)
	f.Add(unencrypted, false)
	f.Fuzz(func(_ *testing.T, content []byte, isPEM bool) {
		kind := "JKS"
		if isPEM {
			kind = "PEM"
		}
		v := keystoreConfig(kind, nil)
		read := func(string) ([]byte, error) { return content, nil }
		_, _ = loadKeyStore(v, read)
		_, _ = loadTrustStore(v, read)
		// Without a password, no digest protects the parser, or the decryption of the keys.
		if store, err := certs.ParseKeyStore(content, ""); err == nil {
			_, _ = store.KeyPairs("keypass1")
			_, _ = store.KeyPairs("storepass")
			_, _ = store.Trust()
		}
	})
}

// crypto/tls reports no server name for a connection dialed by IP address.
func TestClientTLSVerifiesDialedIPAddress(t *testing.T) {
	server, err := ServerTLS(keystoreConfig("PEM", nil), "none", os.ReadFile)
	require.NoError(t, err)
	for host, ok := range map[string]bool{"": true, "10.0.0.9": false} {
		client, err := ClientTLS(keystoreConfig("PEM", nil), host, os.ReadFile)
		require.NoError(t, err)
		require.Equal(t, ok, VerifyOwnCertificate(server, client) == nil, host)
	}
}

func TestTLSListsAreIntersectedWithSupportedEntries(t *testing.T) {
	v := keystoreConfig("PEM", map[string]string{
		"ssl.enabled.protocols": "TLSv1.2,TLSv1.1,TLSv1",
		"ssl.cipher.suites":     "TLS_DHE_RSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_RC4_128_SHA",
	})
	c, err := ServerTLS(v, "none", os.ReadFile)
	require.NoError(t, err)
	require.Equal(t, [2]uint16{tls.VersionTLS12, tls.VersionTLS12}, [2]uint16{c.MinVersion, c.MaxVersion})
	require.Equal(t, []uint16{tls.TLS_RSA_WITH_AES_256_GCM_SHA384}, c.CipherSuites)
	require.Equal(t, []string{
		"TLSv1.1", "TLSv1", "TLS_DHE_RSA_WITH_AES_256_GCM_SHA384", "TLS_RSA_WITH_RC4_128_SHA",
	}, UnsupportedTLSEntries(v))
}

func TestPKCS12KeystoreServesAsTruststore(t *testing.T) {
	v := keystoreConfig("PKCS12", map[string]string{"ssl.truststore.location": "testdata/PKCS12.keystore"})
	server, err := ServerTLS(v, "required", os.ReadFile)
	require.NoError(t, err)
	client, err := ClientTLS(v, "", os.ReadFile)
	require.NoError(t, err)
	require.NoError(t, VerifyOwnCertificate(server, client))
}

func TestVerifyServerMatchesWildcardCNAndExplainsSHA1(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	issue := func(template, parent *x509.Certificate) *x509.Certificate {
		template.NotAfter = time.Now().Add(time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, template, cmp.Or(parent, template), key.Public(), key)
		require.NoError(t, err)
		c, err := x509.ParseCertificate(der)
		require.NoError(t, err)
		return c
	}
	ca := issue(&x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true}, nil)
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	verify := func(host string, algorithm x509.SignatureAlgorithm, sans ...string) error {
		leaf := issue(&x509.Certificate{
			Subject:            pkix.Name{CommonName: "*.example.com"},
			SignatureAlgorithm: algorithm,
			DNSNames:           sans,
		}, ca)
		var c tls.Config
		certs.Trust{Roots: roots}.VerifyServers(&c, host, true)
		return c.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}})
	}
	require.NoError(t, verify("a.example.com", x509.ECDSAWithSHA256))
	require.Error(t, verify("a.example.org", x509.ECDSAWithSHA256))
	require.Error(t, verify("a.example.com", x509.ECDSAWithSHA256, "b.example.com"), "a DNS SAN must disable the CN")
	require.ErrorContains(t, verify("a.example.com", x509.ECDSAWithSHA1), "reissue the certificate with SHA-256")
}
