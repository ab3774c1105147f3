package security

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"minikafka/config"
)

// Class names of Kafka's token validators. They select a built-in implementation.
const (
	signedValidatorClass    = "OAuthBearerValidatorCallbackHandler"
	unsecuredValidatorClass = "OAuthBearerUnsecuredValidatorCallbackHandler"
)

// newTokenValidator returns a listener's configured token validator. Unsigned tokens allow
// impersonation, so unlike in Kafka they must be enabled explicitly, by the handler class or by an
// "unsecured..." JAAS option.
func newTokenValidator(v *config.Values, class string, jaas JAASEntry, fetch JWKSFetcher) (tokenValidator, error) {
	class = class[strings.LastIndexByte(class, '.')+1:]
	switch {
	case class == signedValidatorClass, class == "" && config.Get(v, config.OAuthJwksEndpointURL) != "":
		return newSignedJWTValidator(v, jaas, fetch)
	case class == unsecuredValidatorClass, class == "" && jaas.hasOptionPrefix("unsecured"):
		return newUnsecuredJWTValidator(jaas)
	case class == "":
		return nil, fmt.Errorf("OAUTHBEARER: set sasl.oauthbearer.jwks.endpoint.url to verify token signatures, or, for development only, set "+
			"listener.name.{listener}.oauthbearer.%s to %s to accept unsigned tokens",
			config.SaslServerCallbackHandlerClass.Name(), unsecuredValidatorClass)
	}
	return nil, fmt.Errorf("%s: %s is not supported; use %s or %s",
		config.SaslServerCallbackHandlerClass.Name(), class, signedValidatorClass, unsecuredValidatorClass)
}

// signedJWTValidator validates signed JSON Web Tokens against a JWKS.
type signedJWTValidator struct {
	keys                     *jwksCache
	issuer                   string   // issuer is the required iss claim; empty accepts any.
	audience                 []string // audience lists the accepted aud claims; empty accepts any.
	skew                     time.Duration
	scopeClaim, subjectClaim string // Names of the scope and subject claims.
}

// signatureAlgorithms lists only asymmetric algorithms, so that the public key cannot be used to
// forge a token.
var signatureAlgorithms = []jose.SignatureAlgorithm{ //nolint:gochecknoglobals // read-only table
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512,
	jose.EdDSA,
}

// maxJWTHeaderBytes limits the encoded JWT header, which holds a key ID, an algorithm and sometimes
// a certificate chain, of about 2.5 KiB for each certificate. The header is parsed before the signature
// is verified, and parsing a large header costs far more than verification.
const maxJWTHeaderBytes = 16 << 10

