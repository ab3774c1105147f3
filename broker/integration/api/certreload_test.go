package api

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// awaitFileCheck waits until the next connection checks the certificate files, which happens at
// most once a second.
func awaitFileCheck() { time.Sleep(1100 * time.Millisecond) }

// issueExpiredCert writes an expired node certificate to file and returns its path.
func (a *testCA) issueExpiredCert(file string) string {
	expired := *a
	expired.validity = -time.Minute
	path, _ := expired.issueCert(file, "node", "localhost")
	return path
}

func TestClientListenerRejectsExpiredCertificate(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	b := starter().Start(t, a.brokerTLSProperties("listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0")...)
	addr := b.BoundAddress("SSL").String()
	before := serverCertSerial(t, a, addr)
	require.Contains(t,
		setBrokerConfigs(
			t, testclient.New(t, b.Addr), "listener.name.ssl.ssl.keystore.location", a.issueExpiredCert("expired.pem"),
		),
		"the certificate expired at")
	a.issueExpiredCert("node.pem")
	awaitFileCheck()
	require.Equal(t, before, serverCertSerial(t, a, addr))
}

func TestReloadAcceptsCertificateOnceItIsValid(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	b := starter().Start(
		t, a.brokerTLSProperties("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL")...,
	)
	a.notBefore = time.Now().Add(3 * time.Second)
	_, next := a.issueCert("node.pem", "node", "localhost")
	// serverCertSerial fails if the certificate is served before it is valid.
	for deadline := time.Now().Add(time.Minute); serverCertSerial(t, a, b.Addr) != next.Leaf.SerialNumber.String(); {
		require.True(t, time.Now().Before(deadline), "the certificate was not reloaded")
		time.Sleep(200 * time.Millisecond)
	}
}

// Broker 1 binds the inter-broker listener, but only connects to the controller listener.
func TestOutgoingConnectionsKeepLastAcceptedStores(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	a, other := newTestCA(t), newTestCA(t)
	c := starter().StartWithDedicatedController(t, 3,
		a.brokerTLSProperties("listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL",
			"inter.broker.listener.name=PLAINTEXT", "ssl.client.auth=required")...)
	keystore, truststore := filepath.Join(a.dir, "node.pem"), filepath.Join(a.dir, "ca.pem")
	// outgoingSerials connects to both listeners as broker 1 does, and returns the serial numbers of
	// its client certificates.
	outgoingSerials := func() (serials []string) {
		for _, to := range [][2]string{
			{"PLAINTEXT", c.Node(2).Addr},
			{"CONTROLLER", c.Node(testcluster.ControllerID).Addr},
		} {
			client, err := c.Node(1).ClientTLSConfig(to[0], "localhost")
			require.NoError(t, err)
			nc, err := tls.Dial("tcp", to[1], client)
			require.NoError(t, err, to[0])
			_ = nc.Close()
			serials = append(serials, client.Certificates[0].Leaf.SerialNumber.String())
		}
		return serials
	}
	before := outgoingSerials()
	untrusted, _ := other.issueCert("node.pem", "node", "localhost")
	renamed, _ := a.issueCert("renamed.pem", "other subject", "localhost")
	renewed, next := a.issueCert("renewed.pem", "node", "localhost")
	require.NoError(t, os.Rename(truststore, truststore+".old"))
	require.NoError(t, os.Rename(filepath.Join(other.dir, "ca.pem"), truststore))
	awaitFileCheck()
	require.Equal(t, before, outgoingSerials(), "truststore of another CA")
	require.NoError(t, os.Rename(truststore+".old", truststore))
	for _, rejected := range []string{renamed, a.issueExpiredCert("expired.pem"), untrusted} {
		require.NoError(t, os.Rename(rejected, keystore))
		awaitFileCheck()
		require.Equal(t, before, outgoingSerials(), rejected)
	}

	// The first replicated topic makes the brokers open fetcher connections.
	_, alice := a.issueCert("alice.pem", "alice")
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(1).Addr), kgo.DialTLSConfig(a.clientTLSConfig(alice)))
	require.NoError(t, err)
	defer client.Close()
	testclient.CreateReplicatedTopic(t, client, "replicated", 3)
	testclient.ProduceRange(t, client, "replicated", 0, 10)
	require.Eventually(t, func() bool { return testclient.SmallestISR(t, client, "replicated") == 3 }, time.Minute,
		50*time.Millisecond)

	require.NoError(t, os.Rename(renewed, keystore))
	want := next.Leaf.SerialNumber.String()
	require.Eventually(t, func() bool { return slices.Equal([]string{want, want}, outgoingSerials()) }, time.Minute,
		200*time.Millisecond)
}

