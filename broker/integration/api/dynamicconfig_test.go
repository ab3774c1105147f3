package api

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// setBrokerConfigs sets name and value pairs on broker 1. It returns the error message, or "".
func setBrokerConfigs(t *testing.T, client kmsg.Requestor, pairs ...string) string {
	t.Helper()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, "1"
	for i := 0; i < len(pairs); i += 2 {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name:  pairs[i],
			Value: &pairs[i+1],
		})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	if resp.Resources[0].ErrorCode == 0 {
		return ""
	}
	require.Equal(t, kerr.InvalidRequest.Code, resp.Resources[0].ErrorCode)
	return *resp.Resources[0].ErrorMessage
}

// dialAndSendAPIVersions returns a connection with a pending ApiVersions v0 request.
func dialAndSendAPIVersions(t *testing.T, addr string) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	_, err = nc.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff})
	require.NoError(t, err)
	return nc
}

func awaitResponseBytes(nc net.Conn, timeout time.Duration) error {
	_ = nc.SetReadDeadline(time.Now().Add(timeout))
	_, err := io.ReadFull(nc, make([]byte, 4))
	return err
}

func TestDynamicListenersOpenAndClosePorts(t *testing.T) {
	t.Parallel()
	const kept = "PLAINTEXT://127.0.0.1:0"
	properties := []string{"listeners=" + kept + ",OLD://127.0.0.1:0", "advertised.listeners=" + kept,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OLD:PLAINTEXT,NEW:PLAINTEXT,TLS:SSL"}
	b := starter().Start(t, properties...)
	client := testclient.New(t, b.Addr)
	old := dialAndSendAPIVersions(t, b.BoundAddress("OLD").String())
	require.NoError(t, awaitResponseBytes(old, time.Minute))
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = taken.Close() }()
	require.Contains(t, setBrokerConfigs(t, client, "listeners", kept+",NEW://"+taken.Addr().String()), "listener NEW")
	require.Contains(t, setBrokerConfigs(t, client, "listeners", kept+",TLS://127.0.0.1:0"),
		"TLS requires a certificate")
	require.Contains(t, setBrokerConfigs(t, client, "cordoned.log.dirs", "/elsewhere"), "not in log.dirs")

	require.Empty(t, setBrokerConfigs(t, client, "listeners", kept+",NEW://127.0.0.1:0"))
	require.Eventually(t, func() bool { return b.BoundAddress("NEW") != nil }, time.Minute, 10*time.Millisecond)
	require.NoError(t, awaitResponseBytes(dialAndSendAPIVersions(t, b.BoundAddress("NEW").String()), time.Minute))
	_, err = io.Copy(io.Discard, old)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "connections of a removed listener must be closed")

	require.NoError(t, b.Stop(t.Context()))
	b = starter().StartIn(t, b.Dir, properties...)
	require.Nil(t, b.BoundAddress("OLD"), "a removed listener must stay closed after a restart")
	require.NoError(t, awaitResponseBytes(dialAndSendAPIVersions(t, b.BoundAddress("NEW").String()), time.Minute))
}

func TestDynamicKeystoresAreValidatedAndCannotPreventRestart(t *testing.T) {
	t.Parallel()
	const keystore, truststore = "listener.name.ssl.ssl.keystore.location", "listener.name.ssl.ssl.truststore.location"
	a, other := newTestCA(t), newTestCA(t)
	properties := a.brokerTLSProperties("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL")
	b := starter().Start(t, properties...)
	client := newTLSClient(t, b.Addr, a.clientTLSConfig())
	static := serverCertSerial(t, a, b.Addr)
	huge := a.writeFile("huge.pem", nil)
	require.NoError(t, os.Truncate(huge, 64<<20))
	renamed, _ := a.issueCert("renamed.pem", "other subject", "localhost")
	foreign, _ := other.issueCert("node.pem", "node", "localhost")
	otherCA := filepath.Join(other.dir, "ca.pem")
	for want, pairs := range map[string][]string{
		"ssl.keystore.location":      {keystore, filepath.Join(a.dir, "missing.pem")},
		"not a regular file":         {truststore, os.DevNull},
		"is larger than":             {truststore, huge},
		"distinguished name changed": {keystore, renamed},
		"between nodes would fail":   {truststore, otherCA},
		"the old and new truststore": {keystore, foreign, truststore, otherCA},
	} {
		require.Contains(t, setBrokerConfigs(t, client, pairs...), want)
	}
	path, renewed := a.issueCert("renewed.pem", "node", "localhost")
	require.Empty(t, setBrokerConfigs(t, client, keystore, path))
	require.Eventually(t, func() bool { return serverCertSerial(t, a, b.Addr) == renewed.Leaf.SerialNumber.String() },
		time.Minute, 10*time.Millisecond)

	require.NoError(t, b.Stop(t.Context()))
	require.NoError(t, os.Remove(path))
	b = starter().StartIn(t, b.Dir, properties...)
	require.Equal(t, static, serverCertSerial(t, a, b.Addr))
	require.Empty(t, setBrokerConfigs(t, newTLSClient(t, b.Addr, a.clientTLSConfig()), "log.retention.ms", "1000000"))
}

