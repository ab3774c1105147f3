package broker_test

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/brokertest"
)

const plainJAAS = `org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="node-secret" ` +
	`user_node="node-secret" user_alice="alice-secret";`

// withLogins are the properties of a broker on which clients and nodes log in.
func withLogins(more ...string) []string {
	return append([]string{
		"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config=" + plainJAAS, "connection.failed.authentication.delay.ms=10",
	}, more...)
}

func loggedIn(t *testing.T, addr string, m sasl.Mechanism, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.SASL(m), kgo.AllowAutoTopicCreation(), kgo.RetryTimeout(5 * time.Second), kgo.RequestRetries(0),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func plainAs(user, password string) sasl.Mechanism {
	return plain.Auth{User: user, Pass: password}.AsMechanism()
}

// setPassword has a user log in by SCRAM with a password from now on.
func setPassword(t *testing.T, by *kgo.Client, mechanism int8, user, password string) {
	t.Helper()
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	salt := []byte("some salt")
	req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: user, Mechanism: mechanism, Iterations: 4096, Salt: salt, SaltedPassword: saltedPassword(t, mechanism, password, salt),
	}}
	resp, err := req.RequestWith(t.Context(), by)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(resp.Results[0].ErrorCode))
}

func TestClientsLogInWithEveryMechanism(t *testing.T) {
	b := brokertest.Start(t, withLogins()...)
	admin := loggedIn(t, b.Addr, plainAs("alice", "alice-secret"))
	require.NoError(t, admin.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr())
	setPassword(t, admin, 1, "bob,=x", "bob-secret")
	setPassword(t, admin, 2, "carol", "carol-secret")
	for name, m := range map[string]sasl.Mechanism{
		"SCRAM-SHA-256":                          scram.Auth{User: "bob,=x", Pass: "bob-secret"}.AsSha256Mechanism(),
		"SCRAM-SHA-512":                          scram.Auth{User: "carol", Pass: "carol-secret"}.AsSha512Mechanism(),
		"SCRAM-SHA-512 with an authorization id": scram.Auth{User: "carol", Pass: "carol-secret", Zid: "carol"}.AsSha512Mechanism(),
		"PLAIN with an authorization id":         plain.Auth{User: "alice", Pass: "alice-secret", Zid: "alice"}.AsMechanism(),
	} {
		require.NoError(t, loggedIn(t, b.Addr, m).Ping(t.Context()), name)
	}
	for name, m := range map[string]sasl.Mechanism{
		"wrong password":         plainAs("alice", "alice"),
		"unknown user":           plainAs("mallory", "alice-secret"),
		"somebody else":          plain.Auth{User: "alice", Pass: "alice-secret", Zid: "node"}.AsMechanism(),
		"wrong SCRAM password":   scram.Auth{User: "carol", Pass: "alice-secret"}.AsSha512Mechanism(),
		"unknown SCRAM user":     scram.Auth{User: "mallory", Pass: "x"}.AsSha256Mechanism(),
		"other mechanism's user": scram.Auth{User: "carol", Pass: "carol-secret"}.AsSha256Mechanism(),
		"SCRAM for another":      scram.Auth{User: "carol", Pass: "carol-secret", Zid: "alice"}.AsSha512Mechanism(),
	} {
		require.ErrorIs(t, loggedIn(t, b.Addr, m).Ping(t.Context()), kerr.SaslAuthenticationFailed, name)
	}
}

func TestAClusterLogsInToItself(t *testing.T) {
	a := newAuthority(t)
	c := brokertest.Nodes(t, 3, a.secured("listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN", "sasl.mechanism.controller.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+plainJAAS, "listener.name.controller.plain.sasl.jaas.config="+plainJAAS,
		"connections.max.reauth.ms=2000")...)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.DialTLSConfig(a.trusting()), kgo.SASL(plainAs("alice", "alice-secret")))
	require.NoError(t, err)
	defer client.Close()
	createReplicated(t, client, "replicated", 3)
	for i := range 4 { // over more than one login
		produceAll(t, client, "replicated", 100*i, 100*i+100)
		time.Sleep(700 * time.Millisecond)
	}
	require.Eventually(t, func() bool { return inSync(t, client, "replicated") == 3 }, 20*time.Second, 50*time.Millisecond)
}

// stranger is a connection without a client library.
type stranger struct {
	net.Conn
	t *testing.T
}

