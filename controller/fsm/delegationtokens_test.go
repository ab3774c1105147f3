package fsm

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// Creating a delegation token requires no ACL, and every node stores each token in memory and on
// disk.
func TestCreateDelegationTokenEnforcesLimits(t *testing.T) {
	s := newScenario(t)
	s.static = map[string]string{"delegation.token.secret.key": "secret"}
	s.caller = Caller{Principal: "User:a"}
	create := func(renewer string) int16 {
		req := kmsg.NewPtrCreateDelegationTokenRequest()
		req.Renewers = []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "User", PrincipalName: renewer}}
		records, resp := s.machine.createDelegationToken(s.view(), req)
		require.Equal(t, resp.ErrorCode == 0, len(records) == 1)
		return resp.ErrorCode
	}
	require.Zero(t, create("b"))
	require.Equal(t, kerr.PolicyViolation.Code, create(strings.Repeat("b", 1<<20)))

	var tokens []metadata.Record
	for i := range maxTokensPerRequester {
		tokens = append(tokens, &metadata.DelegationTokenRecord{
			TokenID:   strconv.Itoa(i),
			Owner:     "User:a",
			Requester: "User:a",
			Renewers:  []string{},
		})
	}
	s.apply(t, tokens)
	require.Equal(t, kerr.PolicyViolation.Code, create("b"))
	s.caller.Principal = "User:b"
	require.Zero(t, create("b"), "the limit must not affect other principals")
}
