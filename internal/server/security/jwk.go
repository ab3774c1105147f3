package security

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// minRSAKeyBits is the minimum of RFC 7518, which Kafka enforces.
const minRSAKeyBits = 2048

// jwk is an entry of a key set.
type jwk struct {
	id  string
	key any   // A public key, unless err is set.
	err error // Why the entry cannot verify tokens.
}

// jwkMembers holds the members of a JSON Web Key (RFC 7517) that matter for verification.
type jwkMembers struct {
	Kid, Kty, Use, Alg, Crv string
	KeyOps                  []string `json:"key_ops"`
	N, E, X, Y, D           jwkBytes
}

// jwkBytes decodes both alphabets of base64, with or without padding.
type jwkBytes []byte

func (b *jwkBytes) UnmarshalText(text []byte) (err error) {
	*b, err = base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(string(text)))
	return err
}

func (b jwkBytes) number() *big.Int { return new(big.Int).SetBytes(b) }

// parseJWK is as lenient as Kafka's jose4j. go-jose's parser rejects what providers serve: padding, hexadecimal
// thumbprints, and coordinates with a leading zero too many or too few.
func parseJWK(raw json.RawMessage) jwk {
	var name struct{ Kid string }
	_ = json.Unmarshal(raw, &name) // The next call reports the error, but may stop before the ID.
	var m jwkMembers
	k := jwk{id: name.Kid, err: json.Unmarshal(raw, &m)}
	switch {
	case k.err != nil:
	case cmp.Or(m.Use, "sig") != "sig":
		k.err = fmt.Errorf("its use is %q, not sig", m.Use)
	case m.KeyOps != nil && !slices.Contains(m.KeyOps, "verify"):
		k.err = fmt.Errorf("its key_ops %q lack verify", m.KeyOps)
	// As in Kafka, a token may have another algorithm than its key, provided that the key's type fits.
	case m.Alg != "" && !slices.Contains(signatureAlgorithms, jose.SignatureAlgorithm(m.Alg)):
		k.err = fmt.Errorf("its algorithm %q is not one of %s", m.Alg, signatureAlgorithms)
	case len(m.D) > 0:
		k.err = errors.New("it includes the private key, with which any reader can sign; publish only a public key")
	default:
		k.key, k.err = m.publicKey()
	}
	return k
}

func (m *jwkMembers) publicKey() (any, error) {
	curve := map[string]elliptic.Curve{
		"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521(),
	}[m.Crv]
	switch {
	case m.Kty == "RSA":
		n, e := m.N.number(), m.E.number()
		if n.BitLen() < minRSAKeyBits || e.BitLen() > 31 {
			return nil, fmt.Errorf("its modulus has %d bits, and needs %d and an exponent below 2^31",
				n.BitLen(), minRSAKeyBits)
		}
		return &rsa.PublicKey{N: n, E: int(e.Int64())}, nil
	case m.Kty == "EC" && curve != nil:
		const uncompressed = 4 // The first byte of a point in the format of SEC 1.
		size := (curve.Params().BitSize + 7) / 8
		point := []byte{uncompressed}
		for _, coordinate := range []*big.Int{m.X.number(), m.Y.number()} {
			point = append(point, coordinate.FillBytes(make([]byte, max(size, len(coordinate.Bytes()))))...)
		}
		return ecdsa.ParseUncompressedPublicKey(curve, point)
	case m.Kty == "OKP" && m.Crv == "Ed25519" && len(m.X) == ed25519.PublicKeySize:
		return ed25519.PublicKey(m.X), nil
	}
	return nil, fmt.Errorf("it has the type %q, and is not a valid RSA, P-256, P-384, P-521 or Ed25519 key",
		strings.TrimSpace(m.Kty+" "+m.Crv))
}
