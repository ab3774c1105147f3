package security

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"

	"minikafka/config"
)

// jwtSigner creates signed tokens and the JWKS that verifies them.
type jwtSigner struct {
	testing.TB
	key *rsa.PrivateKey
}

func generateSigningKey() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) }

// sharedSigningKey is generated once, because an RSA key takes about 0.1 CPU-seconds.
var sharedSigningKey = sync.OnceValues(generateSigningKey)

// newSigner returns a signer with the key that all tests share.
func newSigner(t testing.TB) jwtSigner {
	key, err := sharedSigningKey()
	require.NoError(t, err)
	return jwtSigner{t, key}
}

func (s jwtSigner) jwks(id string) []byte {
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{
		Key:   &s.key.PublicKey,
		KeyID: id,
		Use:   "sig",
	}}})
	require.NoError(s, err)
	return text
}

func (s jwtSigner) sign(algorithm jose.SignatureAlgorithm, key any, id string, c jwtClaims) string {
	joseSigner, err := jose.NewSigner(jose.SigningKey{
		Algorithm: algorithm,
		Key:       jose.JSONWebKey{Key: key, KeyID: id},
	}, nil)
	require.NoError(s, err)
	text, err := jwt.Signed(joseSigner).Claims(map[string]any(c)).Serialize()
	require.NoError(s, err)
	return text
}

// validClaims returns the claims of a valid token with overrides applied. A nil override deletes
// the claim.
func validClaims(overrides jwtClaims) jwtClaims {
	now := time.Now().Unix()
	c := jwtClaims{"sub": "alice", "iss": "https://id.example", "aud": "kafka", "iat": now, "exp": now + 600}
	maps.Copy(c, overrides)
	maps.DeleteFunc(c, func(_ string, v any) bool { return v == nil })
	return c
}

func unsignedToken(c jwtClaims) string {
	body, _ := json.Marshal(c)
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." +
		base64.RawURLEncoding.EncodeToString(body) + "."
}

// newOAuthMechanisms returns the SASL mechanisms of a listener with OAUTHBEARER enabled.
func newOAuthMechanisms(jaas string, settings map[string]string, fetch JWKSFetcher) (*Mechanisms, error) {
	props := map[string]string{
		"sasl.enabled.mechanisms":                        OAuthBearer,
		"listener.name.ext.oauthbearer.sasl.jaas.config": "x.OAuthBearerLoginModule required " + jaas + ";",
	}
	maps.Copy(props, settings)
	return NewMechanisms(config.New(props), "EXT", CredentialSources{FetchJWKS: fetch})
}

var signedJWTConfig = map[string]string{
	"sasl.oauthbearer.jwks.endpoint.url": "https://id.example/keys", "sasl.oauthbearer.expected.issuer": "https://id.example",
	"sasl.oauthbearer.expected.audience": "other,kafka",
}

// signWithEmbeddedKey returns a forged token that embeds its own signing key but claims the trusted
// key's ID.
func (s jwtSigner) signWithEmbeddedKey(id string) string {
	options := (&jose.SignerOptions{EmbedJWK: true}).WithHeader("kid", id).WithHeader("jku",
		"https://evil.example/keys")
	joseSigner, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: s.key}, options)
	require.NoError(s, err)
	text, err := jwt.Signed(joseSigner).Claims(map[string]any(validClaims(nil))).Serialize()
	require.NoError(s, err)
	return text
}

// authenticateBearer runs an OAUTHBEARER exchange and returns the username or the error challenge.
func authenticateBearer(t testing.TB, m *Mechanisms, token string) (identity string, response string) {
	t.Helper()
	e := m.NewServer(OAuthBearer)
	text, id, err := e.Next([]byte("n,,\x01auth=Bearer " + token + "\x01\x01"))
	require.NoError(t, err)
	if id != nil {
		require.Empty(t, text)
		return id.Name, ""
	}
	_, id, err = e.Next([]byte{1})
	require.Nil(t, id)
	var authErr *AuthenticationError
	require.ErrorAs(t, err, &authErr)
	require.Equal(t, string(text), authErr.Message)
	require.Equal(t, authErr.Reason, TokenRejection(e).Error())
	return "", authErr.Message
}

