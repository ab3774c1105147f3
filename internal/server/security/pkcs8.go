package security

import (
	"crypto/cipher"
	"crypto/des"  //nolint:gosec // Existing keys are encrypted with it.
	"crypto/sha1" //nolint:gosec // The PKCS#12 key derivation requires it.
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unicode/utf16"

	"github.com/youmark/pkcs8"
)

// oidPBEWithSHA1And3DES identifies pbeWithSHAAnd3-KeyTripleDES-CBC (RFC 7292, appendix C).
const oidPBEWithSHA1And3DES = "1.2.840.113549.1.12.1.3"

// tripleDESKeyInfo is an EncryptedPrivateKeyInfo (RFC 5208) with pkcs-12PbeParams.
type tripleDESKeyInfo struct {
	Algorithm struct {
		ID         asn1.ObjectIdentifier
		Parameters struct {
			Salt       []byte
			Iterations int
		}
	}
	Ciphertext []byte
}

// parseEncryptedKey decrypts a PKCS#8 key. It supports PBES2, which is OpenSSL's default, and
// PBE-SHA1-3DES, which Kafka's users choose because Kafka cannot read PBES2 on older JVMs.
func parseEncryptedKey(der []byte, password string) (any, error) {
	var info tripleDESKeyInfo
	if _, err := asn1.Unmarshal(der, &info); err != nil || info.Algorithm.ID.String() != oidPBEWithSHA1And3DES {
		return parsePBES2Key(der, password)
	}

	const keyPurpose, ivPurpose = 1, 2
	params := info.Algorithm.Parameters
	//nolint:gosec // See the import.
	block, err := des.NewTripleDESCipher(derivePKCS12Key(password, params.Salt, params.Iterations, keyPurpose, 24))
	if err != nil {
		return nil, err
	}
	if len(info.Ciphertext)%des.BlockSize != 0 {
		return nil, errors.New("encrypted private key is truncated")
	}
	iv := derivePKCS12Key(password, params.Salt, params.Iterations, ivPurpose, des.BlockSize)
	plaintext := make([]byte, len(info.Ciphertext))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plaintext, info.Ciphertext)

	// The parser ignores the padding that follows the key.
	key, err := x509.ParsePKCS8PrivateKey(plaintext)
	if err != nil {
		return nil, errors.New("failed to decrypt the private key; check ssl.key.password")
	}
	return key, nil
}

// parsePBES2Key decrypts a PKCS#8 key that uses PBES2 (RFC 8018).
func parsePBES2Key(der []byte, password string) (key any, err error) {
	// The library passes the IV and the ciphertext to crypto/cipher, which panics if their lengths are wrong.
	defer func() {
		if r := recover(); r != nil {
			key, err = nil, fmt.Errorf("encrypted private key is malformed: %v", r)
		}
	}()
	key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(password))
	if err != nil {
		return nil, fmt.Errorf("%w; check ssl.key.password, and that the key uses PBES2 or PBE-SHA1-3DES", err)
	}
	return key, nil
}

// derivePKCS12Key returns size bytes of key material for a purpose (RFC 7292, appendix B.2).
func derivePKCS12Key(password string, salt []byte, iterations int, purpose byte, size int) []byte {
	var encodedPassword []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		encodedPassword = binary.BigEndian.AppendUint16(encodedPassword, unit)
	}
	diversifier := repeatToBlocks([]byte{purpose})
	input := slices.Concat(repeatToBlocks(salt), repeatToBlocks(encodedPassword))

	var key []byte
	for len(key) < size {
		digest := sha1.Sum(slices.Concat(diversifier, input)) //nolint:gosec // See the import.
		for range iterations - 1 {
			digest = sha1.Sum(digest[:]) //nolint:gosec // See the import.
		}
		key = append(key, digest[:]...)

		// Add the repeated digest, plus one, to each block of the input as big-endian integers.
		addend := repeatToBlocks(digest[:])
		for start := 0; start < len(input); start += sha1.BlockSize {
			carry := 1
			for i := sha1.BlockSize - 1; i >= 0; i-- {
				carry += int(input[start+i]) + int(addend[i])
				input[start+i] = byte(carry & 0xff)
				carry >>= 8
			}
		}
	}
	return key[:size]
}

// repeatToBlocks repeats b until it fills a whole number of SHA-1 blocks.
func repeatToBlocks(b []byte) []byte {
	repeated := make([]byte, (len(b)+sha1.BlockSize-1)/sha1.BlockSize*sha1.BlockSize)
	for i := range repeated {
		repeated[i] = b[i%len(b)]
	}
	return repeated
}
