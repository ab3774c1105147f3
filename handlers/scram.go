package handlers

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// handleSASLHandshake and handleSASLAuthenticate return ILLEGAL_SASL_STATE. They are reached only
// if the connection has no SASL or cannot reauthenticate; the network layer performs the actual
// authentication.

func (*Handlers) handleSASLHandshake(_ context.Context, _ *Request, req *kmsg.SASLHandshakeRequest) Result {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.ErrorCode = kerr.IllegalSaslState.Code
	resp.SupportedMechanisms = []string{}
	return Result{Response: resp}
}

func (*Handlers) handleSASLAuthenticate(_ context.Context, _ *Request, req *kmsg.SASLAuthenticateRequest) Result {
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	text := "SaslAuthenticate request received after successful authentication"
	resp.ErrorCode = kerr.IllegalSaslState.Code
	resp.ErrorMessage = &text
	resp.SASLAuthBytes = []byte{}
	return Result{Response: resp}
}

// handleDescribeUserScramCredentials serves DescribeUserScramCredentials v0. A request without
// users describes all of them. A user that is listed twice or has no credentials gets an error
// entry.
func (h *Handlers) handleDescribeUserScramCredentials(
	_ context.Context, _ *Request, req *kmsg.DescribeUserSCRAMCredentialsRequest,
) Result {
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	none := "" // Kafka returns an empty message on success.
	resp.ErrorMessage = &none
	resp.Results = []kmsg.DescribeUserSCRAMCredentialsResponseResult{}

	found := map[string][]kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
	for c := range h.Image().ScramCredentials() {
		found[c.Name] = append(found[c.Name], kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
			Mechanism:  c.Mechanism,
			Iterations: c.Iterations,
		})
	}

	counts := map[string]int{}
	names := []string{}
	for _, u := range req.Users {
		counts[u.Name]++
		if counts[u.Name] == 1 {
			names = append(names, u.Name)
		}
	}

	if len(req.Users) == 0 {
		names = slices.AppendSeq(names, maps.Keys(found))
		slices.Sort(names)
	}

	for _, name := range names {
		result := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name, CredentialInfos: found[name]}
		slices.SortFunc(result.CredentialInfos,
			func(a, b kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo) int {
				return cmp.Compare(a.Mechanism, b.Mechanism)
			})
		text := ""
		switch {
		case counts[name] > 1:
			result.ErrorCode = kerr.DuplicateResource.Code
			result.CredentialInfos = nil
			text = "Cannot describe SCRAM credentials for the same user twice in a single request: " + name
		case found[name] == nil:
			result.ErrorCode = kerr.ResourceNotFound.Code
			text = "Attempt to describe a user credential that does not exist: " + name
		}
		result.ErrorMessage = &text
		resp.Results = append(resp.Results, result)
	}
	return Result{Response: resp}
}

// handleAlterUserScramCredentials serves AlterUserScramCredentials v0 by forwarding it to the
// controller.
func (h *Handlers) handleAlterUserScramCredentials(
	ctx context.Context, r *Request, req *kmsg.AlterUserSCRAMCredentialsRequest,
) Result {
	if !r.authorizeCluster(opAlter) {
		return Result{Response: alterScramErrorResponse(req, authorizationError(resourceCluster))}
	}
	controllerResp, failed := forward(ctx, h, r, req)
	if failed != nil {
		return Result{Response: alterScramErrorResponse(req, failed)}
	}
	h.auditScramChanges(r, req, controllerResp)
	return Result{Response: controllerResp}
}

// alterScramErrorResponse returns a response that fails each deletion and upsertion with apiErr.
func alterScramErrorResponse(req *kmsg.AlterUserSCRAMCredentialsRequest, apiErr *apiError) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	resp.Results = []kmsg.AlterUserSCRAMCredentialsResponseResult{}
	reject := func(name string) {
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{
			User:         name,
			ErrorCode:    apiErr.Code.Code,
			ErrorMessage: apiErr.Message(),
		})
	}
	for _, d := range req.Deletions {
		reject(d.Name)
	}
	for _, u := range req.Upsertions {
		reject(u.Name)
	}
	return resp
}

// auditScramChanges logs the credentials that the controller changed.
func (h *Handlers) auditScramChanges(
	r *Request, req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse,
) {
	client := r.client()
	changed := map[string]bool{}
	for _, result := range resp.Results {
		changed[result.User] = result.ErrorCode == 0
	}
	names := map[int8]string{metadata.ScramSHA256: security.ScramSHA256, metadata.ScramSHA512: security.ScramSHA512}
	for _, d := range req.Deletions {
		if changed[d.Name] {
			h.Audit.LogEvent(&client, "SCRAM credential deleted", "user", d.Name, "mechanism", names[d.Mechanism])
		}
	}
	for _, u := range req.Upsertions {
		if changed[u.Name] {
			h.Audit.LogEvent(&client, "SCRAM credential set", "user", u.Name, "mechanism", names[u.Mechanism])
		}
	}
}
