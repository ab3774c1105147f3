package metadata

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"iter"
)

// SCRAM mechanisms, with their wire protocol values.
const (
	ScramSHA256 int8 = 1
	ScramSHA512 int8 = 2
)

// NewScramCredential derives the StoredKey and ServerKey from a salted password (RFC 5802). The
// password itself is not stored. The result refers to neither slice, so they may be part of a
// request buffer.
func NewScramCredential(
	name string, mechanism int8, salt, saltedPassword []byte, iterations int32,
) *UserScramCredentialRecord {
	newHash := sha256.New
	if mechanism == ScramSHA512 {
		newHash = sha512.New
	}
	sign := func(text string) []byte {
		h := hmac.New(newHash, saltedPassword)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	return &UserScramCredentialRecord{
		Name: name, Mechanism: mechanism, Salt: bytes.Clone(salt), Iterations: iterations,
		StoredKey: digest(newHash, sign("Client Key")), ServerKey: sign("Server Key"),
	}
}

func digest(newHash func() hash.Hash, b []byte) []byte {
	h := newHash()
	h.Write(b)
	return h.Sum(nil)
}

// ScramCredential returns a user's credential for a mechanism, or nil.
func (i *Image) ScramCredential(mechanism int8, name string) *UserScramCredentialRecord {
	record, _ := i.keyed.get(recordKey{KeyUserScramCredential, scramID(mechanism, name)})
	credential, _ := record.(*UserScramCredentialRecord)
	return credential
}

// ScramCredentials iterates over all SCRAM credentials in unspecified order.
func (i *Image) ScramCredentials() iter.Seq[*UserScramCredentialRecord] {
	return func(yield func(*UserScramCredentialRecord) bool) {
		for _, record := range i.keyed.all() {
			if credential, ok := record.(*UserScramCredentialRecord); ok && !yield(credential) {
				return
			}
		}
	}
}
