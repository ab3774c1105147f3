package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/userspec"
	"minikafka/protocol"
)

// Bounds on the iteration count of a new SCRAM credential.
const (
	minScramIterations = 4096
	maxScramIterations = 16384
)

// alterUserScramCredentials deletes and upserts SCRAM credentials. Each user succeeds or fails
// independently and may appear only once per request, even with different mechanisms.
func (*Machine) alterUserScramCredentials(
	v View, req *kmsg.AlterUserSCRAMCredentialsRequest,
) (records []metadata.Record, _ *kmsg.AlterUserSCRAMCredentialsResponse) {
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	resp.Results = []kmsg.AlterUserSCRAMCredentialsResponseResult{}
	occurrences := map[string]int{}
	for _, d := range req.Deletions {
		occurrences[d.Name]++
	}
	for _, u := range req.Upsertions {
		occurrences[u.Name]++
	}

	// addResult reports a user's first entry, and keeps its record if it is valid.
	hasResult := map[string]bool{}
	addResult := func(name string, apiErr *apiError, record metadata.Record) {
		if hasResult[name] {
			return
		}
		hasResult[name] = true
		// As in Kafka's ScramControlManager, an error in the user's first entry takes precedence.
		if apiErr == nil && occurrences[name] > 1 {
			apiErr = protocol.NewAPIError(
				kerr.DuplicateResource, "A user credential cannot be altered twice in the same request",
			)
		}
		result := kmsg.AlterUserSCRAMCredentialsResponseResult{User: name}
		if apiErr != nil {
			result.ErrorCode = apiErr.Code.Code
			result.ErrorMessage = &apiErr.Text
		} else {
			records = append(records, record)
		}
		resp.Results = append(resp.Results, result)
	}

	for _, d := range req.Deletions {
		apiErr := validateScramUser(d.Name, d.Mechanism)
		if apiErr == nil && v.Image.ScramCredential(d.Mechanism, d.Name) == nil {
			apiErr = protocol.NewAPIError(
				kerr.ResourceNotFound, "Attempt to delete a user credential that does not exist",
			)
		}
		addResult(d.Name, apiErr, &metadata.RemoveUserScramCredentialRecord{Name: d.Name, Mechanism: d.Mechanism})
	}
	for _, u := range req.Upsertions {
		apiErr := validateScramUser(u.Name, u.Mechanism)
		if apiErr == nil {
			apiErr = validateScramIterations(u.Iterations)
		}
		record := metadata.NewScramCredential(u.Name, u.Mechanism, u.Salt, u.SaltedPassword, u.Iterations)
		addResult(u.Name, apiErr, record)
	}
	return slices.Concat(records, removeReplacedPasswords(v, records), removeTokensOfDeletedUsers(v, records)), resp
}

// removeReplacedPasswords returns the records that delete the other half of a paired credential, of which
// changes replaces only one mechanism. The old password would otherwise still work with the other.
func removeReplacedPasswords(v View, changes []metadata.Record) (records []metadata.Record) {
	for _, change := range changes {
		r, ok := change.(*metadata.UserScramCredentialRecord)
		if !ok || userspec.IsPairedSalt(r.Salt) { // The client sets the other half in its next request.
			continue
		}
		other := v.Image.ScramCredential(otherScramMechanism(r.Mechanism), r.Name)
		if other != nil && userspec.IsPairedSalt(other.Salt) {
			records = append(records,
				&metadata.RemoveUserScramCredentialRecord{Name: r.Name, Mechanism: other.Mechanism})
		}
	}
	return records
}

func otherScramMechanism(mechanism int8) int8 {
	return metadata.ScramSHA256 + metadata.ScramSHA512 - mechanism
}

// removeTokensOfDeletedUsers returns the records that delete the delegation tokens owned or
// requested by users whose last SCRAM credential changes removes. Apache Kafka keeps such tokens,
// which lets a deleted user authenticate until they expire.
func removeTokensOfDeletedUsers(v View, changes []metadata.Record) (records []metadata.Record) {
	deleted := map[string]bool{}
	for _, change := range changes {
		if r, ok := change.(*metadata.RemoveUserScramCredentialRecord); ok {
			deleted["User:"+r.Name] = v.Image.ScramCredential(otherScramMechanism(r.Mechanism), r.Name) == nil
		}
	}
	if len(deleted) == 0 {
		return nil
	}
	for token := range v.Image.DelegationTokens() {
		if deleted[token.Owner] || deleted[token.Requester] {
			records = append(records, &metadata.RemoveDelegationTokenRecord{TokenID: token.TokenID})
		}
	}
	return records
}

func validateScramUser(name string, mechanism int8) *apiError {
	switch {
	case name == "":
		return protocol.NewAPIError(kerr.UnacceptableCredential, "Username must not be empty")
	case mechanism != metadata.ScramSHA256 && mechanism != metadata.ScramSHA512:
		return protocol.NewAPIError(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	}
	return nil
}

func validateScramIterations(iterations int32) *apiError {
	switch {
	case iterations < minScramIterations:
		return protocol.NewAPIError(kerr.UnacceptableCredential, "Too few iterations")
	case iterations > maxScramIterations:
		return protocol.NewAPIError(kerr.UnacceptableCredential, "Too many iterations")
	}
	return nil
}
