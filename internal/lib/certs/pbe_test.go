package certs

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// The file has one key three times, from openssl pkcs8 -topk8 with -nocrypt, -v1 PBE-SHA1-3DES and
// -v2 aes-256-cbc.
func TestEncryptedKeysOfOpenSSLAreDecrypted(t *testing.T) {
	text, err := os.ReadFile("testdata/encrypted-keys.pem")
	require.NoError(t, err)
	block, text := pem.Decode(text)
	want, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	require.NoError(t, err)

	for _, scheme := range []string{"PBE-SHA1-3DES", "PBES2"} {
		block, text = pem.Decode(text)
		key, err := parseEncryptedKey(block.Bytes, "sécret", convertKey)
		require.NoError(t, err, scheme)
		require.Equal(t, want, key, scheme)

		_, err = parseEncryptedKey(block.Bytes, "wrong", convertKey)
		require.ErrorIs(t, err, ErrPassword, scheme)
	}
}
