package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestJWKSKeyIsUsedOrSkippedWithReason(t *testing.T) {
	rsaKey := &newSigner(t).key.PublicKey
	// One key in 256 has a coordinate with a leading zero.
	var ecKey *ecdsa.PublicKey
	var point []byte
	for point == nil || point[1] != 0 {
		private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		ecKey = &private.PublicKey
		point, err = ecKey.Bytes()
		require.NoError(t, err)
	}
	type members = map[string]any
	encode, modulus := base64.RawURLEncoding.EncodeToString, rsaKey.N.Bytes()
	ec := func(x, y []byte) members { return members{"kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)} }
	for name, c := range map[string]struct {
		members members
		want    any // The key, or a part of the reason.
	}{
		"padded thumbprint":  {members{"x5t": base64.URLEncoding.EncodeToString(make([]byte, 20))}, rsaKey},
		"hex thumbprint":     {members{"x5t": "0123456789ABCDEF0123456789ABCDEF01234567"}, rsaKey},
		"standard base64":    {members{"n": base64.StdEncoding.EncodeToString(modulus)}, rsaKey},
		"another algorithm":  {members{"alg": "RS512", "key_ops": []string{"verify"}}, rsaKey},
		"short coordinate":   {ec(point[2:33], point[33:]), ecKey},
		"long coordinate":    {ec(point[1:33], append([]byte{0}, point[33:]...)), ecKey},
		"off the curve":      {ec(point[33:], point[33:]), "curve"},
		"encryption":         {members{"use": "enc"}, `its use is "enc"`},
		"encryption only":    {members{"key_ops": []string{"encrypt"}}, "lack verify"},
		"encryption, no use": {members{"alg": "RSA-OAEP"}, "RSA-OAEP"},
		"symmetric":          {members{"kty": "oct"}, `type "oct"`},
		"private":            {members{"d": "AQAB"}, "private key"},
		"short modulus":      {members{"n": encode(modulus[:128])}, "1024 bits"},
		"malformed exponent": {members{"e": "!"}, "base64"},
	} {
		other := members{"kid": "other", "kty": "RSA", "n": encode(modulus), "e": "AQAB"}
		key := maps.Clone(other)
		maps.Copy(key, c.members)
		key["kid"] = name
		cache := newJWKSCache(config.New(nil), func() ([]byte, error) {
			text, err := json.Marshal(members{"keys": []members{other, key}})
			return append([]byte("\ufeff"), text...), err
		})
		keys, err := cache.findKeys(name, time.Now())
		if reason, ok := c.want.(string); ok {
			require.ErrorContains(t, err, `skipped JWKS key "`+name+`"`)
			require.ErrorContains(t, err, reason, name)
		} else {
			require.NoError(t, err, name)
			require.Equal(t, []any{c.want}, keys, name)
		}
	}
}