func newSignedJWTValidator(v *config.Values, jaas JAASEntry, fetch JWKSFetcher) (tokenValidator, error) {
	s := &signedJWTValidator{
		issuer:       config.Get(v, config.OAuthExpectedIssuer),
		audience:     config.Get(v, config.OAuthExpectedAudience),
		skew:         config.Get(v, config.OAuthClockSkew),
		scopeClaim:   config.Get(v, config.OAuthScopeClaimName),
		subjectClaim: config.Get(v, config.OAuthSubClaimName),
	}
	switch {
	case s.issuer == "" && !config.Get(v, config.OAuthAllowUnverifiedIssuer):
		return nil, fmt.Errorf("%s must be set, or %s=true", config.OAuthExpectedIssuer.Name(),
			config.OAuthAllowUnverifiedIssuer.Name())
	case len(s.audience) == 0 && !config.Get(v, config.OAuthAllowUnverifiedAudience):
		return nil, fmt.Errorf("%s must be set, or %s=true", config.OAuthExpectedAudience.Name(),
			config.OAuthAllowUnverifiedAudience.Name())
	}
	text := config.Get(v, config.OAuthJwksEndpointURL)
	address, err := url.Parse(text)
	if err != nil || !slices.Contains([]string{"https", "http", "file"}, address.Scheme) {
		return nil, fmt.Errorf("%s must be an https:, http: or file: URL, got %q",
			config.OAuthJwksEndpointURL.Name(), text)
	}
	s.keys = newJWKSCache(v, func() ([]byte, error) { return fetch(address, config.New(jaas.Options)) })
	if address.Scheme == "file" {
		if _, err := s.keys.refresh(nil, time.Now(), jwksRefreshWaitTimeout); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// validate applies Apache Kafka's JWT rules, which are stricter than RFC 7519.
func (s *signedJWTValidator) validate(text string, now time.Time) (*Identity, error) {
	if strings.IndexByte(text, '.') > maxJWTHeaderBytes {
		return nil, newTokenError("JWT header exceeds %d bytes", maxJWTHeaderBytes)
	}
	token, err := jwt.ParseSigned(text, signatureAlgorithms)
	if err != nil {
		return nil, newTokenError("%v", err)
	}
	keys, err := s.keys.findKeys(token.Headers[0].KeyID, now)
	if err != nil {
		return nil, newTokenError("%v", err)
	}
	var registered jwt.Claims
	allClaims := jwtClaims{}
	for _, key := range keys {
		err = token.Claims(key, &registered, &allClaims)
		if err == nil {
			break
		}
	}
	switch {
	case err != nil:
		return nil, newTokenError("%v", err)
	case registered.Expiry == nil, registered.IssuedAt == nil:
		return nil, newTokenError("missing exp or iat claim")
	case !now.Before(registered.Expiry.Time().Add(s.skew)):
		return nil, newTokenError("token expired at %s", registered.Expiry.Time().UTC())
	case registered.Expiry.Time().Before(registered.IssuedAt.Time()):
		return nil, newTokenError("exp claim is before iat claim")
	case registered.NotBefore.Time().After(now.Add(s.skew)):
		return nil, newTokenError("token is not valid before %s", registered.NotBefore.Time().UTC())
	case s.issuer != "" && registered.Issuer != s.issuer:
		return nil, newTokenError("token issuer is %q, expected %q", registered.Issuer, s.issuer)
	case len(s.audience) > 0 &&
		!slices.ContainsFunc(registered.Audience, func(a string) bool { return slices.Contains(s.audience, a) }):
		return nil, newTokenError("token audience is %q, expected one of %q", registered.Audience, s.audience)
	}
	if err := checkScopes(allClaims[s.scopeClaim]); err != nil {
		return nil, err
	}
	name, _ := allClaims[s.subjectClaim].(string)
	name = strings.TrimSpace(name)
	if name == "" {
		return nil, newTokenError("missing or blank principal claim %s", s.subjectClaim)
	}
	return &Identity{Name: name, Expires: registered.Expiry.Time()}, nil
}

// checkScopes rejects empty and duplicate scopes, as Kafka does. The scopes of signed tokens are
// otherwise unused.
func checkScopes(claim any) error {
	seen := map[string]bool{}
	for _, scope := range parseScopes(claim) {
		scope = strings.TrimSpace(scope)
		if scope == "" || seen[scope] {
			return newTokenError("empty or duplicate scope")
		}
		seen[scope] = true
	}
	return nil
}

func parseScopes(claim any) (scopes []string) {
	switch c := claim.(type) {
	case string:
		return []string{c}
	case []any:
		for _, e := range c {
			text, _ := e.(string)
			scopes = append(scopes, text)
		}
	}
	return scopes
}

// jwtClaims holds a token's claims as decoded by encoding/json.
type jwtClaims map[string]any

// timeClaim returns a NumericDate claim and whether it is present.
func (c jwtClaims) timeClaim(name string) (time.Time, bool) {
	seconds, ok := c[name].(float64)
	return time.UnixMilli(int64(1000 * seconds)), ok
}

// unsecuredJWTValidator validates unsigned JSON Web Tokens. It is for development only.
type unsecuredJWTValidator struct {
	principalClaim, scopeClaim string
	requiredScopes             []string
	skew                       time.Duration
}

func newUnsecuredJWTValidator(jaas JAASEntry) (tokenValidator, error) {
	option := func(name, fallback string) string {
		return cmp.Or(jaas.Options["unsecuredValidator"+name], fallback)
	}
	skew, err := strconv.ParseUint(option("AllowableClockSkewMs", "0"), 10, 31)
	if err != nil {
		return nil, fmt.Errorf("invalid JAAS option unsecuredValidatorAllowableClockSkewMs: %w", err)
	}
	return &unsecuredJWTValidator{
		principalClaim: option("PrincipalClaimName", "sub"), scopeClaim: option("ScopeClaimName", "scope"),
		requiredScopes: strings.Fields(option("RequiredScope", "")), skew: time.Duration(skew) * time.Millisecond,
	}, nil
}

func (u *unsecuredJWTValidator) validate(text string, now time.Time) (*Identity, error) {
	parts := strings.Split(text, ".")
	if len(parts) != 3 || parts[2] != "" {
		return nil, newTokenError("the unsecured (development) validator accepts only unsigned JWTs")
	}
	var header struct{ Alg string }
	if err := decodeJWTSegment(parts[0], &header); err != nil || header.Alg != "none" {
		return nil, newTokenError("JWT header must have alg=none")
	}
	allClaims := jwtClaims{}
	if err := decodeJWTSegment(parts[1], &allClaims); err != nil {
		return nil, newTokenError("%v", err)
	}
	name, _ := allClaims[u.principalClaim].(string)
	issued, hasIssued := allClaims.timeClaim("iat")
	expires, hasExpiry := allClaims.timeClaim("exp")
	switch {
	case strings.TrimSpace(name) == "":
		return nil, newTokenError("missing or blank principal claim %s", u.principalClaim)
	case hasIssued && issued.After(now.Add(u.skew)):
		return nil, newTokenError("iat claim is in the future")
	case !hasExpiry, !now.Before(expires.Add(u.skew)):
		return nil, newTokenError("token has expired or has no exp claim")
	case hasIssued && !expires.After(issued):
		return nil, newTokenError("exp claim is not after iat claim")
	}
	scopes := parseScopes(allClaims[u.scopeClaim])
	if text, ok := allClaims[u.scopeClaim].(string); ok {
		scopes = strings.Fields(text)
	}
	for _, scope := range u.requiredScopes {
		if !slices.Contains(scopes, scope) {
			return nil, &tokenError{
				reason: "missing required scope " + scope,
				scope:  "[" + strings.Join(u.requiredScopes, ", ") + "]",
			}
		}
	}
	return &Identity{Name: name, Expires: expires}, nil
}

func decodeJWTSegment(part string, into any) error {
	text, err := base64.RawURLEncoding.DecodeString(part)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}
