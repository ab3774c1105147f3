package security

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha3"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"minikafka/internal/server/metadata"
)

// ScramDecoys derives the salt and iteration count that the server presents for an unknown SCRAM
// user (RFC 5802, section 5.1). Like real values, they are the same on every node and listener and
// after a restart, and have the formats of the cluster's real credentials.
type ScramDecoys struct {
	secret  []byte
	formats map[string][]saltFormat // Distinct formats of the real credentials, by mechanism.
}

// saltFormat describes the visible properties of a credential, which depend on the tool that
// created it.
type saltFormat struct {
	alphabet           string // Empty for binary salts.
	length, iterations int
}

const (
	base36Alphabet = "0123456789abcdefghijklmnopqrstuvwxyz"
	// kafkaSaltLength stands for the salts of Kafka's tools: 130 random bits in base 36, which have
	// 23 to 26 digits in all but a few cases.
	kafkaSaltLength = -1
	// maxSaltFormats bounds the work per authentication attempt.
	maxSaltFormats = 32
)

// NewScramDecoys returns the decoys for a metadata image.
func NewScramDecoys(image *metadata.Image) *ScramDecoys {
	d := &ScramDecoys{secret: decoySecret(image), formats: map[string][]saltFormat{}}
	for c := range image.ScramCredentials() {
		mechanism := ScramSHA256
		format := detectSaltFormat(c.Salt, int(c.Iterations))
		if c.Mechanism == metadata.ScramSHA512 {
			mechanism = ScramSHA512
		}
		if known := d.formats[mechanism]; len(known) < maxSaltFormats && !slices.Contains(known, format) {
			d.formats[mechanism] = append(known, format)
		}
	}
	return d
}

// decoySecret returns a value that all nodes know, that rarely changes and that unauthenticated
// clients cannot learn: the lowest log directory ID of the broker with the lowest ID. Kafka's
// metadata has no record for a shared secret. The value is random until a broker has registered.
func decoySecret(image *metadata.Image) (secret []byte) {
	for b := range image.Brokers() {
		for _, dir := range b.Directories {
			candidate := fmt.Appendf(nil, "%010d %x", b.ID, dir[:])
			if secret == nil || bytes.Compare(candidate, secret) < 0 {
				secret = candidate
			}
		}
	}
	if secret == nil {
		return []byte(rand.Text())
	}
	return secret
}

func detectSaltFormat(salt []byte, iterations int) saltFormat {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	f := saltFormat{length: len(salt), iterations: iterations}
	for _, alphabet := range []string{
		base36Alphabet[:16], letters + "234567", base36Alphabet, base36Alphabet + letters,
		base36Alphabet + letters + "+/",
	} {
		if strings.Trim(string(salt), alphabet) == "" {
			f.alphabet = alphabet
			break
		}
	}
	if f.alphabet == base36Alphabet && f.length >= 23 && f.length <= 26 {
		f.length = kafkaSaltLength
	}
	return f
}

// credential returns a credential for an unknown user. No password matches it.
func (d *ScramDecoys) credential(mechanism, user string) ScramCredential {
	// Rendezvous hashing keeps most users' formats unchanged when a format is added or removed.
	format := saltFormat{base36Alphabet, kafkaSaltLength, MinScramIterations}
	best := []byte(nil)
	userKey := hmacSHA256(d.secret, user)
	for _, f := range d.formats[mechanism] {
		if score := hmacSHA256(userKey, fmt.Sprint(f)); bytes.Compare(score, best) > 0 {
			format = f
			best = score
		}
	}
	key := []byte(rand.Text())
	return ScramCredential{
		Salt:       format.salt(hmacSHA256(userKey, mechanism)),
		StoredKey:  key,
		ServerKey:  key,
		Iterations: format.iterations,
	}
}

// salt derives a salt in this format from 32 random bytes.
func (f saltFormat) salt(random []byte) []byte {
	if f.length == kafkaSaltLength {
		return []byte(new(big.Int).Rsh(new(big.Int).SetBytes(random), 256-130).Text(36))
	}
	salt := sha3.SumSHAKE128(random, f.length)
	if f.alphabet != "" {
		for i, b := range salt {
			salt[i] = f.alphabet[int(b)%len(f.alphabet)]
		}
	}
	return salt
}

func hmacSHA256(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}
