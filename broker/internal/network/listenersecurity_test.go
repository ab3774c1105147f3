package network

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/handlers"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/testtier"
)

// startSecureServer starts a TLS or SASL listener, using a test certificate from package security.
func startSecureServer(
	t *testing.T, protocol config.SecurityProtocol, configure ...func(*ListenerGroup, *connectionQuotas),
) *testServer {
	t.Helper()
	return startServerWithSecurity(
		t, newTestListenerSecurity(t, protocol, io.Discard, "none"), emptyResponseHandler, configure...,
	)
}

func newTestListenerSecurity(
	t *testing.T, protocol config.SecurityProtocol, log io.Writer, clientAuth string,
) *listenerSecurity {
	t.Helper()
	v := config.New(map[string]string{
		"ssl.keystore.type":                         "PEM",
		"ssl.keystore.location":                     "../../../internal/server/security/testdata/PEM.keystore",
		"ssl.key.password":                          "keypass1",
		"ssl.client.auth":                           clientAuth,
		"sasl.enabled.mechanisms":                   "PLAIN",
		"listener.name.x.plain.sasl.jaas.config":    `P required user_a="b";`,
		"connection.failed.authentication.delay.ms": "1",
	})
	s := New(Options{
		StaticConfig: v,
		Config:       func() *config.Values { return v },
		Logger:       slog.New(slog.NewTextHandler(log, nil)),
	})
	d, err := s.newListenerSecurity(config.Listener{Name: "X", Protocol: protocol})
	require.NoError(t, err)
	return d
}

// A stored dynamic config is applied although it lacks a truststore.
func TestClientAuthWithoutTruststoreTrustsNoCertificate(t *testing.T) {
	sec := newTestListenerSecurity(t, config.SSL, io.Discard, "required")
	require.True(t, x509.NewCertPool().Equal(sec.stores.Load().server.ClientCAs), "nil selects the system CAs")
}

func TestLockedTruststoreIsReportedAndDoesNotReplaceReadableOne(t *testing.T) {
	t.Parallel()
	withPassword := func(password string) *config.Values {
		return config.New(map[string]string{
			"ssl.keystore.location":   "../../../internal/server/security/testdata/PKCS12.keystore",
			"ssl.keystore.password":   "storepass",
			"ssl.truststore.location": "../../../internal/server/security/testdata/PKCS12.truststore",
			"ssl.truststore.password": password, "ssl.client.auth": "required",
		})
	}
	var out strings.Builder
	v := withPassword("")
	s := New(Options{
		StaticConfig: v, Config: func() *config.Values { return v }, Logger: slog.New(slog.NewTextHandler(&out, nil)),
	})
	sec, err := s.newListenerSecurity(config.Listener{Name: "X", Protocol: config.SSL})
	require.NoError(t, err)
	s.https.Store(sec)
	require.Contains(t, out.String(), "set ssl.truststore.password")
	unreadable := func() []string {
		var n health.Node
		s.CheckHealth(&n)
		return n.UnreadableTruststores
	}
	sec.isPolling.Store(true) // A background check would race with this test.
	require.Equal(t, []string{"X"}, unreadable())
	for _, password := range []string{"storepass", ""} {
		v = withPassword(password)
		s.reloadTLS()
		require.Empty(t, unreadable())
	}
	require.Contains(t, out.String(), "keeping the current ones")
}

// A corrected owner or mode changes neither the size nor the modification time of a file.
func TestUnloadableKeystoreIsRetriedAndLoggedOnce(t *testing.T) {
	var out strings.Builder
	sec := newTestListenerSecurity(t, config.SSL, &out, "none")
	valid, err := os.ReadFile("../../../internal/server/security/testdata/PEM.keystore")
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "keystore")
	v := config.New(map[string]string{
		"ssl.keystore.type": "PEM", "ssl.keystore.location": path, "ssl.key.password": "keypass1",
	})
	sec.config = func() *config.Values { return v }
	reload := func(content []byte) *health.RejectedTLSFiles {
		require.NoError(t, os.WriteFile(path, content, 0o600))
		require.NoError(t, os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0)))
		sec.reloadCertificates(false)
		return sec.unusedFiles.Load()
	}
	for range 2 {
		require.NotNil(t, reload(make([]byte, len(valid))))
	}
	require.Equal(t, 1, strings.Count(out.String(), "failed to reload"))
	require.Nil(t, reload(valid))
}

// The expiry warning is logged once a day, starting 30 days before the certificate expires.
func TestCertificateExpiryWarningIsLoggedDaily(t *testing.T) {
	var out strings.Builder
	d := newTestListenerSecurity(t, config.SSL, &out, "none")
	expiry := d.stores.Load().leaf().NotAfter
	warned := func(before time.Duration) int {
		out.Reset()
		d.warnIfCertExpiring(expiry.Add(-before))
		return strings.Count(out.String(), "notAfter="+expiry.Format("2006-01-02"))
	}
	const day = 24 * time.Hour
	require.Equal(t, 0, warned(31*day))
	require.Equal(t, 1, warned(29*day))
	require.Equal(t, 0, warned(29*day-time.Hour))
	require.Equal(t, 1, warned(27*day))
	require.Equal(t, 1, warned(-day), "expired certificate")
	require.Contains(t, out.String(), "TLS certificate has expired")
}