// The expected results were recorded from Apache Kafka 4.4.0.
func TestJWTValidationMatchesKafka(t *testing.T) {
	otherKey, err := generateSigningKey()
	require.NoError(t, err)
	s, other := newSigner(t), jwtSigner{t, otherKey}
	m, err := newOAuthMechanisms("", signedJWTConfig, func(*url.URL, *config.Values) ([]byte, error) {
		return s.jwks("k1"), nil
	})
	require.NoError(t, err)
	now := time.Now().Unix()
	for name, token := range map[string]string{
		"RS256":               s.sign(jose.RS256, s.key, "k1", validClaims(nil)),
		"RS512 without a kid": s.sign(jose.RS512, s.key, "", validClaims(nil)),
		"one audience of two": s.sign(
			jose.RS256, s.key, "k1", validClaims(jwtClaims{"aud": []string{"x", "kafka"}}),
		),
		"issued in the future": s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"iat": now + 300})),
		"expired within clock skew": s.sign(
			jose.RS256, s.key, "k1", validClaims(jwtClaims{"iat": now - 60, "exp": now - 5}),
		),
		"scopes as a single string": s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"scope": "a a"})),
		"subject with whitespace":   s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"sub": " alice "})),
	} {
		identity, errText := authenticateBearer(t, m, token)
		require.Equal(t, "alice", identity, "%s: %s", name, errText)
	}
	for name, token := range map[string]string{
		"unknown kid":            s.sign(jose.RS256, s.key, "k2", validClaims(nil)),
		"wrong key":              s.sign(jose.RS256, other.key, "k1", validClaims(nil)),
		"embedded untrusted key": other.signWithEmbeddedKey("k1"),
		"no signature":           unsignedToken(validClaims(nil)),
		"signature stripped": strings.TrimRight(
			s.sign(jose.RS256, s.key, "k1", validClaims(nil)),
			"-_abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789",
		),
		"HMAC with the public key": s.sign(jose.HS256, s.jwks("k1"), "k1", validClaims(nil)),
		"wrong audience":           s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"aud": "kafka/"})),
		"no audience":              s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"aud": nil})),
		"wrong issuer": s.sign(
			jose.RS256, s.key, "k1", validClaims(jwtClaims{"iss": "https://id.example/"}),
		),
		"no issuer":         s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"iss": nil})),
		"missing exp":       s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"exp": nil})),
		"missing iat":       s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"iat": nil})),
		"missing sub":       s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"sub": nil})),
		"blank sub":         s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"sub": " "})),
		"nbf in the future": s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"nbf": now + 300})),
		"expired": s.sign(
			jose.RS256, s.key, "k1", validClaims(jwtClaims{"iat": now - 300, "exp": now - 60}),
		),
		"exp before iat": s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"iat": now + 900})),
		"an empty scope": s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"scope": []string{"a", ""}})),
		"duplicate scope": s.sign(
			jose.RS256, s.key, "k1", validClaims(jwtClaims{"scope": []string{"a", "a"}}),
		),
		"malformed token": "x",
		"exp underflows":  s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"exp": -1e300})),
		"exp overflows":   s.sign(jose.RS256, s.key, "k1", validClaims(jwtClaims{"exp": 1e300})),
	} {
		identity, errText := authenticateBearer(t, m, token)
		require.Empty(t, identity, name)
		require.JSONEq(t, `{"status":"invalid_token"}`, errText, name)
	}
	e := m.NewServer(OAuthBearer)
	_, _, err = e.Next(
		[]byte("n,,\x01auth=Bearer " + s.sign(jose.RS256, s.key, strings.Repeat("k", 2900), validClaims(nil)) +
			"\x01\x01"),
	)
	require.NoError(t, err)
	require.Less(t, len(TokenRejection(e).Error()), 400, "the logged reason must be truncated")
	_, _, err = e.Next([]byte(`\x01`)) // Sarama sends this escape sequence literally.
	require.EqualError(t, err, TokenRejection(e).Error())
	_, _, err = m.NewServer(OAuthBearer).Next(
		[]byte("n,a=bob,\x01auth=Bearer " + s.sign(jose.RS256, s.key, "k1", validClaims(nil)) + "\x01\x01"),
	)
	require.EqualError(t, err, "Authentication failed: Client requested an authorization id (bob) that is different from the token's principal name (alice)")
}

