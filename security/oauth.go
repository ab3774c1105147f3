package security

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// oauth is SASL/OAUTHBEARER (RFC 7628): a message with a token. To a token that is no good the answer says why; the client
// confirms that, and only then the login has failed.
type oauth struct {
	tokens  tokens
	refused *tokenError // its token
}

// tokens are the rules by which a listener takes them.
type tokens interface {
	// check says whose a token is. Its errors are *tokenError.
	check(token string, now time.Time) (*Identity, error)
}

// tokenError is why a token is not taken. Clients learn no more than that, and which scope it lacks.
type tokenError struct {
	reason string
	scope  string // that it should have; "": it has other faults
}

// badToken has a reason of bounded length: it may repeat what a stranger wrote.
func badToken(format string, args ...any) *tokenError {
	reason := fmt.Sprintf(format, args...)
	return &tokenError{reason: strings.ToValidUTF8(reason[:min(len(reason), 300)], "")}
}

func (e *tokenError) Error() string { return "the token is refused: " + e.reason }

// json is what the client reads.
func (e *tokenError) json() string {
	if e.scope != "" {
		return fmt.Sprintf(`{"status":"insufficient_scope", "scope":"%s"}`, e.scope)
	}
	return `{"status":"invalid_token"}`
}

// Refusal is why the token of an exchange was not taken; nil: it was, or the mechanism knows no such thing. Many clients
// hang up when they are told, and never send the end of the exchange.
func Refusal(e Exchange) error {
	if o, ok := e.(*oauth); ok && o.refused != nil {
		return o.refused
	}
	return nil
}

func (o *oauth) Next(message []byte) ([]byte, *Identity, error) {
	if o.refused != nil { // the client has read the answer. It says so by one byte, 1; Sarama by other ones
		return nil, nil, &AuthenticationError{Text: o.refused.json(), Reason: o.refused.Error()}
	}
	as, token, err := readBearer(string(message))
	if err != nil {
		return nil, nil, err
	}
	who, err := o.tokens.check(token, time.Now())
	if errors.As(err, &o.refused) {
		return []byte(o.refused.json()), nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	if as != "" && as != who.Name {
		return nil, nil, &AuthenticationError{Text: fmt.Sprintf(
			"Authentication failed: Client requested an authorization id (%s) that is different from the token's principal name (%s)", as, who.Name)}
	}
	return []byte{}, who, nil
}

// Forms of the client's message: n,a=NAME,\x01KEY=VALUE\x01…\x01, where the value of auth is "Bearer TOKEN".
//
//nolint:gochecknoglobals // never changed
var (
	bearerMessage = lazyRegexp(`^n,(?:a=((?:[\x01-\x2b\x2d-\x3c\x3e-\x7f]|=2C|=3D)+))?,\x01((?:[A-Za-z]+=[\x21-\x7e \t\r\n]+\x01)*)\x01$`)
	bearerToken   = lazyRegexp(`^(?i:bearer) +([-_.a-zA-Z0-9]+)$`)
)

func readBearer(message string) (as, token string, err error) {
	m := bearerMessage().FindStringSubmatch(message)
	if m == nil {
		return "", "", errors.New("the client's message is none of OAUTHBEARER")
	}
	for pair := range strings.SplitSeq(m[2], "\x01") {
		if value, ok := strings.CutPrefix(pair, "auth="); ok {
			if t := bearerToken().FindStringSubmatch(value); t != nil {
				return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(m[1]), t[1], nil
			}
		}
	}
	return "", "", errors.New("the client's message has no token")
}