// Stalled TLS handshakes use little memory and are closed after the authentication timeout.
func TestStalledTLSHandshakesTimeOut(t *testing.T) {
	testtier.Require(t, testtier.Release)
	h := startSecureServer(t, config.SSL, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.auth = 2 * time.Second
	})
	before := memoryInUse()
	conns := make([]net.Conn, 1000)
	for i := range conns {
		conns[i] = h.dial()
		_, err := conns[i].Write([]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"))
		require.NoError(t, err)
	}
	require.Less(t, int64(memoryInUse()-before), int64(64<<20))
	for _, nc := range conns {
		requireClosed(t, nc)
	}
	require.Eventually(t, func() bool { return h.group.counts.Connections.Load() == 0 }, time.Minute,
		time.Millisecond)
	require.Less(t, strings.Count(h.log.String(), "\n"), 20, "warnings must be rate-limited")
}

func TestUnauthenticatedConnectionTimesOut(t *testing.T) {
	t.Parallel()
	h := startSecureServer(t, config.SASLPlaintext, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.auth = 300 * time.Millisecond
		s.timeouts.firstByte = 300 * time.Millisecond
		s.timeouts.frame = time.Second
	})
	silent, slow := h.dial(), h.dial()
	_, err := slow.Write([]byte{0, 0, 1, 0, 0, 17, 0, 0})
	require.NoError(t, err)
	requireClosed(t, silent)
	requireClosed(t, slow)
	require.Equal(t, int64(0), h.group.counts.requests.total())
}

// A request with too many elements is only about a kilobyte and needs no ACL, so any client can
// send many.
func TestTooManyElementsWarningIsRateLimited(t *testing.T) {
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.dispatch.Lookup = func(key int16) (handlers.API, bool) {
			return handlers.API{Key: key, Max: 4, MaxElements: 1}, true
		}
	})
	list := kmsg.NewPtrListGroupsRequest()
	list.Version, list.StatesFilter = 4, make([]string, 2)
	nc := h.dial()
	for range 200 {
		_, err := nc.Write(encodeRequest(1, list))
		require.NoError(t, err)
		readResponse(t, nc)
	}
	require.Contains(t, h.log.String(), "request rejected")
	require.Less(t, strings.Count(h.log.String(), "\n"), 100)
}

func TestLogRateLimiterAllowsOneLinePerSecond(t *testing.T) {
	q, now := &logRateLimiter{}, time.Now()
	for i, suppressed := range []int{0, 2} {
		at := now.Add(time.Duration(i) * time.Second)
		n, ok := q.allow(at)
		require.True(t, ok)
		require.Equal(t, suppressed, n)
		for range 2 {
			_, ok = q.allow(at.Add(time.Millisecond))
			require.False(t, ok)
		}
	}
}

// wildcardListener is a fake listener that reports being bound to all interfaces.
type wildcardListener struct{ net.Listener }

func (wildcardListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero, Port: 9092} }

func TestUnsecuredOAuthListenerCountsAsUnauthenticated(t *testing.T) {
	for options, isOpen := range map[string]bool{`unsecuredLoginStringClaim_sub=admin`: true, "": false} {
		m, err := security.NewMechanisms(config.New(map[string]string{
			"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "listener.name.x.plain.sasl.jaas.config": `P required user_a="b";`,
			"listener.name.x.oauthbearer.sasl.jaas.config": "O required " + options + ";",
			"sasl.oauthbearer.jwks.endpoint.url":           map[bool]string{false: "https://id.example/keys"}[isOpen],
			"sasl.oauthbearer.expected.issuer":             "i", "sasl.oauthbearer.expected.audience": "a",
		}), "X", security.CredentialSources{})
		require.NoError(t, err)
		l := config.Listener{Name: "X", Protocol: config.SASLSSL}
		require.Equal(t, isOpen,
			allowsUnauthenticatedRemoteAccess(
				l, &listenerSecurity{listener: l, mechanisms: m}, wildcardListener{}, "none",
			),
			options)
	}
}

// A keystore may hold several certificates, and the default one need not expire first.
func TestEarliestExpiringCert(t *testing.T) {
	now := time.Now()
	early, late := &x509.Certificate{NotAfter: now}, &x509.Certificate{NotAfter: now.Add(time.Hour)}
	require.Same(t, early, earliestExpiringCert(&tls.Config{Certificates: []tls.Certificate{
		{Leaf: late},
		{Leaf: early},
	}}))
}

func TestAuthErrorStatesFailureOnce(t *testing.T) {
	t.Parallel()
	for _, message := range []string{"Authentication failed: Invalid username", "Invalid username"} {
		err := &authError{&security.AuthenticationError{Message: message}}
		require.EqualError(t, err, "authentication failed: Invalid username")
	}
}