// awaitProblem waits until the health of b has a problem whose message matches pattern.
func awaitProblem(t *testing.T, b *broker.Broker, pattern string) {
	t.Helper()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		require.Regexp(collect, pattern, fmt.Sprint(b.ClusterHealth(t.Context()).Problems))
	}, time.Minute, 50*time.Millisecond)
}

// setTLSConfigs sets broker configs that the broker validates with trial connections, which can time out under load.
func setTLSConfigs(t *testing.T, client *kgo.Client, pairs ...string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		message := setBrokerConfigs(t, client, pairs...)
		if message == "" {
			return
		}
		require.Regexp(t, "timeout|deadline exceeded", message)
		require.True(t, time.Now().Before(deadline), message)
	}
}

func TestHealthReportsUnusableStaticKeystoreBehindDynamicOne(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	properties := a.brokerTLSProperties("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL")
	b := starter().Start(t, properties...)
	path, renewed := a.issueCert("renewed.pem", "node", "localhost")
	client := newTLSClient(t, b.Addr, a.clientTLSConfig())
	setTLSConfigs(t, client, "listener.name.ssl.ssl.keystore.location", path)
	require.Eventually(t, func() bool { return serverCertSerial(t, a, b.Addr) == renewed.Leaf.SerialNumber.String() },
		time.Minute, 10*time.Millisecond)
	a.issueExpiredCert("node.pem")
	awaitProblem(t, b.Broker, "cannot use the static TLS files of listener SSL.*the certificate expired")
	a.issueCert("node.pem", "node", "localhost")
	awaitProblem(t, b.Broker, `^\[\]$`)
}

// The broker accepts the files of another CA, because they are consistent, and its existing connections keep working.
func TestHealthReportsNodesThatNoLongerTrustEachOther(t *testing.T) {
	t.Parallel()
	const prefix = "listener.name.controller.ssl."
	a, other := newTestCA(t), newTestCA(t)
	b := starter().StartWithDedicatedController(t, 1, a.brokerTLSProperties(
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL", "ssl.client.auth=required",
		"offsets.topic.replication.factor=1",
	)...).Node(1)
	awaitCertificate := func(want tls.Certificate) {
		require.Eventually(t, func() bool {
			c, err := b.ClientTLSConfig("CONTROLLER", "")
			return err == nil && c.Certificates[0].Leaf.Equal(want.Leaf)
		}, time.Minute, 10*time.Millisecond)
	}
	oldCA, err := os.ReadFile(filepath.Join(a.dir, "ca.pem"))
	require.NoError(t, err)
	newCA, err := os.ReadFile(filepath.Join(other.dir, "ca.pem"))
	require.NoError(t, err)
	truststore := a.writeFile("own-ca.pem", slices.Concat(oldCA, newCA))
	keystore, own := a.issueCert("own.pem", "node", "localhost")
	setTLSConfigs(t, testclient.New(t, b.Addr),
		prefix+"keystore.location", keystore, prefix+"truststore.location", truststore)
	awaitCertificate(own)

	path, foreign := other.issueCert("node.pem", "node", "localhost")
	require.NoError(t, os.Rename(path, keystore))
	awaitCertificate(foreign)
	const problem = "node 1 cannot open TLS connections to listener CONTROLLER of node 100: "
	awaitProblem(t, b.Broker, problem+"remote error")
	require.NoError(t, os.Rename(filepath.Join(other.dir, "ca.pem"), truststore))
	awaitProblem(t, b.Broker, problem+".*unknown authority")
	a.writeFile("own-ca.pem", oldCA)
	a.issueCert("own.pem", "node", "localhost")
	awaitProblem(t, b.Broker, `^\[\]$`)
}
