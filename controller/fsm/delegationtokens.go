package fsm

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// An authenticated client can create delegation tokens (KIP-48) for programs that should not have
// its credentials.

// Limits on delegation tokens. Any authenticated client can create tokens, and every node stores
// them. Apache Kafka has no such limits.
const (
	// maxTokensPerRequester limits the tokens that one principal has created, including expired
	// tokens that are not yet removed.
	maxTokensPerRequester = 10_000
	// maxTokenPrincipalBytes limits the total size of a token's owner, requester and renewer names.
	maxTokenPrincipalBytes = 4 << 10
)

// TokenOwner returns the principal ("User:alice") that will own a new delegation token: the owner
// in the request, or else the requester.
func TokenOwner(req *kmsg.CreateDelegationTokenRequest, requester string) string {
	name := req.OwnerPrincipalName
	kind := req.OwnerPrincipalType
	if name == nil || *name == "" {
		return requester
	}
	if kind == nil {
		return ":" + *name
	}
	return *kind + ":" + *name
}

// createDelegationToken handles CreateDelegationToken. If the owner is not the requester, package
// handlers has already authorized the request.
func (m *Machine) createDelegationToken(
	v View, req *kmsg.CreateDelegationTokenRequest,
) ([]metadata.Record, *kmsg.CreateDelegationTokenResponse) {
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
	case !v.withinTokenLimits(token):
		resp.ErrorCode = kerr.PolicyViolation.Code
	}
	if resp.ErrorCode != 0 {
		return nil, resp
	}

	lifetime := config.Get(v.Config, config.DelegationTokenMaxLifetimeMs)
	if req.MaxLifetimeMillis > 0 {
		lifetime = min(lifetime, req.MaxLifetimeMillis)
	}
	token.TokenID = m.newID().String()
	token.IssueTimestamp = v.WallTime.UnixMilli()
	token.MaxTimestamp = addMillis(token.IssueTimestamp, lifetime)
	token.ExpirationTimestamp = min(
		token.MaxTimestamp,
		addMillis(token.IssueTimestamp, config.Get(v.Config, config.DelegationTokenExpiryTimeMs)),
	)

	resp.IssueTimestamp = token.IssueTimestamp
	resp.MaxTimestamp = token.MaxTimestamp
	resp.ExpiryTimestamp = token.ExpirationTimestamp
	resp.TokenID = token.TokenID
	resp.HMAC = metadata.TokenHMAC(string(secret), token.TokenID)
	return []metadata.Record{token}, resp
}

func (v View) withinTokenLimits(token *metadata.DelegationTokenRecord) bool {
	nameBytes := len(token.Owner) + len(token.Requester)
	count := 0
	for _, renewer := range token.Renewers {
		nameBytes += len(renewer)
	}
	for other := range v.Image.DelegationTokens() {
		if other.Requester == token.Requester {
			count++
		}
	}
	return nameBytes <= maxTokenPrincipalBytes && count < maxTokensPerRequester &&
		v.reserveMetadata(keyedRecordBytes+2*nameBytes)
}

// renewDelegationToken extends a token's expiry time, up to its maximum lifetime.
func (*Machine) renewDelegationToken(
	v View, req *kmsg.RenewDelegationTokenRequest,
) ([]metadata.Record, *kmsg.RenewDelegationTokenResponse) {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	token, apiErr := v.authorizedToken()
	if apiErr != nil {
		resp.ErrorCode = apiErr.Code
		return nil, resp
	}
	if tokenExpired(token, v.WallTime) {
		resp.ErrorCode = kerr.DelegationTokenExpired.Code
		return nil, resp
	}

	period := config.Get(v.Config, config.DelegationTokenExpiryTimeMs)
	if req.RenewTimeMillis > 0 {
		period = min(period, req.RenewTimeMillis)
	}
	return setTokenExpiry(token, addMillis(v.WallTime.UnixMilli(), period), &resp.ExpiryTimestamp), resp
}

// expireDelegationToken sets a token's expiry time, or deletes the token if the period is negative.
func (*Machine) expireDelegationToken(
	v View, req *kmsg.ExpireDelegationTokenRequest,
) ([]metadata.Record, *kmsg.ExpireDelegationTokenResponse) {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	token, apiErr := v.authorizedToken()
	switch {
	case apiErr != nil:
		resp.ErrorCode = apiErr.Code
		return nil, resp
	case req.ExpiryPeriodMillis < 0:
		resp.ExpiryTimestamp = v.WallTime.UnixMilli()
		return []metadata.Record{&metadata.RemoveDelegationTokenRecord{TokenID: token.TokenID}}, resp
	case tokenExpired(token, v.WallTime):
		resp.ErrorCode = kerr.DelegationTokenExpired.Code
		return nil, resp
	}
	return setTokenExpiry(token, addMillis(v.WallTime.UnixMilli(), req.ExpiryPeriodMillis), &resp.ExpiryTimestamp), resp
}

// addMillis returns a Unix timestamp plus a period, both non-negative, or math.MaxInt64 if the sum
// overflows.
func addMillis(timestamp, period int64) int64 {
	return timestamp + min(period, math.MaxInt64-timestamp)
}

// authorizedToken returns the token that the request refers to, if the caller is its owner or a
// renewer.
func (v View) authorizedToken() (*metadata.DelegationTokenRecord, *kerr.Error) {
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

// setTokenExpiry returns the record that sets a token's expiry time (Unix ms), capped at its
// maximum lifetime. It stores the effective time in respExpiry.
func setTokenExpiry(token *metadata.DelegationTokenRecord, expiry int64, respExpiry *int64) []metadata.Record {
	changed := *token
	changed.ExpirationTimestamp = min(expiry, token.MaxTimestamp)
	*respExpiry = changed.ExpirationTimestamp
	return []metadata.Record{&changed}
}

func tokenExpired(token *metadata.DelegationTokenRecord, now time.Time) bool {
	return min(token.ExpirationTimestamp, token.MaxTimestamp) < now.UnixMilli()
}

// RemoveExpiredTokens returns the records that delete all expired delegation tokens.
func RemoveExpiredTokens(v View) (records []metadata.Record) {
	for token := range v.Image.DelegationTokens() {
		if tokenExpired(token, v.WallTime) {
			records = append(records, &metadata.RemoveDelegationTokenRecord{TokenID: token.TokenID})
		}
	}
	return records
}
