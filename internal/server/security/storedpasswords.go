package security

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"sync"

	"minikafka/internal/server/metadata"
)

// maxVerifiedPasswords bounds the memory of storedPasswords.
const maxVerifiedPasswords = 4096

// storedPasswords verifies the passwords of PLAIN clients against SCRAM credentials. It is safe for concurrent use.
type storedPasswords struct {
	lookup ScramCredentialLookup
	// secret keys the hashes in verified.
	secret []byte
	// deriving is held during a key derivation, so that wrong passwords occupy at most one CPU.
	deriving sync.Mutex

	mu sync.Mutex
	// verified holds the pairs of a stored key and a password that match, so that only a user's first login
	// costs a key derivation. The entry of a replaced credential is never looked up again.
	verified map[[sha256.Size]byte]bool
}

func newStoredPasswords(lookup ScramCredentialLookup) *storedPasswords {
	return &storedPasswords{lookup: lookup, secret: []byte(rand.Text()), verified: map[[sha256.Size]byte]bool{}}
}

// verify returns nil unless password matches the user's strongest credential.
func (s *storedPasswords) verify(user, password string) *Identity {
	mechanism, credential := s.strongestCredential(user)
	identity := &Identity{Name: user, StoredKey: credential.StoredKey, StoredMechanism: mechanism}
	key := [sha256.Size]byte(hmacSHA256(hmacSHA256(s.secret, string(credential.StoredKey)), password))
	if s.isVerified(key) {
		return identity
	}
	s.deriving.Lock()
	defer s.deriving.Unlock()
	if s.isVerified(key) { // A client opens several connections at once.
		return identity
	}
	id, salted, err := saltPassword(mechanism, password, credential.Salt, credential.Iterations)
	derived := metadata.NewScramCredential(user, id, nil, salted, 0)
	if err != nil || subtle.ConstantTimeCompare(derived.StoredKey, credential.StoredKey) != 1 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.verified) >= maxVerifiedPasswords {
		clear(s.verified)
	}
	s.verified[key] = true
	return identity
}

// strongestCredential returns a credential that matches no password if the user does not exist, so that the
// login takes as long as one with a wrong password.
func (s *storedPasswords) strongestCredential(user string) (mechanism string, _ ScramCredential) {
	for _, mechanism := range []string{ScramSHA512, ScramSHA256} {
		if c, ok := s.lookup(mechanism, user); ok && c.Iterations >= MinScramIterations {
			return mechanism, c
		}
	}
	return ScramSHA512, ScramCredential{Salt: s.secret, Iterations: MinScramIterations}
}

func (s *storedPasswords) isVerified(key [sha256.Size]byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.verified[key]
}