func TestDynamicCARotationSurvivesRestart(t *testing.T) {
	t.Parallel()
	const keystore, truststore = "listener.name.ssl.ssl.keystore.location", "listener.name.ssl.ssl.truststore.location"
	old, next := newTestCA(t), newTestCA(t)
	properties := old.brokerTLSProperties("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL")
	b := starter().Start(t, properties...)
	oldPEM, err := os.ReadFile(filepath.Join(old.dir, "ca.pem"))
	require.NoError(t, err)
	nextPEM, err := os.ReadFile(filepath.Join(next.dir, "ca.pem"))
	require.NoError(t, err)
	path, rotated := next.issueCert("node.pem", "node", "localhost")
	trustBoth := old.clientTLSConfig()
	trustBoth.RootCAs.AddCert(next.cert)
	client := newTLSClient(t, b.Addr, trustBoth)
	for _, step := range [][]string{
		{truststore, next.writeFile("both.pem", append(oldPEM, nextPEM...))},
		{keystore, path},
		{truststore, filepath.Join(next.dir, "ca.pem")},
	} {
		require.Empty(t, setBrokerConfigs(t, client, step...))
	}

	require.NoError(t, b.Stop(t.Context()))
	b = starter().StartIn(t, b.Dir, properties...)
	require.Equal(t, rotated.Leaf.SerialNumber.String(), serverCertSerial(t, next, b.Addr))
}

func TestBrokerValidatesControllerTruststoreAgainstControllers(t *testing.T) {
	t.Parallel()
	const truststore = "listener.name.controller.ssl.truststore.location"
	a := newTestCA(t)
	c := starter().StartWithDedicatedController(
		t, 1, a.brokerTLSProperties("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL")...,
	)
	client := testclient.New(t, c.Node(1).Addr)
	other := newTestCA(t)
	otherCA := filepath.Join(other.dir, "ca.pem")
	foreign, _ := other.issueCert("node.pem", "node", "localhost")
	require.Contains(t, setBrokerConfigs(t, client, truststore, otherCA), "must trust the keystore's certificate")
	require.Contains(t,
		setBrokerConfigs(t, client, truststore, otherCA, "listener.name.controller.ssl.keystore.location", foreign),
		"connections to the node at")
	require.Empty(t, setBrokerConfigs(t, client, truststore, filepath.Join(a.dir, "ca.pem")))
	require.Empty(t, setBrokerConfigs(t, client, "listeners", "PLAINTEXT://"+c.Node(1).Addr),
		"the controller must not apply its own listener rules")

	direct := newTLSClient(t, c.Node(testcluster.ControllerID).Addr, &tls.Config{
		RootCAs:    a.clientTLSConfig().RootCAs,
		MinVersion: tls.VersionTLS12,
	})
	require.Contains(t, setBrokerConfigs(t, direct.SeedBrokers()[0], truststore, os.DevNull),
		"only broker 1 can validate")
}

func TestListenerConnectionLimitDelaysOnlyThatListener(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "listeners=PLAINTEXT://127.0.0.1:0,EXT://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,EXT:PLAINTEXT",
		"listener.name.ext.max.connections=1")
	first := dialAndSendAPIVersions(t, b.BoundAddress("EXT").String())
	require.NoError(t, awaitResponseBytes(first, time.Minute))
	second := dialAndSendAPIVersions(t, b.BoundAddress("EXT").String())
	require.NoError(t, awaitResponseBytes(dialAndSendAPIVersions(t, b.Addr), time.Minute))
	require.ErrorIs(t, awaitResponseBytes(second, 200*time.Millisecond), os.ErrDeadlineExceeded)
	require.NoError(t, first.Close())
	require.NoError(t, awaitResponseBytes(second, time.Minute))
}

