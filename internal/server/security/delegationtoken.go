package security

import (
	"crypto/rand"
	"encoding/base64"
	"strings"
	"time"

	"minikafka/internal/server/metadata"
)

// delegationTokenCredential returns the SCRAM credential and owner of a delegation token (KIP-48).
// The password is the token's base64 HMAC. The owner is nil if the token is unknown or unusable.
func delegationTokenCredential(
	mechanism string, tokens func(string) (*metadata.DelegationTokenRecord, []byte), id string,
) (c ScramCredential, tokenOwner *Identity) {
	if tokens == nil {
		return c, nil
	}
	token, secret := tokens(id)
	if token == nil {
		return c, nil
	}
	name, isUser := strings.CutPrefix(token.Owner, "User:")
	if !isUser { // A token owned by "Group:admins" must not authenticate as the user "admins".
		return c, nil
	}
	salt := []byte(rand.Text())
	mechanismID, salted, err := saltPassword(
		mechanism, base64.StdEncoding.EncodeToString(secret), salt, MinScramIterations,
	)
	if err != nil {
		return c, nil
	}
	r := metadata.NewScramCredential(id, mechanismID, salt, salted, MinScramIterations)
	return ScramCredential{
		Salt:       salt,
		StoredKey:  r.StoredKey,
		ServerKey:  r.ServerKey,
		Iterations: MinScramIterations,
	}, &Identity{
		Name: name, TokenAuthenticated: true, TokenID: id,
		Expires: time.UnixMilli(min(token.ExpirationTimestamp, token.MaxTimestamp)),
	}
}
