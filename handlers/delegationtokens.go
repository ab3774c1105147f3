package handlers

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// This file implements delegation tokens (KIP-48). Clients must authenticate with their own
// credentials: a token cannot create tokens, and an anonymous connection has no principal to own
// one.

// handleCreateDelegationToken serves CreateDelegationToken v1-v3. The controller creates the token.
func (h *Handlers) handleCreateDelegationToken(
	ctx context.Context, r *Request, req *kmsg.CreateDelegationTokenRequest,
) Result {
	owner := fsm.TokenOwner(req, r.Principal)
	reject := func(code *kerr.Error) Result {
		resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
		resp.ErrorCode = code.Code
		resp.HMAC = []byte{}
		resp.IssueTimestamp = -1
		resp.ExpiryTimestamp = -1
		resp.MaxTimestamp = -1
		resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(owner, ":")
		resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(r.Principal, ":")
		return Result{Response: resp}
	}

	if r.AuthMethod != security.AuthCredential {
		return reject(kerr.DelegationTokenRequestNotAllowed)
	}
	if owner != r.Principal && !r.Authorize(opCreateTokens, resourceUser, owner) {
		return reject(kerr.DelegationTokenAuthorizationFailed)
	}
	for i := range req.Renewers {
		if req.Renewers[i].PrincipalType != "User" {
			return reject(kerr.InvalidPrincipalType)
		}
	}

	controllerResp, failed := forward(ctx, h, r, req)
	if failed != nil {
		return reject(failed.Code)
	}
	h.auditTokenChange(r, controllerResp.ErrorCode, "tokenId", controllerResp.TokenID, "owner", owner)
	return Result{Response: controllerResp}
}

// handleRenewDelegationToken serves RenewDelegationToken v1-v2.
func (h *Handlers) handleRenewDelegationToken(
	ctx context.Context, r *Request, req *kmsg.RenewDelegationTokenRequest,
) Result {
	return h.changeTokenExpiry(ctx, r, req, req.HMAC)
}

// handleExpireDelegationToken serves ExpireDelegationToken v1-v2.
func (h *Handlers) handleExpireDelegationToken(
	ctx context.Context, r *Request, req *kmsg.ExpireDelegationTokenRequest,
) Result {
	return h.changeTokenExpiry(ctx, r, req, req.HMAC)
}

// changeTokenExpiry forwards and audits a renewal or an expiration, whose responses have the same
// fields.
func (h *Handlers) changeTokenExpiry(ctx context.Context, r *Request, req kmsg.Request, hmac []byte) Result {
	reject := func(code *kerr.Error) Result {
		resp := topLevelErrorResponse(req, code, "")
		messageField(resp, "ExpiryTimestamp").SetInt(-1)
		return Result{Response: resp}
	}
	if r.AuthMethod != security.AuthCredential {
		return reject(kerr.DelegationTokenRequestNotAllowed)
	}

	id := h.tokenID(hmac) // Look it up first, because an expiration can delete the token.
	resp, err := h.Controller.Request(r.controllerContext(ctx), req)
	if err != nil {
		return reject(h.controllerError(req, err).Code)
	}
	code := int16(messageField(resp, "ErrorCode").Int())
	expiry := time.UnixMilli(messageField(resp, "ExpiryTimestamp").Int()).UTC()
	h.auditTokenChange(r, code, "tokenId", id, "expiry", expiry)
	return Result{Response: resp}
}

// handleDescribeDelegationToken serves DescribeDelegationToken v1-v3. It returns the tokens that
// the client may describe, including their HMACs.
func (h *Handlers) handleDescribeDelegationToken(
	_ context.Context, r *Request, req *kmsg.DescribeDelegationTokenRequest,
) Result {
	resp := req.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
	resp.TokenDetails = []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	secret := config.Get(h.Config(), config.DelegationTokenSecretKey)
	switch {
	case r.AuthMethod != security.AuthCredential:
		resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
		return Result{Response: resp}
	case secret == "":
		resp.ErrorCode = kerr.DelegationTokenAuthDisabled.Code
		return Result{Response: resp}
	}

	owners := map[string]bool{}
	for _, o := range req.Owners {
		owners[o.PrincipalType+":"+o.PrincipalName] = true
	}
	isListed := func(principal string) bool { return owners[principal] }

	for token := range h.Image().DelegationTokens() {
		isRequested := req.Owners == nil || tokenHasPrincipal(token, isListed) // Null requests all tokens.
		if isRequested && r.canDescribeToken(token) {
			hmac := metadata.TokenHMAC(string(secret), token.TokenID)
			resp.TokenDetails = append(resp.TokenDetails, toTokenDetail(token, hmac))
		}
	}
	return Result{Response: resp}
}

func tokenHasPrincipal(token *metadata.DelegationTokenRecord, match func(principal string) bool) bool {
	return match(token.Owner) || match(token.Requester) || slices.ContainsFunc(token.Renewers, match)
}

func (r *Request) canDescribeToken(token *metadata.DelegationTokenRecord) bool {
	return tokenHasPrincipal(token, func(principal string) bool { return principal == r.Principal }) ||
		r.authorizeUnaudited(opDescribe, resourceToken, token.TokenID) ||
		r.authorizeUnaudited(opDescribeTokens, resourceUser, token.Owner)
}

func toTokenDetail(
	token *metadata.DelegationTokenRecord, secret []byte,
) kmsg.DescribeDelegationTokenResponseTokenDetail {
	entry := kmsg.DescribeDelegationTokenResponseTokenDetail{
		IssueTimestamp:  token.IssueTimestamp,
		ExpiryTimestamp: token.ExpirationTimestamp,
		MaxTimestamp:    token.MaxTimestamp,
		TokenID:         token.TokenID,
		HMAC:            secret,
		Renewers:        []kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{},
	}
	entry.PrincipalType, entry.PrincipalName, _ = strings.Cut(token.Owner, ":")
	entry.TokenRequesterPrincipalType, entry.TokenRequesterPrincipalName, _ = strings.Cut(token.Requester, ":")
	for _, principal := range token.Renewers {
		var renewer kmsg.DescribeDelegationTokenResponseTokenDetailRenewer
		renewer.PrincipalType, renewer.PrincipalName, _ = strings.Cut(principal, ":")
		entry.Renewers = append(entry.Renewers, renewer)
	}
	return entry
}

// tokenID returns the ID of the token with the given HMAC, or "" if there is none.
func (h *Handlers) tokenID(hmac []byte) string {
	token := h.Image().TokenByHMAC(string(config.Get(h.Config(), config.DelegationTokenSecretKey)), hmac)
	if token != nil {
		return token.TokenID
	}
	return ""
}

// auditTokenChange logs a request that the controller completed with the given error code, if it
// changed a token or was denied because the client is neither its owner nor a renewer.
func (h *Handlers) auditTokenChange(r *Request, code int16, attrs ...any) {
	client := r.client()
	attrs = append(attrs, "request", kmsg.NameForKey(r.Key))
	switch code {
	case 0:
		h.Audit.LogEvent(&client, "Delegation token changed", attrs...)
	case kerr.DelegationTokenOwnerMismatch.Code:
		h.Audit.LogEvent(&client, "Denied", attrs...)
	}
}