func strangerTo(t *testing.T, addr string) stranger {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	require.NoError(t, nc.SetDeadline(time.Now().Add(20*time.Second)))
	return stranger{nc, t}
}

func (s stranger) send(req kmsg.Request) {
	s.t.Helper()
	_, err := s.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 7))
	require.NoError(s.t, err)
}

func (s stranger) frame() []byte {
	s.t.Helper()
	var size [4]byte
	_, err := io.ReadFull(s, size[:])
	require.NoError(s.t, err)
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err = io.ReadFull(s, b)
	require.NoError(s.t, err)
	return b
}

func (s stranger) requireEnd(why string) {
	s.t.Helper()
	n, err := io.Copy(io.Discard, s)
	require.Zero(s.t, n, why)
	if err != nil {
		require.ErrorContains(s.t, err, "reset", why)
	}
}

func handshake(version int16, mechanism string) *kmsg.SASLHandshakeRequest {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Version, req.Mechanism = version, mechanism
	return req
}

func TestAMessageWithoutARequestAroundItLogsInAfterTheOldHandshake(t *testing.T) {
	b := brokertest.Start(t, withLogins()...)
	for password, ok := range map[string]bool{"alice-secret": true, "wrong": false} {
		s := strangerTo(t, b.Addr)
		s.send(handshake(0, "PLAIN"))
		require.Equal(t, []byte{0, 0}, s.frame()[4:6])
		message := "\x00alice\x00" + password
		_, err := s.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
		require.NoError(t, err)
		if !ok {
			s.requireEnd("a wrong password")
			continue
		}
		require.Empty(t, s.frame())
		s.send(kmsg.NewPtrMetadataRequest())
		require.NotEmpty(t, s.frame())
	}
}

func TestWhoDoesNotWaitForTheHandshakeIsAnsweredInOrder(t *testing.T) {
	b := brokertest.Start(t, withLogins()...)
	s := strangerTo(t, b.Addr)
	const message = "\x00alice\x00alice-secret"
	both := kmsg.NewRequestFormatter().AppendRequest(nil, handshake(0, "PLAIN"), 7)
	_, err := s.Write(append(binary.BigEndian.AppendUint32(both, uint32(len(message))), message...))
	require.NoError(t, err)
	require.NotEmpty(t, s.frame(), "to the handshake")
	require.Empty(t, s.frame(), "to the password")
}

// Whatever a stranger sends instead of a login ends its connection, and nothing of it is done.
func TestStrangersAreServedNothing(t *testing.T) {
	b := brokertest.Start(t, withLogins()...)
	for key := range int16(95) {
		req := kmsg.RequestForKey(key)
		if req == nil || key == 17 || key == 18 {
			continue
		}
		s := strangerTo(t, b.Addr)
		s.send(req)
		s.requireEnd(kmsg.NameForKey(key))
	}
	for name, bytes := range map[string]string{
		"http": "GET / HTTP/1.1\r\n\r\n", "tls": "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "huge": "\x00\x00\x40\x01\x00\x12\x00\x00\x00\x00\x00\x00",
		"negative": "\xff\xff\xff\xff\x00\x12\x00\x00", "empty": "\x00\x00\x00\x00",
	} {
		s := strangerTo(t, b.Addr)
		_, err := s.Write([]byte(bytes))
		require.NoError(t, err)
		s.requireEnd(name)
	}
	s := strangerTo(t, b.Addr)
	s.send(handshake(1, "PLAIN"))
	s.frame()
	s.send(kmsg.NewPtrListGroupsRequest())
	resp := kmsg.NewPtrListGroupsResponse()
	require.NoError(t, resp.ReadFrom(s.frame()[4:]))
	require.Equal(t, kerr.IllegalSaslState.Code, resp.ErrorCode)
	s.requireEnd("in the middle of a login")
}

func authenticate(message string) *kmsg.SASLAuthenticateRequest {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version, req.SASLAuthBytes = 1, []byte(message)
	return req
}

func (s stranger) logIn(message string) *kmsg.SASLAuthenticateResponse {
	s.t.Helper()
	s.send(handshake(1, "PLAIN"))
	require.Equal(s.t, []byte{0, 0}, s.frame()[4:6])
	s.send(authenticate(message))
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.Version = 1
	require.NoError(s.t, resp.ReadFrom(s.frame()[4:]))
	return resp
}