// Retries within one exchange would let an unauthenticated client bypass the failed-authentication
// delay.
func TestOAuthBearerRejectsSecondTokenInExchange(t *testing.T) {
	s := newSigner(t)
	m, err := newOAuthMechanisms("", signedJWTConfig, func(*url.URL, *config.Values) ([]byte, error) {
		return s.jwks("k1"), nil
	})
	require.NoError(t, err)
	e := m.NewServer(OAuthBearer)
	_, _, err = e.Next([]byte("n,,\x01auth=Bearer " + s.sign(jose.RS256, s.key, "k2", validClaims(nil)) + "\x01\x01"))
	require.NoError(t, err)
	_, identity, err := e.Next(
		[]byte("n,,\x01auth=Bearer " + s.sign(jose.RS256, s.key, "k1", validClaims(nil)) + "\x01\x01"),
	)
	require.Nil(t, identity)
	require.EqualError(t, err, TokenRejection(e).Error())
}

// The JWT header is unauthenticated input that is parsed before signature verification.
func TestOversizedJWTHeaderIsRejected(t *testing.T) {
	s := newSigner(t)
	for size, isAccepted := range map[int]bool{10_000: true, 12_300: false} {
		id := strings.Repeat("k", size)
		m, err := newOAuthMechanisms("", signedJWTConfig, func(*url.URL, *config.Values) ([]byte, error) {
			return s.jwks(id), nil
		})
		require.NoError(t, err)
		identity, _ := authenticateBearer(t, m, s.sign(jose.RS256, s.key, id, validClaims(nil)))
		require.Equal(t, isAccepted, identity != "", size)
	}
}

