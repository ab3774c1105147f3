package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
)

// testCA is a certificate authority for tests.
type testCA struct {
	t         *testing.T
	dir       string
	cert      *x509.Certificate
	key       *ecdsa.PrivateKey
	validity  time.Duration // Validity period of issued certificates.
	notBefore time.Time     // Start of their validity.
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	a := &testCA{t: t, dir: t.TempDir(), validity: time.Hour}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "test authority"},
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	a.cert, a.key = a.sign(template)
	a.writeFile("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw}))
	return a
}

func (a *testCA) sign(template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(a.t, err)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	require.NoError(a.t, err)
	c, err := x509.ParseCertificate(der)
	require.NoError(a.t, err)
	return c, key
}

func (a *testCA) writeFile(name string, content []byte) string {
	a.t.Helper()
	path := filepath.Join(a.dir, name)
	require.NoError(a.t, os.WriteFile(path, content, 0o600))
	return path
}

// issueCert issues a certificate and writes it, with its private key, to a PEM file.
func (a *testCA) issueCert(file, name string, hosts ...string) (string, tls.Certificate) {
	a.t.Helper()
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<60))
	require.NoError(a.t, err)
	c, key := a.sign(&x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: name, Organization: []string{"Test"}},
		NotAfter:     time.Now().Add(a.validity),
		NotBefore:    a.notBefore,
		DNSNames:     hosts,
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	der, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(a.t, err)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	return a.writeFile(file, text), tls.Certificate{Certificate: [][]byte{c.Raw}, PrivateKey: key, Leaf: c}
}

// brokerTLSProperties issues a node certificate and returns the keystore and truststore properties.
func (a *testCA) brokerTLSProperties(extra ...string) []string {
	store, _ := a.issueCert("node.pem", "node", "localhost")
	return append([]string{
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + store, "ssl.truststore.type=PEM",
		"ssl.truststore.location=" + filepath.Join(a.dir, "ca.pem"),
	}, extra...)
}

// clientTLSConfig returns a config that trusts the CA and presents the given client certificates.
func (a *testCA) clientTLSConfig(certs ...tls.Certificate) *tls.Config {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return &tls.Config{RootCAs: pool, Certificates: certs, ServerName: "localhost", MinVersion: tls.VersionTLS12}
}

func newTLSClient(t *testing.T, addr string, c *tls.Config, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.DialTLSConfig(c), kgo.AllowAutoTopicCreation(), kgo.RetryTimeout(10 * time.Second),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// Produces and consumes several megabytes over both TLS 1.2 and TLS 1.3.
func TestProduceAndFetchOverTLS(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	b := starter().Start(
		t, a.brokerTLSProperties("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL")...,
	)
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		c := a.clientTLSConfig()
		c.MinVersion, c.MaxVersion = version, version
		topic := tls.VersionName(version)[len("TLS "):]
		client := newTLSClient(t, b.Addr, c, kgo.ConsumeTopics(topic),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		value := make([]byte, 900_000)
		_, _ = rand.Read(value)
		for range 8 {
			require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: value}).FirstErr())
		}
		for seen := 0; seen < 8; {
			fetches := client.PollFetches(t.Context())
			require.NoError(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) {
				require.Equal(t, value, r.Value)
				seen++
			})
		}
	}
}

func TestMutualTLSRejectsMissingOrUntrustedCertificate(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	b := starter().Start(t, a.brokerTLSProperties("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL",
		"ssl.client.auth=required")...)
	_, alice := a.issueCert("alice.pem", "alice")
	_, mallory := newTestCA(t).issueCert("mallory.pem", "alice")
	sendRequest := func(certs ...tls.Certificate) error {
		ctx := t.Context()
		client := newTLSClient(t, b.Addr, a.clientTLSConfig(certs...), kgo.RequestRetries(0))
		_, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
		return err
	}
	require.NoError(t, sendRequest(alice))
	require.Error(t, sendRequest())
	require.Error(t, sendRequest(mallory))
}

// serverCertSerial returns the serial number of the certificate presented to a new connection.
func serverCertSerial(t *testing.T, a *testCA, addr string) string {
	t.Helper()
	nc, err := tls.Dial("tcp", addr, a.clientTLSConfig())
	require.NoError(t, err)
	defer func() { _ = nc.Close() }()
	return nc.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

func TestCertificateIsReloadedWithoutRestart(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	b := starter().Start(
		t, a.brokerTLSProperties("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL")...,
	)
	client := newTLSClient(t, b.Addr, a.clientTLSConfig())
	require.NoError(t, client.Ping(t.Context()))
	first := serverCertSerial(t, a, b.Addr)

	a.issueCert("node.pem", "other subject", "localhost")
	time.Sleep(1100 * time.Millisecond) // Wait for the next certificate file check.
	require.Equal(t, first, serverCertSerial(t, a, b.Addr), "a certificate with a different subject must be rejected")
	a.writeFile("node.pem", []byte("garbage"))
	time.Sleep(1100 * time.Millisecond)
	require.Equal(t, first, serverCertSerial(t, a, b.Addr))
	_, next := a.issueCert("node.pem", "node", "localhost", "another")
	require.Eventually(t, func() bool { return serverCertSerial(t, a, b.Addr) == next.Leaf.SerialNumber.String() },
		time.Minute, 100*time.Millisecond)
	require.NoError(t, client.Ping(t.Context()), "existing connections must survive the reload")
}

// Replication and controller traffic both use mutual TLS.
func TestClusterReplicatesOverMutualTLS(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	c := starter().StartWithSingleController(t, 3,
		a.brokerTLSProperties("listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL",
			"inter.broker.listener.name=PLAINTEXT",
			"ssl.client.auth=required")...)
	_, alice := a.issueCert("alice.pem", "alice")
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.DialTLSConfig(a.clientTLSConfig(alice)))
	require.NoError(t, err)
	defer client.Close()
	testclient.CreateReplicatedTopic(t, client, "replicated", 3)
	testclient.ProduceRange(t, client, "replicated", 0, 100)
	require.Eventually(t, func() bool { return testclient.SmallestISR(t, client, "replicated") == 3 }, 20*time.Second,
		50*time.Millisecond)
}
