package api

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"minikafka/internal/testutil/testclient"
)

// oauthProvider issues JWTs and serves its JWKS over HTTPS.
type oauthProvider struct {
	*httptest.Server
	t            *testing.T
	key          *ecdsa.PrivateKey
	jwksRequests atomic.Int32
}

func newOAuthProvider(t *testing.T, a *testCA) *oauthProvider {
	t.Helper()
	p := &oauthProvider{t: t}
	var err error
	p.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		p.jwksRequests.Add(1)
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &p.key.PublicKey, KeyID: "k1"}}})
	}))
	_, cert := a.issueCert("provider.pem", "provider")
	p.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}}
	p.StartTLS()
	t.Cleanup(p.Close)
	return p
}

func (p *oauthProvider) issueToken(user string, lifetime time.Duration) string {
	p.t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{
		Algorithm: jose.ES256,
		Key:       jose.JSONWebKey{Key: p.key, KeyID: "k1"},
	}, nil)
	require.NoError(p.t, err)
	now := time.Now()
	text, err := jwt.Signed(signer).Claims(jwt.Claims{
		Subject:  user,
		Issuer:   "test",
		Audience: jwt.Audience{"kafka"},
		IssuedAt: jwt.NewNumericDate(now),
		Expiry:   jwt.NewNumericDate(now.Add(lifetime)),
	}).Serialize()
	require.NoError(p.t, err)
	return text
}

func TestOAuthBearerAuthenticationWithJWKS(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	p := newOAuthProvider(t, a)
	b := starter().Start(t, saslProperties("listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required ssl.truststore.type=PEM ssl.truststore.location=\""+
			filepath.ToSlash(a.dir)+"/ca.pem\";",
		"sasl.oauthbearer.jwks.endpoint.url="+p.URL, "sasl.oauthbearer.expected.issuer=test",
		"sasl.oauthbearer.expected.audience=kafka")...)
	// Token expiry must follow the provider's clock, not the broker's test clock.
	b.Clock().Advance(time.Hour)
	var logins atomic.Int32
	client := newSASLClient(t, b.Addr, oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		logins.Add(1)
		return oauth.Auth{
			Token:      p.issueToken("alice", 3*time.Second),
			Extensions: map[string]string{"team": "a b"},
		}, nil
	}), kgo.RequestRetries(10))
	testclient.ProduceRange(t, client, "t", 0, 1)
	first := logins.Load()
	require.Eventually(t, func() bool { // The client re-authenticates when its token expires.
		testclient.ProduceRange(t, client, "t", 0, 1)
		return logins.Load() > first
	}, 30*time.Second, 50*time.Millisecond)
	require.EqualValues(t, 1, p.jwksRequests.Load())

	require.ErrorContains(t,
		newSASLClient(t, b.Addr, oauth.Auth{Token: p.issueToken("alice", -time.Minute)}.AsMechanism()).
			Ping(t.Context()),
		"invalid_token")
	s := dialRawClient(t, b.Addr)
	s.send(saslHandshakeRequest(1, "OAUTHBEARER"))
	require.Equal(t, []byte{0, 0}, s.readFrame()[4:6])
	for _, step := range []struct {
		message string
		code    int16
		bytes   string
		text    string
	}{
		{"n,,\x01auth=Bearer " + p.issueToken("alice", -time.Minute) + "\x01\x01", 0, `{"status":"invalid_token"}`, ""},
		{"\x01", kerr.SaslAuthenticationFailed.Code, "", `{"status":"invalid_token"}`},
	} {
		s.send(saslAuthenticateRequest(step.message))
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		resp.Version = 1
		require.NoError(t, resp.ReadFrom(s.readFrame()[4:]))
		require.Equal(t, step.code, resp.ErrorCode)
		require.Equal(t, step.bytes, string(resp.SASLAuthBytes))
		require.Equal(t, step.text, *resp.ErrorMessage)
	}
	s.requireClosed("expired token")
}
