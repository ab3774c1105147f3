package fsm

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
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

func TestDelegationTokenTimestampsSaturate(t *testing.T) {
	s := newScenario(t)
	never := strconv.Itoa(math.MaxInt64)
	s.static = map[string]string{
		"delegation.token.secret.key":      "secret",
		"delegation.token.max.lifetime.ms": never,
		"delegation.token.expiry.time.ms":  never,
	}
	s.caller = Caller{Principal: "User:a"}
	view := func() View {
		v := s.view()
		v.WallTime = time.UnixMilli(1_700_000_000_000)
		return v
	}
	records, created := s.machine.createDelegationToken(view(), kmsg.NewPtrCreateDelegationTokenRequest())
	require.EqualValues(t, math.MaxInt64, created.MaxTimestamp)
	require.EqualValues(t, math.MaxInt64, created.ExpiryTimestamp)
	s.apply(t, records)
	s.caller.TokenID = created.TokenID

	_, renewed := s.machine.renewDelegationToken(view(), &kmsg.RenewDelegationTokenRequest{RenewTimeMillis: -1})
	require.EqualValues(t, math.MaxInt64, renewed.ExpiryTimestamp)
	_, expired := s.machine.expireDelegationToken(
		view(), &kmsg.ExpireDelegationTokenRequest{ExpiryPeriodMillis: math.MaxInt64})
	require.EqualValues(t, math.MaxInt64, expired.ExpiryTimestamp)
}
