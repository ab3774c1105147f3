package security

import (
	"errors"
	"strings"
)

// This file verifies the credentials of HTTP clients, by running both sides of a SASL exchange.

// ErrLoginThrottled means that a credential was not verified, because too many attempts are waiting.
var ErrLoginThrottled = errors.New("too many login attempts; try again later")

// VerifyPassword returns the identity that a password authenticates and the mechanism that accepted it. The
// identity is nil if no enabled SCRAM or PLAIN mechanism does.
func (m *Mechanisms) VerifyPassword(user, password string) (_ *Identity, mechanism string) {
	if user == "" || strings.ContainsRune(user, 0) {
		return nil, ""
	}
	jaas := JAASEntry{Options: map[string]string{"username": user, "password": password}}
	for _, mechanism := range []string{Plain, ScramSHA256, ScramSHA512} {
		server := m.NewServer(mechanism)
		if server == nil {
			continue
		}
		if client, err := NewSASLClient(mechanism, jaas); err == nil {
			if identity := runExchange(client, server); identity != nil && !identity.TokenAuthenticated {
				return identity, mechanism
			}
		}
	}
	return nil, ""
}

// runExchange returns nil if the authentication fails.
func runExchange(client SASLClient, server SASLServer) (identity *Identity) {
	for message := []byte(nil); identity == nil; {
		var err error
		message, err = client(message)
		if err == nil {
			message, identity, err = server.Next(message)
		}
		if err != nil {
			return nil
		}
	}
	return identity
}

// VerifyToken returns the identity that an OAuth bearer token authenticates, or nil if the token is invalid or
// OAUTHBEARER is not enabled.
func (m *Mechanisms) VerifyToken(token string) *Identity {
	server := m.NewServer(OAuthBearer)
	if server == nil {
		return nil
	}
	_, identity, _ := server.Next([]byte("n,,\x01auth=Bearer " + token + "\x01\x01"))
	return identity
}
