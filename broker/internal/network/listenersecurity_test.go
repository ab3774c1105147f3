package network

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/handlers"
	"minikafka/security"
)

// guarded serves behind a door; the certificate is one of package security's tests.
func guarded(t *testing.T, protocol config.Protocol, change ...func(*ListenerGroup, *gate)) *harness {
	t.Helper()
	return serveBehind(t, someDoor(t, protocol, io.Discard, "none"), empty, change...)
}

func someDoor(t *testing.T, protocol config.Protocol, log io.Writer, clientAuth string) *door {
	t.Helper()
	v := config.New(map[string]string{
		"ssl.keystore.type": "PEM", "ssl.keystore.location": "../../../security/testdata/PEM.keystore", "ssl.key.password": "keypass1",
		"ssl.client.auth": clientAuth, "sasl.enabled.mechanisms": "PLAIN", "listener.name.x.plain.sasl.jaas.config": `P required user_a="b";`,
		"connection.failed.authentication.delay.ms": "1",
	})
	s := New(Options{StaticConfig: v, Config: func() *config.Values { return v }, Logger: slog.New(slog.NewTextHandler(log, nil))})
	d, err := s.newDoor(config.Listener{Name: "X", Protocol: protocol})
	require.NoError(t, err)
	return d
}

// Without a trust store Java and Go trust all authorities of the system.
func TestCertificatesOfWhomeverAreWarnedAbout(t *testing.T) {
	for auth, warned := range map[string]bool{"required": true, "none": false} {
		var out strings.Builder
		someDoor(t, config.SSL, &out, auth)
		require.Equal(t, warned, strings.Contains(out.String(), "ssl.truststore.location"), auth)
	}
}

// The log speaks of a certificate's end once a day, from a month before.
func TestTheEndOfACertificateIsWarnedAbout(t *testing.T) {
	var out strings.Builder
	d := someDoor(t, config.SSL, &out, "none")
	end := d.certificate().NotAfter
	warned := func(before time.Duration) int {
		out.Reset()
		d.warnOfEnd(end.Add(-before))
		return strings.Count(out.String(), "until="+end.Format("2006-01-02"))
	}
	const day = 24 * time.Hour
	require.Equal(t, 0, warned(31*day))
	require.Equal(t, 1, warned(29*day))
	require.Equal(t, 0, warned(29*day-time.Hour))
	require.Equal(t, 1, warned(27*day))
	require.Equal(t, 1, warned(-day), "it has ended")
}

// Whoever begins a handshake and does not go on costs little, hinders nobody, and is gone in time.
func TestHalfOpenHandshakesEnd(t *testing.T) {
	h := guarded(t, config.SSL, func(s *ListenerGroup, _ *gate) { s.limits.login = 2 * time.Second })
	before := memory()
	conns := make([]net.Conn, 1000)
	for i := range conns {
		conns[i] = h.dial()
		_, err := conns[i].Write([]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"))
		require.NoError(t, err)
	}
	require.Less(t, int64(memory()-before), int64(64<<20))
	for _, nc := range conns {
		requireClosed(t, nc)
	}
	require.Eventually(t, func() bool { return h.srv.counts.Connections.Load() == 0 }, 10*time.Second, time.Millisecond)
	require.Less(t, strings.Count(h.log.String(), "\n"), 20, "the log is not filled")
}

func TestWhoDoesNotLogInIsCut(t *testing.T) {
	h := guarded(t, config.SASLPlaintext, func(s *ListenerGroup, _ *gate) {
		s.limits.login, s.limits.firstByte, s.limits.frame = 300*time.Millisecond, 300*time.Millisecond, time.Second
	})
	silent, slow := h.dial(), h.dial()
	_, err := slow.Write([]byte{0, 0, 1, 0, 0, 17, 0, 0})
	require.NoError(t, err)
	requireClosed(t, silent)
	requireClosed(t, slow)
	require.Equal(t, int64(0), h.srv.counts.requests.total())
}

// They cost a client a kilobyte, and no right.
func TestRequestsWithTooManyElementsDoNotFillTheLog(t *testing.T) {
	h := serve(t, empty, func(s *ListenerGroup, _ *gate) {
		s.dispatch.Lookup = func(key int16) (handlers.API, bool) { return handlers.API{Key: key, Max: 4, MostElements: 1}, true }
	})
	list := kmsg.NewPtrListGroupsRequest()
	list.Version, list.StatesFilter = 4, make([]string, 2)
	nc := h.dial()
	for range 200 {
		_, err := nc.Write(request(1, list))
		require.NoError(t, err)
		answerOf(t, nc)
	}
	require.Contains(t, h.log.String(), "request refused")
	require.Less(t, strings.Count(h.log.String(), "\n"), 100)
}

func TestFailedLoginsAreLoggedOnceASecond(t *testing.T) {
	q, now := &quiet{}, time.Now()
	for i, hidden := range []int{0, 2} {
		at := now.Add(time.Duration(i) * time.Second)
		n, ok := q.line(at)
		require.True(t, ok)
		require.Equal(t, hidden, n)
		for range 2 {
			_, ok = q.line(at.Add(time.Millisecond))
			require.False(t, ok)
		}
	}
}

// reachable is a listener on all addresses that nobody opened.
type reachable struct{ net.Listener }

func (reachable) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero, Port: 9092} }

func TestUnsignedTokensAreNoProof(t *testing.T) {
	for options, isOpen := range map[string]bool{`unsecuredLoginStringClaim_sub=admin`: true, "": false} {
		m, err := security.NewMechanisms(config.New(map[string]string{
			"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "listener.name.x.plain.sasl.jaas.config": `P required user_a="b";`,
			"listener.name.x.oauthbearer.sasl.jaas.config": "O required " + options + ";",
			"sasl.oauthbearer.jwks.endpoint.url":           map[bool]string{false: "https://id.example/keys"}[isOpen],
			"sasl.oauthbearer.expected.issuer":             "i", "sasl.oauthbearer.expected.audience": "a",
		}), "X", security.Sources{})
		require.NoError(t, err)
		l := config.Listener{Name: "X", Protocol: config.SASLSSL}
		require.Equal(t, isOpen, open(l, &door{listener: l, mechanisms: m}, reachable{}, "none"), options)
	}
}

// Clients are shown the one that fits them: another may end first.
func TestTheFirstOfSeveralCertificatesToEndCounts(t *testing.T) {
	now := time.Now()
	early, late := &x509.Certificate{NotAfter: now}, &x509.Certificate{NotAfter: now.Add(time.Hour)}
	require.Same(t, early, firstToEnd(&tls.Config{Certificates: []tls.Certificate{{Leaf: late}, {Leaf: early}}}))
}
