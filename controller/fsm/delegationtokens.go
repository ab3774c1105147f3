package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
)

// Delegation tokens (KIP-48): a client that has logged in makes one for programs that should not know its password.

// Whoever has logged in may make tokens, and every node keeps them. Apache Kafka has no bounds.
const (
	mostTokens     = 10_000  // that one client has made. Those that are over count until they are swept
	mostTokenNames = 4 << 10 // bytes of the names in a token
)

// TokenOwner is the principal to whom a new token will belong: the one that is asked for, or who asks.
func TokenOwner(req *kmsg.CreateDelegationTokenRequest, asks string) string {
	name, kind := req.OwnerPrincipalName, req.OwnerPrincipalType
	if name == nil || *name == "" {
		return asks
	}
	if kind == nil {
		return ":" + *name
	}
	return *kind + ":" + *name
}

// createDelegationToken makes a token. The handler has looked whether the client may have one for somebody else.
func (m *Machine) createDelegationToken(v View, req *kmsg.CreateDelegationTokenRequest) ([]metadata.Record, *kmsg.CreateDelegationTokenResponse) {
	owner := TokenOwner(req, v.Caller.Principal)
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(owner, ":")
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(v.Caller.Principal, ":")
	resp.HMAC = []byte{}
	token := &metadata.DelegationTokenRecord{Owner: owner, Requester: v.Caller.Principal, Renewers: []string{}}
	for _, r := range req.Renewers {
		token.Renewers = append(token.Renewers, r.PrincipalType+":"+r.PrincipalName)
	}
	secret := config.Get(v.Config, config.DelegationTokenSecretKey)
	switch {
	case secret == "":
		resp.ErrorCode = kerr.DelegationTokenAuthDisabled.Code
	case v.Caller.TokenAuthenticated:
		resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
	case !v.hasRoomFor(token):
		resp.ErrorCode = kerr.PolicyViolation.Code
	}
	if resp.ErrorCode != 0 {
		return nil, resp
	}
	lifetime := config.Get(v.Config, config.DelegationTokenMaxLifetimeMs).Milliseconds()
	if req.MaxLifetimeMillis > 0 {
		lifetime = min(lifetime, req.MaxLifetimeMillis)
	}
	token.TokenID = m.newID().String()
	token.IssueTimestamp = v.WallTime.UnixMilli()
	token.MaxTimestamp = token.IssueTimestamp + lifetime
	token.ExpirationTimestamp = min(token.MaxTimestamp, token.IssueTimestamp+config.Get(v.Config, config.DelegationTokenExpiryTimeMs).Milliseconds())
	resp.IssueTimestamp, resp.MaxTimestamp, resp.ExpiryTimestamp = token.IssueTimestamp, token.MaxTimestamp, token.ExpirationTimestamp
	resp.TokenID, resp.HMAC = token.TokenID, metadata.TokenHMAC(string(secret), token.TokenID)
	return []metadata.Record{token}, resp
}

func (v View) hasRoomFor(token *metadata.DelegationTokenRecord) bool {
	names, made := len(token.Owner)+len(token.Requester), 0
	for _, who := range token.Renewers {
		names += len(who)
	}
	for other := range v.Image.DelegationTokens() {
		if other.Requester == token.Requester {
			made++
		}
	}
	return names <= mostTokenNames && made < mostTokens
}

// renewDelegationToken puts off the token's end, as far as its greatest age allows.
func (*Machine) renewDelegationToken(v View, req *kmsg.RenewDelegationTokenRequest) ([]metadata.Record, *kmsg.RenewDelegationTokenResponse) {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	token, refused := v.ownToken()
	if refused == nil && tokenExpired(token, v.WallTime) {
		refused = kerr.DelegationTokenExpired
	}
	if refused != nil {
		resp.ErrorCode = refused.Code
		return nil, resp
	}
	period := config.Get(v.Config, config.DelegationTokenExpiryTimeMs).Milliseconds()
	if req.RenewTimeMillis > 0 {
		period = min(period, req.RenewTimeMillis)
	}
	return endToken(token, v.WallTime.UnixMilli()+period, &resp.ExpiryTimestamp), resp
}

// expireDelegationToken sets the token's end, or deletes it at once: period < 0.
func (*Machine) expireDelegationToken(v View, req *kmsg.ExpireDelegationTokenRequest) ([]metadata.Record, *kmsg.ExpireDelegationTokenResponse) {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	token, refused := v.ownToken()
	switch {
	case refused != nil:
	case req.ExpiryPeriodMillis < 0:
		resp.ExpiryTimestamp = v.WallTime.UnixMilli()
		return []metadata.Record{&metadata.RemoveDelegationTokenRecord{TokenID: token.TokenID}}, resp
	case tokenExpired(token, v.WallTime):
		refused = kerr.DelegationTokenExpired
	}
	if refused != nil {
		resp.ErrorCode = refused.Code
		return nil, resp
	}
	age := token.MaxTimestamp - v.WallTime.UnixMilli()
	return endToken(token, v.WallTime.UnixMilli()+min(age, req.ExpiryPeriodMillis), &resp.ExpiryTimestamp), resp
}

// ownToken is the token that the request is about, if the client that asks may change it.
func (v View) ownToken() (*metadata.DelegationTokenRecord, *kerr.Error) {
	if config.Get(v.Config, config.DelegationTokenSecretKey) == "" {
		return nil, kerr.DelegationTokenAuthDisabled
	}
	token := v.Image.DelegationToken(v.Caller.TokenID)
	switch {
	case token == nil:
		return nil, kerr.DelegationTokenNotFound
	case token.Owner != v.Caller.Principal && !slices.Contains(token.Renewers, v.Caller.Principal):
		return nil, kerr.DelegationTokenOwnerMismatch
	}
	return token, nil
}

// endToken writes the token with another end, which it also answers.
func endToken(token *metadata.DelegationTokenRecord, end int64, answered *int64) []metadata.Record {
	changed := *token
	changed.ExpirationTimestamp = min(end, token.MaxTimestamp)
	*answered = changed.ExpirationTimestamp
	return []metadata.Record{&changed}
}

func tokenExpired(token *metadata.DelegationTokenRecord, now time.Time) bool {
	return min(token.ExpirationTimestamp, token.MaxTimestamp) < now.UnixMilli()
}

// removeExpiredTokens deletes those that nobody can use any more.
func RemoveExpiredTokens(v View) (records []metadata.Record) {
	for token := range v.Image.DelegationTokens() {
		if tokenExpired(token, v.WallTime) {
			records = append(records, &metadata.RemoveDelegationTokenRecord{TokenID: token.TokenID})
		}
	}
	return records
}
