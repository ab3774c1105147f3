package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// Iterations that a new credential may have.
const (
	leastIterations = 4096
	mostIterations  = 16384
)

// alterUserScramCredentials deletes and sets credentials, each user by itself. A user may come once, even with two mechanisms.
func (*Machine) alterUserScramCredentials(v View, req *kmsg.AlterUserSCRAMCredentialsRequest) (records []metadata.Record, _ *kmsg.AlterUserSCRAMCredentialsResponse) {
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	resp.Results = []kmsg.AlterUserSCRAMCredentialsResponseResult{}
	times := map[string]int{}
	for _, d := range req.Deletions {
		times[d.Name]++
	}
	for _, u := range req.Upsertions {
		times[u.Name]++
	}
	answered := map[string]bool{}
	answer := func(name string, refused *refusal, record metadata.Record) {
		if answered[name] {
			return
		}
		answered[name] = true
		if times[name] > 1 {
			refused = protocol.Refuse(kerr.DuplicateResource, "A user credential cannot be altered twice in the same request")
		}
		result := kmsg.AlterUserSCRAMCredentialsResponseResult{User: name}
		if refused != nil {
			result.ErrorCode, result.ErrorMessage = refused.Code.Code, &refused.Text
		} else {
			records = append(records, record)
		}
		resp.Results = append(resp.Results, result)
	}
	for _, d := range req.Deletions {
		refused := checkScramUser(d.Name, d.Mechanism)
		if refused == nil && v.Image.ScramCredential(d.Mechanism, d.Name) == nil {
			refused = protocol.Refuse(kerr.ResourceNotFound, "Attempt to delete a user credential that does not exist")
		}
		answer(d.Name, refused, &metadata.RemoveUserScramCredentialRecord{Name: d.Name, Mechanism: d.Mechanism})
	}
	for _, u := range req.Upsertions {
		refused := checkScramUser(u.Name, u.Mechanism)
		switch {
		case refused != nil:
		case u.Iterations < leastIterations:
			refused = protocol.Refuse(kerr.UnacceptableCredential, "Too few iterations")
		case u.Iterations > mostIterations:
			refused = protocol.Refuse(kerr.UnacceptableCredential, "Too many iterations")
		}
		answer(u.Name, refused, metadata.NewScramCredential(u.Name, u.Mechanism, u.Salt, u.SaltedPassword, u.Iterations))
	}
	return records, resp
}

func checkScramUser(name string, mechanism int8) *refusal {
	switch {
	case name == "":
		return protocol.Refuse(kerr.UnacceptableCredential, "Username must not be empty")
	case mechanism != metadata.ScramSHA256 && mechanism != metadata.ScramSHA512:
		return protocol.Refuse(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	}
	return nil
}