func TestALoginEndsAndCanBeRenewed(t *testing.T) {
	b := brokertest.Start(t, withLogins("connections.max.reauth.ms=3600000")...)
	s := strangerTo(t, b.Addr)
	resp := s.logIn("\x00alice\x00alice-secret")
	require.Zero(t, resp.ErrorCode)
	require.InDelta(t, 3_600_000, resp.SessionLifetimeMillis, 10_000)
	s.send(handshake(1, "PLAIN"))
	require.Equal(t, []byte{0, 34}, s.frame()[4:6], "too soon")
	b.Clock().Advance(40 * time.Minute)
	require.Zero(t, s.logIn("\x00alice\x00alice-secret").ErrorCode)
	b.Clock().Advance(40 * time.Minute)
	s.send(kmsg.NewPtrMetadataRequest())
	require.NotEmpty(t, s.frame(), "the first login would be over")
	resp = s.logIn("\x00node\x00node-secret")
	require.Equal(t, kerr.SaslAuthenticationFailed.Code, resp.ErrorCode)
	require.Equal(t, "Cannot change principals during re-authentication from User.alice: User.node", *resp.ErrorMessage)
	s.requireEnd("another user")

	s = strangerTo(t, b.Addr)
	require.Zero(t, s.logIn("\x00alice\x00alice-secret").ErrorCode)
	b.Clock().Advance(61 * time.Minute)
	s.send(kmsg.NewPtrMetadataRequest())
	s.requireEnd("the login is over")
}

// Each guess of a password waits for its answer, and needs a connection of its own.
func TestGuessingPasswordsTakesTime(t *testing.T) {
	const guesses, delay = 10, 50 * time.Millisecond
	b := brokertest.Start(t, withLogins("connection.failed.authentication.delay.ms=50")...)
	began := time.Now()
	for range guesses {
		s := strangerTo(t, b.Addr)
		require.Equal(t, kerr.SaslAuthenticationFailed.Code, s.logIn("\x00alice\x00guess").ErrorCode)
		s.requireEnd("a wrong password")
	}
	require.Greater(t, time.Since(began), guesses*delay)
}

func TestSecretsAreInNoAnswer(t *testing.T) {
	b := brokertest.Start(t, withLogins()...)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}}
	resp, err := req.RequestWith(t.Context(), loggedIn(t, b.Addr, plainAs("alice", "alice-secret")))
	require.NoError(t, err)
	found := false
	for _, c := range resp.Resources[0].Configs {
		if c.Value != nil {
			require.NotContains(t, *c.Value, "secret")
		}
		found = found || strings.HasSuffix(c.Name, "plain.sasl.jaas.config") && c.IsSensitive && c.Value == nil
	}
	require.True(t, found)
}

func saltedPassword(t *testing.T, mechanism int8, password string, salt []byte) []byte {
	t.Helper()
	newHash := sha256.New
	if mechanism == 2 {
		newHash = sha512.New
	}
	salted, err := pbkdf2.Key(newHash, password, salt, 4096, newHash().Size())
	require.NoError(t, err)
	return salted
}

// As in Apache Kafka, a connection outlives its user's password.
func TestADeletedUserKeepsItsConnectionsAndGetsNoNewOnes(t *testing.T) {
	b := brokertest.Start(t, withLogins()...)
	admin := loggedIn(t, b.Addr, plainAs("alice", "alice-secret"))
	setPassword(t, admin, 1, "bob", "first")
	bob := scram.Auth{User: "bob", Pass: "first"}.AsSha256Mechanism()
	connected := loggedIn(t, b.Addr, bob)
	require.NoError(t, connected.Ping(t.Context()))
	setPassword(t, admin, 1, "bob", "second")
	require.NoError(t, connected.Ping(t.Context()))
	require.ErrorIs(t, loggedIn(t, b.Addr, bob).Ping(t.Context()), kerr.SaslAuthenticationFailed)
	second := scram.Auth{User: "bob", Pass: "second"}.AsSha256Mechanism()
	require.NoError(t, loggedIn(t, b.Addr, second).Ping(t.Context()))
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "bob", Mechanism: 1}}
	_, err := req.RequestWith(t.Context(), admin)
	require.NoError(t, err)
	require.NoError(t, connected.Ping(t.Context()))
	require.ErrorIs(t, loggedIn(t, b.Addr, second).Ping(t.Context()), kerr.SaslAuthenticationFailed)
}
