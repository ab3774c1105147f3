package handlers

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/metadata"
	"minikafka/security"
)

// Delegation tokens (KIP-48). Only who has logged in with something of its own may have to do with them: a token cannot make others,
// and an open connection has nobody whom a token could belong to.

// createDelegationToken is CreateDelegationToken v1-v3. The controller makes the token.
func (h *Handlers) createDelegationToken(ctx context.Context, r *Request, req *kmsg.CreateDelegationTokenRequest) Answer {
	owner := fsm.TokenOwner(req, r.Principal)
	code := kerr.DelegationTokenRequestNotAllowed
	switch {
	case r.Proof != security.OwnProof:
	case owner != r.Principal && !r.Allow(opCreateTokens, onUser, owner):
		code = kerr.DelegationTokenAuthorizationFailed
	case slices.ContainsFunc(req.Renewers, func(r kmsg.CreateDelegationTokenRequestRenewer) bool { return r.PrincipalType != "User" }):
		code = kerr.InvalidPrincipalType
	default:
		answered, err := ask[*kmsg.CreateDelegationTokenResponse](r.with(ctx), h.Controller, req)
		if err == nil {
			return Answer{Now: answered}
		}
		code = h.controllerError("CreateDelegationToken", err).Code
	}
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	resp.ErrorCode, resp.HMAC = code.Code, []byte{}
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = -1, -1, -1
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(owner, ":")
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(r.Principal, ":")
	return Answer{Now: resp}
}

// renewDelegationToken is RenewDelegationToken v1-v2.
func (h *Handlers) renewDelegationToken(ctx context.Context, r *Request, req *kmsg.RenewDelegationTokenRequest) Answer {
	code := kerr.DelegationTokenRequestNotAllowed
	if r.Proof == security.OwnProof {
		answered, err := ask[*kmsg.RenewDelegationTokenResponse](r.with(ctx), h.Controller, req)
		if err == nil {
			return Answer{Now: answered}
		}
		code = h.controllerError("RenewDelegationToken", err).Code
	}
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	resp.ErrorCode, resp.ExpiryTimestamp = code.Code, -1
	return Answer{Now: resp}
}

// expireDelegationToken is ExpireDelegationToken v1-v2.
func (h *Handlers) expireDelegationToken(ctx context.Context, r *Request, req *kmsg.ExpireDelegationTokenRequest) Answer {
	code := kerr.DelegationTokenRequestNotAllowed
	if r.Proof == security.OwnProof {
		answered, err := ask[*kmsg.ExpireDelegationTokenResponse](r.with(ctx), h.Controller, req)
		if err == nil {
			return Answer{Now: answered}
		}
		code = h.controllerError("ExpireDelegationToken", err).Code
	}
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	resp.ErrorCode, resp.ExpiryTimestamp = code.Code, -1
	return Answer{Now: resp}
}

// describeDelegationToken is DescribeDelegationToken v1-v3: the tokens that the client may see, with their secrets.
func (h *Handlers) describeDelegationToken(_ context.Context, r *Request, req *kmsg.DescribeDelegationTokenRequest) Answer {
	resp := req.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
	resp.TokenDetails = []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	secret := config.Get(h.Config(), config.DelegationTokenSecretKey)
	switch {
	case r.Proof != security.OwnProof:
		resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
		return Answer{Now: resp}
	case secret == "":
		resp.ErrorCode = kerr.DelegationTokenAuthDisabled.Code
		return Answer{Now: resp}
	}
	owners := map[string]bool{}
	for _, o := range req.Owners {
		owners[o.PrincipalType+":"+o.PrincipalName] = true
	}
	for token := range h.Image().DelegationTokens() {
		if (req.Owners == nil || hasToDoWith(token, func(who string) bool { return owners[who] })) && r.seesToken(token) {
			resp.TokenDetails = append(resp.TokenDetails, describedToken(token, metadata.TokenHMAC(string(secret), token.TokenID)))
		}
	}
	return Answer{Now: resp}
}

func hasToDoWith(token *metadata.DelegationTokenRecord, is func(principal string) bool) bool {
	return is(token.Owner) || is(token.Requester) || slices.ContainsFunc(token.Renewers, is)
}

func (r *Request) seesToken(token *metadata.DelegationTokenRecord) bool {
	return hasToDoWith(token, func(who string) bool { return who == r.Principal }) ||
		r.sees(opDescribe, onToken, token.TokenID) || r.sees(opDescribeTokens, onUser, token.Owner)
}

func describedToken(token *metadata.DelegationTokenRecord, secret []byte) kmsg.DescribeDelegationTokenResponseTokenDetail {
	row := kmsg.DescribeDelegationTokenResponseTokenDetail{
		IssueTimestamp: token.IssueTimestamp, ExpiryTimestamp: token.ExpirationTimestamp, MaxTimestamp: token.MaxTimestamp,
		TokenID: token.TokenID, HMAC: secret, Renewers: []kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{},
	}
	row.PrincipalType, row.PrincipalName, _ = strings.Cut(token.Owner, ":")
	row.TokenRequesterPrincipalType, row.TokenRequesterPrincipalName, _ = strings.Cut(token.Requester, ":")
	for _, who := range token.Renewers {
		var renewer kmsg.DescribeDelegationTokenResponseTokenDetailRenewer
		renewer.PrincipalType, renewer.PrincipalName, _ = strings.Cut(who, ":")
		row.Renewers = append(row.Renewers, renewer)
	}
	return row
}
