package membudget

import (
	"log/slog"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSharesAddUpToBudget(t *testing.T) {
	total := 0
	for u := range useCount {
		require.Positive(t, Budget(1000).Share(u), u.String())
		total += Budget(1000).Share(u)
	}
	require.Equal(t, 1000, total)
}

func TestAccountKeepsCapacityForOtherClients(t *testing.T) {
	a := Budget(1<<30).NewAccount(Groups, slog.New(slog.DiscardHandler))
	part, limit := a.NewPart(), float64(a.usage.Limit)
	fill := func(client func(i int) Client) float64 {
		for i := range 20_000 {
			part.Reserve(client(i), 10_000)
		}
		return float64(a.usage.Used) / limit
	}
	require.InDelta(t, 0.5, fill(func(int) Client { return Client{"a", "flood"} }), 0.01)
	require.InDelta(t, 0.75, fill(func(i int) Client { return Client{"a", strconv.Itoa(i)} }), 0.01)
	require.InDelta(t, 0.999, fill(func(i int) Client { return Client{strconv.Itoa(i), ""} }), 0.001)
	require.True(t, part.Reserve(Client{"a", "flood"}, 0), "requests that add no state must succeed")
	part.Set(0)
	require.True(t, part.Reserve(Client{"a", "flood"}, 10_000))
}
