package api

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

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/internal/testutil/testclient"
)

const plainJAAS = `org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="node-secret" ` +
	`user_node="node-secret" user_alice="alice-secret";`

// saslProperties returns the properties of a broker that requires SASL from clients and other
// brokers.
func saslProperties(extra ...string) []string {
	return append([]string{
		"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config=" + plainJAAS,
		"connection.failed.authentication.delay.ms=10",
	}, extra...)
}

func newSASLClient(t *testing.T, addr string, m sasl.Mechanism, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.SASL(m), kgo.AllowAutoTopicCreation(), kgo.RetryTimeout(5 * time.Second),
		kgo.RequestRetries(0),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func plainMechanism(user, password string) sasl.Mechanism {
	return plain.Auth{User: user, Pass: password}.AsMechanism()
}

// setSCRAMPassword creates or updates a user's SCRAM credential.
func setSCRAMPassword(t *testing.T, admin *kgo.Client, mechanism int8, user, password string) {
	t.Helper()
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	salt := []byte("some salt")
	req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name:           user,
		Mechanism:      mechanism,
		Iterations:     4096,
		Salt:           salt,
		SaltedPassword: saltedPassword(t, mechanism, password, salt),
	}}
	resp, err := req.RequestWith(t.Context(), admin)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(resp.Results[0].ErrorCode))
}

func TestSASLPlainAndSCRAMAuthentication(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties()...)
	admin := newSASLClient(t, b.Addr, plainMechanism("alice", "alice-secret"))
	require.NoError(t, admin.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr())
	setSCRAMPassword(t, admin, 1, "bob,=x", "bob-secret")
	setSCRAMPassword(t, admin, 2, "carol", "carol-secret")
	for name, m := range map[string]sasl.Mechanism{
		"SCRAM-SHA-256": scram.Auth{User: "bob,=x", Pass: "bob-secret"}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: "carol", Pass: "carol-secret"}.AsSha512Mechanism(),
		"SCRAM-SHA-512 with an authorization id": scram.Auth{
			User: "carol",
			Pass: "carol-secret",
			Zid:  "carol",
		}.AsSha512Mechanism(),
		"PLAIN with an authorization id": plain.Auth{
			User: "alice",
			Pass: "alice-secret",
			Zid:  "alice",
		}.AsMechanism(),
	} {
		require.NoError(t, newSASLClient(t, b.Addr, m).Ping(t.Context()), name)
	}
	for name, m := range map[string]sasl.Mechanism{
		"wrong password": plainMechanism("alice", "alice"),
		"unknown user":   plainMechanism("mallory", "alice-secret"),
		"PLAIN with another user's authorization ID": plain.Auth{
			User: "alice",
			Pass: "alice-secret",
			Zid:  "node",
		}.AsMechanism(),
		"wrong SCRAM password": scram.Auth{
			User: "carol",
			Pass: "alice-secret",
		}.AsSha512Mechanism(),
		"unknown SCRAM user": scram.Auth{User: "mallory", Pass: "x"}.AsSha256Mechanism(),
		"credential exists only for another mechanism": scram.Auth{
			User: "carol",
			Pass: "carol-secret",
		}.AsSha256Mechanism(),
		"SCRAM with another user's authorization ID": scram.Auth{
			User: "carol",
			Pass: "carol-secret",
			Zid:  "alice",
		}.AsSha512Mechanism(),
	} {
		require.ErrorIs(t, newSASLClient(t, b.Addr, m).Ping(t.Context()), kerr.SaslAuthenticationFailed, name)
	}
}

func TestInterBrokerSASLSurvivesSessionExpiry(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	c := starter().StartWithSingleController(t, 3,
		a.brokerTLSProperties("listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
			"inter.broker.listener.name=PLAINTEXT",
			"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
			"sasl.mechanism.controller.protocol=PLAIN",
			"listener.name.plaintext.plain.sasl.jaas.config="+plainJAAS,
			"listener.name.controller.plain.sasl.jaas.config="+plainJAAS,
			"connections.max.reauth.ms=2000")...)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(c.Addrs()...),
		kgo.DialTLSConfig(a.clientTLSConfig()),
		kgo.SASL(plainMechanism("alice", "alice-secret")),
	)
	require.NoError(t, err)
	defer client.Close()
	testclient.CreateReplicatedTopic(t, client, "replicated", 3)
	for i := range 4 { // Run for longer than one SASL session.
		testclient.ProduceRange(t, client, "replicated", 100*i, 100*i+100)
		time.Sleep(700 * time.Millisecond)
	}
	require.Eventually(t, func() bool { return testclient.SmallestISR(t, client, "replicated") == 3 }, 20*time.Second,
		50*time.Millisecond)
}

// rawClient speaks the Kafka protocol directly over TCP, without a client library.
type rawClient struct {
	net.Conn
	t *testing.T
}

func dialRawClient(t *testing.T, addr string) rawClient {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	require.NoError(t, nc.SetDeadline(time.Now().Add(20*time.Second)))
	return rawClient{nc, t}
}

