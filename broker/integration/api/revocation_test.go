package api

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/broker"
)

// dialAuthenticated returns a single connection that has authenticated with m.
func dialAuthenticated(t *testing.T, addr string, m sasl.Mechanism) rawClient {
	t.Helper()
	c := dialRawClient(t, addr)
	c.send(saslHandshakeRequest(1, m.Name()))
	c.readFrame()
	session, message, err := m.Authenticate(t.Context(), addr)
	for done := false; !done; {
		require.NoError(t, err)
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SASLAuthBytes = message
		c.send(req)
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		require.NoError(t, resp.ReadFrom(c.readFrame()[4:]))
		require.Zero(t, resp.ErrorCode)
		done, message, err = session.Challenge(resp.SASLAuthBytes)
	}
	return c
}

func (s rawClient) requireOpen() {
	s.t.Helper()
	s.send(kmsg.NewPtrApiVersionsRequest())
	s.readFrame()
}

func deleteSCRAMUser(t *testing.T, admin *kgo.Client, user string) {
	t.Helper()
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: 1}}
	resp, err := req.RequestWith(t.Context(), admin)
	require.NoError(t, err)
	require.Zero(t, resp.Results[0].ErrorCode)
}

func scramLogin(user, password string) sasl.Mechanism {
	return scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
}

func TestRevocationClosesIdleConnectionsOnEveryBroker(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 2,
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+plainJAAS, tokenSecret)
	admin := newSASLClient(t, c.Addrs()[0], plainMechanism("alice", "alice-secret"))
	setSCRAMPassword(t, admin, 1, "carol", "pw")
	setSCRAMPassword(t, admin, 1, "bob", "first")
	bystander := dialAuthenticated(t, c.Addrs()[1], scramLogin("carol", "pw"))
	requireRevoked := func(name string, m sasl.Mechanism, revoke func()) {
		conns := []rawClient{dialAuthenticated(t, c.Addrs()[0], m), dialAuthenticated(t, c.Addrs()[1], m)}
		revoke()
		for i, conn := range conns {
			conn.requireClosed(name)
			require.ErrorIs(t, newSASLClient(t, c.Addrs()[i], m).Ping(t.Context()), kerr.SaslAuthenticationFailed, name)
		}
	}
	requireRevoked("password changed", scramLogin("bob", "first"), func() {
		setSCRAMPassword(t, admin, 1, "bob", "second")
	})
	token, secret := createDelegationToken(t, admin, -1)
	requireRevoked("token expired", token.AsSha256Mechanism(), func() {
		expire := kmsg.NewPtrExpireDelegationTokenRequest()
		expire.HMAC, expire.ExpiryPeriodMillis = secret, 0
		_, err := expire.RequestWith(t.Context(), admin)
		require.NoError(t, err)
	})
	requireRevoked("user deleted", scramLogin("bob", "second"), func() { deleteSCRAMUser(t, admin, "bob") })
	setSCRAMPassword(t, admin, 1, "dave", "pw")
	token, _ = createDelegationToken(t, newSASLClient(t, c.Addrs()[0], scramLogin("dave", "pw")), -1)
	requireRevoked("token owner deleted", token.AsSha256Mechanism(), func() { deleteSCRAMUser(t, admin, "dave") })
	bystander.requireOpen()
}

func TestTokenExpiryClosesIdleConnection(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties(tokenSecret)...)
	token, _ := createDelegationToken(t, newSASLClient(t, b.Addr, plainMechanism("alice", "alice-secret")), time.Minute)
	conn := dialAuthenticated(t, b.Addr, token.AsSha256Mechanism())
	b.Clock().Advance(2 * time.Minute)
	conn.requireClosed("token expired")
}

func TestUserCanChangeBothOwnMechanismsOnOneConnection(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties()...)
	setSCRAMPassword(t, newSASLClient(t, b.Addr, plainMechanism("alice", "alice-secret")), 1, "bob", "first")
	conn := dialAuthenticated(t, b.Addr, scramLogin("bob", "first"))
	for _, mechanism := range []int8{1, 2} {
		req, salt := kmsg.NewPtrAlterUserSCRAMCredentialsRequest(), []byte("salt")
		req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
			Name:           "bob",
			Mechanism:      mechanism,
			Iterations:     4096,
			Salt:           salt,
			SaltedPassword: saltedPassword(t, mechanism, "second", salt),
		}}
		conn.send(req)
		conn.readFrame()
	}
	conn.send(kmsg.NewPtrMetadataRequest())
	conn.requireClosed("other requests must not be served")
	require.NoError(t,
		newSASLClient(t, b.Addr, scram.Auth{User: "bob", Pass: "second"}.AsSha512Mechanism()).Ping(t.Context()))
}

// auditBuffer collects log lines.
type auditBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (a *auditBuffer) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.text.Write(p)
}

func (a *auditBuffer) await(t *testing.T, want string) {
	t.Helper()
	require.Eventually(t, func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return strings.Contains(a.text.String(), want)
	}, 20*time.Second, 10*time.Millisecond, want)
}

func TestAuditLogCoversLoginsAndCredentialChanges(t *testing.T) {
	t.Parallel()
	log := new(auditBuffer)
	b := startHTTPBroker(
		t, broker.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, saslProperties(tokenSecret)...,
	)
	addr := b.BoundAddress("SASL_PLAINTEXT").String()
	admin := dialAuthenticated(t, addr, plainMechanism("alice", "alice-secret"))
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name:           "bob",
		Mechanism:      1,
		Iterations:     4096,
		Salt:           []byte("s"),
		SaltedPassword: []byte("p"),
	}}
	admin.send(req)
	require.Error(t, newSASLClient(t, addr, scramLogin("mallory", "guess")).Ping(t.Context()))
	const audit = " logger=kafka.authorizer.logger "
	log.await(t, "Authenticated"+audit+"principal=User:alice host=127.0.0.1 listener=SASL_PLAINTEXT mechanism=PLAIN")
	log.await(t, `"SCRAM credential set"`+audit+"principal=User:alice host=127.0.0.1 user=bob mechanism=SCRAM-SHA-256")
	log.await(t, `"Authentication failed"`+audit+"user=mallory host=127.0.0.1")
}

func TestMetadataFilesArePrivate(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	dir := t.TempDir()
	for _, origin := range []string{"new", "readable by others"} {
		t.Run(origin, func(t *testing.T) { starter().StartIn(t, dir) })
		paths, err := filepath.Glob(filepath.Join(dir, "__cluster_metadata-0", "*"))
		require.NoError(t, err)
		require.NotEmpty(t, paths)
		for _, path := range append(paths, filepath.Dir(paths[0])) {
			info, err := os.Stat(path)
			require.NoError(t, err)
			require.Zero(t, info.Mode()&0o077, "%s: %s", origin, path)
			require.NoError(t, os.Chmod(path, info.Mode()|0o044))
		}
	}
}