// Tokens with unknown key IDs must not make the broker flood the JWKS endpoint.
func TestUnknownKeyIDsTriggerSingleJWKSFetch(t *testing.T) {
	s := newSigner(t)
	var fetches atomic.Int32
	var endpointDown atomic.Bool
	m, err := newOAuthMechanisms("", signedJWTConfig, func(*url.URL, *config.Values) ([]byte, error) {
		fetches.Add(1)
		if endpointDown.Load() {
			return nil, errors.New("endpoint unreachable")
		}
		return s.jwks("k1"), nil
	})
	require.NoError(t, err)
	require.False(t, m.AcceptsUnsignedTokens())
	unknown := s.sign(jose.RS256, s.key, "k2", validClaims(nil))
	known := s.sign(jose.RS256, s.key, "k1", validClaims(nil))
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() {
			for range 100 {
				_, id, err := m.NewServer(OAuthBearer).Next([]byte("n,,\x01auth=Bearer " + unknown + "\x01\x01"))
				if id != nil || err != nil {
					t.Errorf("%v %v", id, err)
				}
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, 1, fetches.Load())
	endpointDown.Store(true)
	identity, errText := authenticateBearer(t, m, known)
	require.Equal(t, "alice", identity, errText)
}

// Two clients use a stale key. The first refreshes the JWKS; the second waits at most
// jwksRefreshWaitTimeout.
func TestJWKSCacheUsesStaleKeysWhenEndpointHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fetchDelay := newSigner(t), time.Duration(0)
		r := newJWKSCache(config.New(nil), func() ([]byte, error) {
			time.Sleep(fetchDelay)
			return s.jwks("k1"), nil
		})
		_, err := r.findKeys("k1", time.Now())
		require.NoError(t, err)
		time.Sleep(2 * time.Hour)
		fetchDelay = 10 * time.Second
		start := time.Now()
		var elapsed [2]time.Duration
		var wg sync.WaitGroup
		for i := range elapsed {
			wg.Go(func() {
				_, err := r.findKeys("k1", time.Now())
				elapsed[i] = time.Since(start)
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		slices.Sort(elapsed[:])
		require.Equal(t, [2]time.Duration{jwksRefreshWaitTimeout, fetchDelay}, elapsed)
	})
}

func TestJWKSCacheRefreshesWhenStaleOrKeyMissing(t *testing.T) {
	s, id, failure := newSigner(t), "k1", error(nil)
	r := newJWKSCache(config.New(nil), func() ([]byte, error) { return s.jwks(id), failure })
	now := time.Now()
	has := func(id string, after time.Duration) bool {
		keys, err := r.findKeys(id, now.Add(after))
		require.Equal(t, err == nil, len(keys) == 1)
		return err == nil
	}
	require.True(t, has("k1", 0))
	id = "k2"
	require.False(t, has("k2", 9*time.Second), "refresh must be skipped during the backoff")
	require.True(t, has("k2", 11*time.Second))
	require.False(t, has("k1", 12*time.Second))
	id = "k3"
	require.True(t, has("k2", time.Hour), "cached keys are still fresh")
	failure = errors.New("endpoint unreachable")
	require.True(t, has("k2", 2*time.Hour), "stale keys must be used while refreshes fail")
	failure = nil
	require.False(t, has("k2", 3*time.Hour))
}

func TestUnsignedTokensRequireOptIn(t *testing.T) {
	_, err := newOAuthMechanisms("", nil, nil)
	require.ErrorContains(t, err, "set sasl.oauthbearer.jwks.endpoint.url")
	m, err := newOAuthMechanisms("", map[string]string{
		"listener.name.ext.oauthbearer.sasl.server.callback.handler.class": "x." + unsecuredValidatorClass,
	}, nil)
	require.NoError(t, err)
	now := time.Now().Unix()
	identity, _ := authenticateBearer(t, m, unsignedToken(jwtClaims{"sub": "bob", "exp": now + 60}))
	require.Equal(t, "bob", identity)
	require.True(t, m.AcceptsUnsignedTokens())
	s := newSigner(t)
	for name, token := range map[string]string{
		"signed":               s.sign(jose.RS256, s.key, "", validClaims(nil)),
		"missing exp":          unsignedToken(jwtClaims{"sub": "bob"}),
		"expired":              unsignedToken(jwtClaims{"sub": "bob", "exp": now - 1}),
		"issued in the future": unsignedToken(jwtClaims{"sub": "bob", "exp": now + 60, "iat": now + 30}),
		"missing sub":          unsignedToken(jwtClaims{"exp": now + 60}),
	} {
		identity, _ := authenticateBearer(t, m, token)
		require.Empty(t, identity, name)
	}
	m, err = newOAuthMechanisms(
		`unsecuredValidatorRequiredScope="write read" unsecuredValidatorPrincipalClaimName=name`, nil, nil)
	require.NoError(t, err)
	identity, _ = authenticateBearer(t, m, unsignedToken(jwtClaims{
		"name":  "carol",
		"exp":   now + 60,
		"scope": "read write x",
	}))
	require.Equal(t, "carol", identity)
	_, errText := authenticateBearer(t, m, unsignedToken(jwtClaims{
		"name":  "carol",
		"exp":   now + 60,
		"scope": []string{"read"},
	}))
	require.JSONEq(t, `{"status":"insufficient_scope", "scope":"[write, read]"}`, errText)
}

func TestNewMechanismsRejectsInvalidOAuthConfig(t *testing.T) {
	for setting, errText := range map[string]string{
		"sasl.oauthbearer.expected.issuer=":                                    "sasl.oauthbearer.allow.unverified.issuer=true",
		"sasl.oauthbearer.expected.audience=":                                  "sasl.oauthbearer.allow.unverified.audience=true",
		"sasl.oauthbearer.jwks.endpoint.url=ftp://x":                           "https:, http: or file:",
		"sasl.oauthbearer.jwks.endpoint.url=file:///none":                      "endpoint unreachable",
		"listener.name.ext.oauthbearer.sasl.server.callback.handler.class=x.Y": "Y is not supported",
	} {
		settings := maps.Clone(signedJWTConfig)
		given, err := config.ParseProperties([]byte(setting))
		require.NoError(t, err)
		maps.Copy(settings, given)
		_, err = newOAuthMechanisms("", settings, func(*url.URL, *config.Values) ([]byte, error) {
			return nil, errors.New("endpoint unreachable")
		})
		require.ErrorContains(t, err, errText)
	}
	_, err := NewMechanisms(config.New(map[string]string{
		"sasl.enabled.mechanisms": Plain, "listener.name.ext.plain.sasl.server.callback.handler.class": "x.Y",
	}), "EXT", CredentialSources{})
	require.ErrorContains(t, err, "x.Y is not supported")
}

// No mutation of alice's signed token may authenticate as a different user.
func FuzzBearerMessages(f *testing.F) {
	// Deterministic, so that all fuzz workers share the key.
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k1"}}})
	require.NoError(f, err)
	signed, err := newOAuthMechanisms("", signedJWTConfig, func(*url.URL, *config.Values) ([]byte, error) {
		return keys, nil
	})
	require.NoError(f, err)
	s := newSigner(f)
	unsecured, err := newOAuthMechanisms(`unsecuredValidatorRequiredScope="a b"`, nil, nil)
	require.NoError(f, err)
	for _, token := range []string{
		s.sign(jose.EdDSA, key, "k1", validClaims(nil)), s.signWithEmbeddedKey("k1"),
		unsignedToken(validClaims(jwtClaims{"sub": "bob"})),
		unsignedToken(validClaims(jwtClaims{"scope": "a b"})),
		unsignedToken(validClaims(jwtClaims{"scope": []any{"a", "b", 1, nil}, "exp": 1e300})),
	} {
		f.Add("n,,\x01auth=Bearer "+token+"\x01\x01", "\x01")
		f.Add("n,a=alice,\x01team=a b\x01auth=bearer  "+token+"\x01\x01", `\x01`)
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		for _, m := range []*Mechanisms{signed, unsecured} {
			e := m.NewServer(OAuthBearer)
			response, identity, err := e.Next([]byte(first))
			if err == nil && identity == nil {
				require.True(t, json.Valid(response))
				require.Error(t, TokenRejection(e))
				_, identity, _ = e.Next([]byte(second))
			}
			if identity == nil {
				continue
			}
			require.NotEmpty(t, strings.TrimSpace(identity.Name))
			require.False(t, identity.Expires.IsZero())
			if m == signed {
				require.Equal(t, "alice", identity.Name)
			}
		}
	})
}

// The identity provider's JWKS response is untrusted input.
func FuzzKeySets(f *testing.F) {
	f.Add(newSigner(f).jwks("k1"))
	f.Add([]byte(`{"keys":[{"kty":"oct","k":"c2VjcmV0"},{"kty":"EC","crv":"P-256","x":"AA","y":"AA"},{"kty":"OKP","crv":"Ed25519","x":""},null,1]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		r := newJWKSCache(config.New(nil), func() ([]byte, error) { return text, nil })
		keys, err := r.load()
		require.Equal(t, err == nil, len(keys) > 0)
		for _, k := range keys {
			require.True(t, k.err != nil || (&jose.JSONWebKey{Key: k.key}).IsPublic())
		}
	})
}
