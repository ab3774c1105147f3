package coordinator

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/membudget"
)

func TestMemoryMeterCompactsStateAfterRemovals(t *testing.T) {
	account := membudget.NewPool(1<<30, slog.New(slog.DiscardHandler)).Account(membudget.Groups)
	meter := MemoryMeter{Part: account.NewPart()}
	now := time.Unix(0, 0)
	compactions := 0
	step := func(reserved, size int) {
		require.True(t, meter.Reserve(membudget.Client{}, reserved))
		for range 2 {
			now = now.Add(time.Minute)
			meter.Update(now, func() int { return size }, func() { compactions++ })
		}
	}
	meter.Update(now, func() int { return 500 }, nil)
	require.EqualValues(t, 500, account.Used(), "loaded state must be charged immediately")
	step(500, 1000)
	require.Zero(t, compactions, "the state has only grown")
	for range 2 {
		step(100, 1000) // Entries that were added and removed between two measurements.
	}
	require.Zero(t, compactions)
	step(100, 1000)
	require.Equal(t, 1, compactions)
}