func (s rawClient) send(req kmsg.Request) {
	s.t.Helper()
	_, err := s.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 7))
	require.NoError(s.t, err)
}

func (s rawClient) readFrame() []byte {
	s.t.Helper()
	var size [4]byte
	_, err := io.ReadFull(s, size[:])
	require.NoError(s.t, err)
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err = io.ReadFull(s, b)
	require.NoError(s.t, err)
	return b
}

func (s rawClient) requireClosed(reason string) {
	s.t.Helper()
	n, err := io.Copy(io.Discard, s)
	require.Zero(s.t, n, reason)
	if err != nil {
		require.ErrorContains(s.t, err, "reset", reason)
	}
}

func saslHandshakeRequest(version int16, mechanism string) *kmsg.SASLHandshakeRequest {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Version, req.Mechanism = version, mechanism
	return req
}

func TestSASLHandshakeV0UsesRawTokens(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties()...)
	for password, ok := range map[string]bool{"alice-secret": true, "wrong": false} {
		s := dialRawClient(t, b.Addr)
		s.send(saslHandshakeRequest(0, "PLAIN"))
		require.Equal(t, []byte{0, 0}, s.readFrame()[4:6])
		message := "\x00alice\x00" + password
		_, err := s.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
		require.NoError(t, err)
		if !ok {
			s.requireClosed("a wrong password")
			continue
		}
		require.Empty(t, s.readFrame())
		s.send(kmsg.NewPtrMetadataRequest())
		require.NotEmpty(t, s.readFrame())
	}
}

func TestPipelinedSASLHandshakeAndTokenGetOrderedResponses(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties()...)
	s := dialRawClient(t, b.Addr)
	const message = "\x00alice\x00alice-secret"
	both := kmsg.NewRequestFormatter().AppendRequest(nil, saslHandshakeRequest(0, "PLAIN"), 7)
	_, err := s.Write(append(binary.BigEndian.AppendUint32(both, uint32(len(message))), message...))
	require.NoError(t, err)
	require.NotEmpty(t, s.readFrame(), "SaslHandshake response")
	require.Empty(t, s.readFrame(), "response to the SASL token")
}

// Before authentication, anything but ApiVersions and SaslHandshake closes the connection without a
// response.
func TestUnauthenticatedRequestsCloseConnection(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties()...)
	for key := range int16(95) {
		req := kmsg.RequestForKey(key)
		if req == nil || key == 17 || key == 18 {
			continue
		}
		s := dialRawClient(t, b.Addr)
		s.send(req)
		s.requireClosed(kmsg.NameForKey(key))
	}
	for name, bytes := range map[string]string{
		"http": "GET / HTTP/1.1\r\n\r\n", "tls": "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "huge": "\x00\x00\x40\x01\x00\x12\x00\x00\x00\x00\x00\x00",
		"negative": "\xff\xff\xff\xff\x00\x12\x00\x00", "empty": "\x00\x00\x00\x00",
	} {
		s := dialRawClient(t, b.Addr)
		_, err := s.Write([]byte(bytes))
		require.NoError(t, err)
		s.requireClosed(name)
	}
	s := dialRawClient(t, b.Addr)
	s.send(saslHandshakeRequest(1, "PLAIN"))
	s.readFrame()
	s.send(kmsg.NewPtrListGroupsRequest())
	resp := kmsg.NewPtrListGroupsResponse()
	require.NoError(t, resp.ReadFrom(s.readFrame()[4:]))
	require.Equal(t, kerr.IllegalSaslState.Code, resp.ErrorCode)
	s.requireClosed("request during the SASL exchange")
}

func saslAuthenticateRequest(message string) *kmsg.SASLAuthenticateRequest {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version, req.SASLAuthBytes = 1, []byte(message)
	return req
}

func (s rawClient) authenticatePlain(message string) *kmsg.SASLAuthenticateResponse {
	s.t.Helper()
	s.send(saslHandshakeRequest(1, "PLAIN"))
	require.Equal(s.t, []byte{0, 0}, s.readFrame()[4:6])
	s.send(saslAuthenticateRequest(message))
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.Version = 1
	require.NoError(s.t, resp.ReadFrom(s.readFrame()[4:]))
	return resp
}

