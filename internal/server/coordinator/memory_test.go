package coordinator

import (
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/membudget"
)

func TestMemoryMeterCompactsStateAfterRemovals(t *testing.T) {
	account := membudget.NewPool(1<<30, slog.New(slog.DiscardHandler)).Account(membudget.Groups)
	meter := MemoryMeter{Part: account.NewPart()}
	now := time.Unix(0, 0)
	compactions := 0
	step := func(reserved, size int) {
		require.True(t, meter.Reserve(membudget.Client{}, "g", reserved))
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

func TestMemoryMeterKeepsFloodAttributedDuringTurnoverOfOtherClients(t *testing.T) {
	const size = 100_000
	account := membudget.NewPool(1<<24, slog.New(slog.DiscardHandler)).Account(membudget.Groups)
	meter := MemoryMeter{Part: account.NewPart()}
	flooder := membudget.Client{Host: "a", ID: "flood"}
	ordinary := membudget.Client{Host: "a", ID: "ordinary"}
	now := time.Unix(0, 0)
	flooded := 0
	for range 500 {
		for meter.Reserve(flooder, strconv.Itoa(flooded), size) {
			flooded++
		}
		require.True(t, meter.Reserve(ordinary, "short-lived", size))
		for range 2 {
			now = now.Add(time.Minute)
			meter.Update(now, func() (n int) {
				for i := range flooded {
					n += meter.Attribute(strconv.Itoa(i), size)
				}
				return n
			}, func() {})
		}
	}
	require.InDelta(t, 2.0/3, float64(account.Used())/float64(account.Limit()), 0.02)
	require.False(t, meter.Reserve(ordinary, "0", size), "the flooder's resources are limited whoever grows them")
	require.LessOrEqual(t, len(meter.holders), flooded+1)
}

func TestMemoryMeterLimitsBurstOfUnderestimatedRequests(t *testing.T) {
	const estimate, actual = 10_000, 30_000
	account := membudget.NewPool(1<<28, slog.New(slog.DiscardHandler)).Account(membudget.Groups)
	meter := MemoryMeter{Part: account.NewPart()}
	now := time.Unix(0, 0)
	size := 0
	measure := func() int { return meter.Attribute("g", size) }
	meter.Update(now, measure, func() {})
	for meter.Reserve(membudget.Client{ID: "flood"}, "g", estimate) {
		meter.Update(now, measure, func() {})
		size += actual
	}
	for later := now.Add(time.Hour); meter.Deadline(later) != later; {
		meter.Update(meter.Deadline(later), measure, func() {})
	}
	require.EqualValues(t, size, account.Used())
	require.True(t, meter.Reserve(membudget.Client{ID: "ordinary"}, "other", estimate))
}
