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

// Tokens need no right, and every node keeps them in memory and on its disk.
func TestOneClientCannotFillTheMetadataWithTokens(t *testing.T) {
	s := newStory(t)
	s.static = map[string]string{"delegation.token.secret.key": "secret"}
	s.asks = Caller{Principal: "User:a"}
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
	for i := range mostTokens {
		tokens = append(tokens, &metadata.DelegationTokenRecord{TokenID: strconv.Itoa(i), Owner: "User:a", Requester: "User:a", Renewers: []string{}})
	}
	s.apply(t, tokens)
	require.Equal(t, kerr.PolicyViolation.Code, create("b"))
	s.asks.Principal = "User:b"
	require.Zero(t, create("b"), "others may go on")
}