func TestSASLSessionExpiryAndReauthentication(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties("connections.max.reauth.ms=3600000")...)
	s := dialRawClient(t, b.Addr)
	resp := s.authenticatePlain("\x00alice\x00alice-secret")
	require.Zero(t, resp.ErrorCode)
	require.InDelta(t, 3_600_000, resp.SessionLifetimeMillis, 10_000)
	s.send(saslHandshakeRequest(1, "PLAIN"))
	require.Equal(t, []byte{0, 34}, s.readFrame()[4:6], "immediate re-authentication must be rejected")
	b.Clock().Advance(40 * time.Minute)
	require.Zero(t, s.authenticatePlain("\x00alice\x00alice-secret").ErrorCode)
	b.Clock().Advance(40 * time.Minute)
	s.send(kmsg.NewPtrMetadataRequest())
	require.NotEmpty(t, s.readFrame(), "re-authentication must extend the session")
	resp = s.authenticatePlain("\x00node\x00node-secret")
	require.Equal(t, kerr.SaslAuthenticationFailed.Code, resp.ErrorCode)
	require.Equal(t, "Cannot change principals during re-authentication from User.alice: User.node", *resp.ErrorMessage)
	s.requireClosed("principal changed")

	s = dialRawClient(t, b.Addr)
	require.Zero(t, s.authenticatePlain("\x00alice\x00alice-secret").ErrorCode)
	b.Clock().Advance(61 * time.Minute)
	s.send(kmsg.NewPtrMetadataRequest())
	s.requireClosed("session expired")
}

func TestAuthenticationMetricsCountEachOutcome(t *testing.T) {
	t.Parallel()
	b := starter().Start(t,
		saslProperties("connections.max.reauth.ms=3600000", "minikafka.http.listeners=127.0.0.1:0")...)
	const alice = "\x00alice\x00alice-secret"
	const wrongPassword = "\x00alice\x00wrong"
	renewing, failing, expiring := dialRawClient(t, b.Addr), dialRawClient(t, b.Addr), dialRawClient(t, b.Addr)
	require.Zero(t, renewing.authenticatePlain(alice).ErrorCode)
	require.Zero(t, failing.authenticatePlain(alice).ErrorCode)
	require.Zero(t, expiring.authenticatePlain(alice).ErrorCode)
	for range 2 {
		require.NotZero(t, dialRawClient(t, b.Addr).authenticatePlain(wrongPassword).ErrorCode)
	}
	b.Clock().Advance(61 * time.Minute)
	require.Zero(t, renewing.authenticatePlain(alice).ErrorCode)
	require.NotZero(t, failing.authenticatePlain(wrongPassword).ErrorCode)
	expiring.send(kmsg.NewPtrMetadataRequest())

	want := map[string]float64{
		"successful_authentication_total": 3, "failed_authentication_total": 2,
		"successful_reauthentication_total": 1, "failed_reauthentication_total": 1,
		"expired_connections_killed_count": 1,
	}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		metrics := scrapeMetrics(t, b.Broker)
		for name, count := range want {
			series := "kafka_server_socket_server_metrics_" + name + "{listener=SASL_PLAINTEXT}"
			assert.Equal(c, count, metrics[series], name)
		}
	}, time.Minute, 20*time.Millisecond)
}

func TestSASLSessionStartsWhenExchangeCompletes(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties("connections.max.reauth.ms=3600000")...)
	s := dialRawClient(t, b.Addr)
	s.send(saslHandshakeRequest(1, "PLAIN"))
	require.Equal(t, []byte{0, 0}, s.readFrame()[4:6])
	b.Clock().Advance(61 * time.Minute)
	s.send(saslAuthenticateRequest("\x00alice\x00alice-secret"))
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.Version = 1
	require.NoError(t, resp.ReadFrom(s.readFrame()[4:]))
	require.Zero(t, resp.ErrorCode)
	require.InDelta(t, 3_600_000, resp.SessionLifetimeMillis, 60_000)
	s.send(kmsg.NewPtrMetadataRequest())
	require.NotEmpty(t, s.readFrame())
}

// Each password guess is delayed and needs a new connection.
func TestFailedAuthenticationIsDelayed(t *testing.T) {
	t.Parallel()
	const guesses, delay = 10, 50 * time.Millisecond
	b := starter().Start(t, saslProperties("connection.failed.authentication.delay.ms=50")...)
	startedAt := time.Now()
	for range guesses {
		s := dialRawClient(t, b.Addr)
		require.Equal(t, kerr.SaslAuthenticationFailed.Code, s.authenticatePlain("\x00alice\x00guess").ErrorCode)
		s.requireClosed("a wrong password")
	}
	require.Greater(t, time.Since(startedAt), guesses*delay)
}

func TestDescribeConfigsRedactsJAASConfig(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties()...)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		ResourceName: "1",
	}}
	resp, err := req.RequestWith(t.Context(), newSASLClient(t, b.Addr, plainMechanism("alice", "alice-secret")))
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

func TestSASLServerMaxReceiveSizeLimitsTokens(t *testing.T) {
	t.Parallel()
	password := strings.Repeat("p", 18<<10)
	jaas := "listener.name.sasl_plaintext.plain.sasl.jaas.config=" + strings.TrimSuffix(plainJAAS, ";") +
		` user_long="` + password + `";`
	b := starter().Start(t, saslProperties(jaas)...)
	require.NoError(t, newSASLClient(t, b.Addr, plainMechanism("long", password)).Ping(t.Context()))
	b = starter().Start(t, saslProperties(jaas, "sasl.server.max.receive.size=1000")...)
	require.Error(t, newSASLClient(t, b.Addr, plainMechanism("long", password)).Ping(t.Context()))
}
