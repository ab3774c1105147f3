package security

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// oauthBearerServer implements SASL/OAUTHBEARER (RFC 7628). If the token is invalid, the server
// sends an error challenge, and authentication fails only after the client acknowledges it.
type oauthBearerServer struct {
	validator tokenValidator
	rejection *tokenError // Non-nil once the token has been rejected.
}

// tokenValidator validates the bearer tokens presented to a listener.
type tokenValidator interface {
	// validate returns the identity that a token authenticates. Errors are of type *tokenError.
	validate(token string, now time.Time) (*Identity, error)
}

// tokenError describes why a bearer token was rejected. Clients see only a status and the required
// scope.
type tokenError struct {
	reason string
	scope  string // Required scope; empty if the token is invalid for another reason.
}

// newTokenError returns a tokenError with a truncated reason, because the reason may quote
// unauthenticated input.
func newTokenError(format string, args ...any) *tokenError {
	reason := fmt.Sprintf(format, args...)
	return &tokenError{reason: strings.ToValidUTF8(reason[:min(len(reason), 300)], "")}
}

func (e *tokenError) Error() string { return "invalid bearer token: " + e.reason }

// challengeJSON returns the error challenge that is sent to the client.
func (e *tokenError) challengeJSON() string {
	if e.scope != "" {
		return fmt.Sprintf(`{"status":"insufficient_scope", "scope":"%s"}`, e.scope)
	}
	return `{"status":"invalid_token"}`
}

// TokenRejection returns the reason an OAUTHBEARER exchange rejected its token. It returns nil if
// no token was rejected or e uses another mechanism. Many clients disconnect on the error challenge
// without finishing the exchange, so Next never returns the reason.
func TokenRejection(e SASLServer) error {
	if o, ok := e.(*oauthBearerServer); ok && o.rejection != nil {
		return o.rejection
	}
	return nil
}

func (o *oauthBearerServer) Next(message []byte) ([]byte, *Identity, error) {
	// Any message acknowledges the error: the RFC specifies 0x01, but Sarama sends other bytes.
	if o.rejection != nil {
		return nil, nil, &AuthenticationError{Message: o.rejection.challengeJSON(), Reason: o.rejection.Error()}
	}
	authzID, token, err := parseBearerMessage(string(message))
	if err != nil {
		return nil, nil, err
	}
	identity, err := o.validator.validate(token, time.Now())
	if errors.As(err, &o.rejection) {
		return []byte(o.rejection.challengeJSON()), nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	if authzID != "" && authzID != identity.Name {
		return nil, nil, &AuthenticationError{Message: fmt.Sprintf(
			"Authentication failed: Client requested an authorization id (%s) that is different from the token's principal name (%s)",
			authzID, identity.Name)}
	}
	return []byte{}, identity, nil
}

// Patterns for the initial client response, n,a=NAME,\x01KEY=VALUE\x01...\x01, in which the value
// of the auth key is "Bearer TOKEN".
//
//nolint:gochecknoglobals // read-only
var (
	bearerMessagePattern = lazyRegexp(
		`^n,(?:a=((?:[\x01-\x2b\x2d-\x3c\x3e-\x7f]|=2C|=3D)+))?,\x01((?:[A-Za-z]+=[\x21-\x7e \t\r\n]+\x01)*)\x01$`)
	bearerTokenPattern = lazyRegexp(`^(?i:bearer) +([-_.a-zA-Z0-9]+)$`)
)

func parseBearerMessage(message string) (authzID, token string, err error) {
	m := bearerMessagePattern().FindStringSubmatch(message)
	if m == nil {
		return "", "", errors.New("malformed OAUTHBEARER client message")
	}
	for pair := range strings.SplitSeq(m[2], "\x01") {
		if value, ok := strings.CutPrefix(pair, "auth="); ok {
			if t := bearerTokenPattern().FindStringSubmatch(value); t != nil {
				return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(m[1]), t[1], nil
			}
		}
	}
	return "", "", errors.New("OAUTHBEARER client message contains no bearer token")
}
