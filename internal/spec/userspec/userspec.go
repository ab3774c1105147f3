// Package userspec defines what nodes and administrative clients share about users' passwords.
package userspec

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha3"
)

// StoredUsersModule is the login module of the JAAS entries that Mini Kafka generates for PLAIN. Besides the users
// in its options, such an entry accepts the password of each stored SCRAM user.
const StoredUsersModule = "minikafka.StoredUsersLoginModule"

// pairedSaltBytes is a salt length that Kafka's tools and the common clients do not use.
const pairedSaltBytes = 47

// PairedSalt derives a salt from seed. It marks a SCRAM credential as one of the two that are stored for a
// single password. If a client replaces only one of them, the controller deletes the other.
func PairedSalt(seed []byte) []byte { return sha3.SumSHAKE128(seed, pairedSaltBytes) }

// IsPairedSalt reports whether salt has the form of a result of PairedSalt.
func IsPairedSalt(salt []byte) bool { return len(salt) == pairedSaltBytes }

// JAASQuery asks for the users that a broker's JAAS configs define for PLAIN. The zero value asks for all.
type JAASQuery struct {
	// User is omitted for the listeners on which its password has Hash, as computed by HashPassword with Salt.
	User string `json:"user,omitempty"`
	Salt []byte `json:"salt,omitempty"`
	Hash []byte `json:"hash,omitempty"`
}

// HashPassword returns the Hash of a JAASQuery. It is as hard to reverse as a SCRAM credential.
func HashPassword(password string, salt []byte) ([]byte, error) {
	const iterations = 4096
	return pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
}
