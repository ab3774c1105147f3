package handlers

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// Without a limit, a 1 KB regex against 32 KB IDs takes minutes.
func TestListTransactionsLimitsRegexCost(t *testing.T) {
	match := func(pattern string, ids ...string) *kmsg.ListTransactionsResponse {
		resp := kmsg.NewPtrListTransactionsResponse()
		for _, id := range ids {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: id,
			})
		}
		p, err := groupcoord.ParsePattern(pattern)
		require.NoError(t, err)
		filterTransactionsByRegex(t.Context(), "", resp, p)
		return resp
	}
	found := match("a|b.*", "a", "ab", "bc")
	require.Zero(t, found.ErrorCode)
	require.Len(t, found.TransactionStates, 2)
	require.Equal(t, "bc", found.TransactionStates[1].TransactionalID)

	costly := match("(.{1,100}x){1,10}", slices.Repeat([]string{strings.Repeat("a", 32_000)}, 10)...)
	require.Equal(t, kerr.InvalidRegularExpression.Code, costly.ErrorCode)
	_, err := groupcoord.ParsePattern("(" + strings.Repeat("a", 1000) + "){1,1000}")
	require.Error(t, err)

	other, err := groupcoord.ParsePattern("(.?){999}")
	require.NoError(t, err)
	end, err := other.AcquirePermit(t.Context(), "")
	require.NoError(t, err)
	defer end()
	require.Equal(t, kerr.CoordinatorLoadInProgress.Code, match("(a?){999}", "aa").ErrorCode,
		"a permit timeout must be retriable")
}
