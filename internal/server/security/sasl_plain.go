package security

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strings"
)

// plainServer implements SASL/PLAIN (RFC 4616). The only client message is [authzid] NUL username
// NUL password.
type plainServer struct {
	passwords map[string]string
	stored    *storedPasswords // Nil unless the JAAS entry has userspec.StoredUsersModule.
	user      string           // The username that the client sent.
}

func (p *plainServer) Next(message []byte) ([]byte, *Identity, error) {
	parts := strings.SplitN(string(message), "\x00", 4)
	if len(parts) != 3 {
		return nil, nil, &AuthenticationError{
			Message: fmt.Sprintf("Invalid SASL/PLAIN response: expected 3 tokens, got %d", len(parts)),
		}
	}
	authzID := parts[0]
	user := parts[1]
	password := parts[2]
	p.user = user
	identity := p.verify(user, password)
	switch {
	case user == "":
		return nil, nil, &AuthenticationError{Message: "Authentication failed: username not specified"}
	case password == "":
		return nil, nil, &AuthenticationError{Message: "Authentication failed: password not specified"}
	case identity == nil:
		return nil, nil, &AuthenticationError{Message: "Authentication failed: Invalid username or password"}
	case authzID != "" && authzID != user:
		return nil, nil, errAuthzIDMismatch
	}
	return []byte{}, identity, nil
}

// verify returns nil unless password is that of user.
func (p *plainServer) verify(user, password string) *Identity {
	expected, known := p.passwords[user]
	// Compare fixed-length hashes, so that timing reveals neither the password nor whether the user
	// exists.
	gotHash := sha256.Sum256([]byte(password))
	wantHash := sha256.Sum256([]byte(expected))
	matches := subtle.ConstantTimeCompare(gotHash[:], wantHash[:]) == 1
	switch {
	case known && matches:
		return &Identity{Name: user}
	case p.stored != nil:
		return p.stored.verify(user, password)
	}
	return nil
}
