package metadata

import (
	"crypto/hmac"
	"crypto/sha512"
	"iter"
)

// DelegationToken returns the token with the given ID, or nil.
func (i *Image) DelegationToken(id string) *DelegationTokenRecord {
	record, _ := i.keyed.get(recordKey{KeyDelegationToken, id})
	token, _ := record.(*DelegationTokenRecord)
	return token
}

// DelegationTokens iterates over all delegation tokens in unspecified order.
func (i *Image) DelegationTokens() iter.Seq[*DelegationTokenRecord] {
	return func(yield func(*DelegationTokenRecord) bool) {
		i.yieldRecordsOfType(func(rec Record) bool { return yield(rec.(*DelegationTokenRecord)) }, KeyDelegationToken)
	}
}

// TokenHMAC returns a delegation token's HMAC (KIP-48). It is never stored: each node derives it
// from the token ID and the shared delegation.token.secret.key.
func TokenHMAC(secret, id string) []byte {
	h := hmac.New(sha512.New, []byte(secret))
	h.Write([]byte(id))
	return h.Sum(nil)
}

// TokenByHMAC returns the delegation token with the given HMAC, or nil. It scans all tokens.
func (i *Image) TokenByHMAC(secret string, mac []byte) *DelegationTokenRecord {
	h := hmac.New(sha512.New, []byte(secret))
	var sum [sha512.Size]byte
	for token := range i.DelegationTokens() {
		h.Reset()
		h.Write([]byte(token.TokenID))
		if hmac.Equal(h.Sum(sum[:0]), mac) {
			return token
		}
	}
	return nil
}