func TestDynamicSASLListenerRestrictsRemoteHTTPAccess(t *testing.T) {
	t.Parallel()
	const plaintext = "PLAINTEXT://127.0.0.1:0"
	b := startHTTPBroker(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", "advertised.listeners="+plaintext,
		"sasl.enabled.mechanisms=SCRAM-SHA-256")
	remoteStatus := func() int {
		status, _ := httpRequest(t, b, http.MethodGet, "/metrics", "X-Forwarded-For: 192.0.2.1")
		return status
	}
	require.Equal(t, http.StatusOK, remoteStatus())
	client := testclient.New(t, b.BoundAddress("PLAINTEXT").String())
	require.Empty(t, setBrokerConfigs(t, client, "listeners", plaintext+",SASL_PLAINTEXT://127.0.0.1:0"))
	require.Eventually(t, b.IsSecured, time.Minute, 10*time.Millisecond)
	require.Equal(t, http.StatusUnauthorized, remoteStatus())
}

func TestDynamicHTTPSConfigsAreValidatedAndApplied(t *testing.T) {
	t.Parallel()
	const prefix = "listener.name.https."
	a := newTestCA(t)
	b := startHTTPBroker(t, broker.Options{}, a.brokerTLSProperties("minikafka.http.listeners=https://127.0.0.1:0")...)
	client := testclient.New(t, b.BoundAddress("PLAINTEXT").String())
	renamed, _ := a.issueCert("renamed.pem", "other subject", "localhost")
	for want, pair := range map[string][]string{
		syscall.ENOENT.Error():       {prefix + "ssl.keystore.location", filepath.Join(a.dir, "missing.pem")},
		"not a regular file":         {prefix + "ssl.truststore.location", os.DevNull},
		"distinguished name changed": {prefix + "ssl.keystore.location", renamed},
		"the certificate expired":    {prefix + "ssl.keystore.location", a.issueExpiredCert("expired.pem")},
		"none of TLSv1 is supported": {"ssl.enabled.protocols", "TLSv1"},
		"reads only TLS configs":     {prefix + "max.connections", "100"},
	} {
		require.Contains(t, setBrokerConfigs(t, client, pair...), want)
	}

	// No file changes, so only the config update can trigger the reload.
	require.Empty(t, setBrokerConfigs(t, client, prefix+"ssl.enabled.protocols", "TLSv1.2"))
	require.Eventually(t, func() bool {
		nc, err := tls.Dial("tcp", b.HTTPAddress(), a.clientTLSConfig())
		if err != nil {
			return false
		}
		defer func() { _ = nc.Close() }()
		return nc.ConnectionState().Version == tls.VersionTLS12
	}, time.Minute, 10*time.Millisecond)
}

// remoteListener makes its connections appear to come from 192.0.2.1.
type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return remoteConn{nc}, nil
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func TestDynamicIPOverrideBlocksAddressOrFails(t *testing.T) {
	t.Parallel()
	const overrides = "max.connections.per.ip.overrides"
	const external = "external.invalid:0"
	b := startHTTPBroker(t, broker.Options{Listen: func(network, address string) (net.Listener, error) {
		if address != external {
			return net.Listen(network, address)
		}
		ln, err := net.Listen(network, "127.0.0.1:0")
		return remoteListener{ln}, err
	}}, "listeners=PLAINTEXT://127.0.0.1:0,EXT://"+external,
		"advertised.listeners=PLAINTEXT://127.0.0.1:0,EXT://192.0.2.7:9092",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,EXT:PLAINTEXT")
	client := testclient.New(t, b.BoundAddress("PLAINTEXT").String())
	for value, want := range map[string]string{
		"foo": "host:count", "192.0.2.1:x": "host:count", ":1": "host:count", "no..host:1": "lookup no..host",
		"127.0.0.1:0": "must be at least 16", "192.0.2.7:15": "must be at least 16",
	} {
		require.Contains(t, setBrokerConfigs(t, client, overrides, value), want, value)
	}
	remoteIsServed := func() bool {
		nc := dialAndSendAPIVersions(t, b.BoundAddress("EXT").String())
		defer func() { _ = nc.Close() }()
		return awaitResponseBytes(nc, time.Minute) == nil
	}
	require.True(t, remoteIsServed())
	require.Empty(t, setBrokerConfigs(t, client, overrides, "192.0.2.1:0,127.0.0.1:100"))
	require.Eventually(t, func() bool { return !remoteIsServed() }, time.Minute, 50*time.Millisecond)
}

func TestDedicatedControllerAcceptsBrokerOnlyConfigForBroker(t *testing.T) {
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 1)
	direct := testclient.New(t, c.Node(testcluster.ControllerID).Addr)
	require.Empty(t, setBrokerConfigs(t, direct.SeedBrokers()[0], "log.retention.ms", "1000000"))
}
