package membudget

import (
	"log/slog"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

const testBudget = 1 << 30

func newTestPool() *Pool { return NewPool(testBudget, slog.New(slog.DiscardHandler)) }

// flood reserves memory for client until it is rejected.
func flood(a *Account, client Client) {
	for part, ok := a.NewPart(), true; ok; {
		ok = part.Reserve(client, 10_000)
	}
}

func TestAccountRejectsLargestHoldersFirst(t *testing.T) {
	a := newTestPool().Account(Groups)
	part, limit := a.NewPart(), float64(a.Limit())
	fill := func(client func(i int) Client) float64 {
		for i := range 30_000 {
			part.Reserve(client(i), 10_000)
		}
		return float64(a.Used()) / limit
	}
	require.InDelta(t, 2.0/3, fill(func(int) Client { return Client{"a", "flood"} }), 0.01)
	require.Equal(t, `client "flood" at a`, a.Usage().Holder)
	require.InDelta(t, 24.0/25, fill(func(i int) Client { return Client{"a", strconv.Itoa(i)} }), 0.01)
	require.InDelta(t, 0.999, fill(func(i int) Client { return Client{strconv.Itoa(i), ""} }), 0.002)
	require.True(t, part.Reserve(Client{"a", "flood"}, 0), "requests that add no state must succeed")
	part.Set(0, nil)
	require.True(t, part.Reserve(Client{"a", "flood"}, 10_000))
}

func TestFloodsOfAllUsesLeaveMemoryForSmallHolders(t *testing.T) {
	p := newTestPool()
	for u := Groups; u < useCount; u++ {
		flood(p.Account(u), Client{"a", "flood"})
	}
	connections := p.Account(Connections)
	connections.Add(connections.Limit())
	require.Positive(t, p.free())
	require.True(t, p.IsUnderPressure())
	require.EqualValues(t, testBudget*minConnectionPercent/100, p.Account(Handshakes).Limit())
	for u := Groups; u < useCount; u++ {
		require.True(t, p.Account(u).Admits(1<<20, 10_000), u.String())
	}
}

func TestFloodsOfAllUsesLeaveMemoryForOtherClientsOfTheHost(t *testing.T) {
	p := newTestPool()
	for u := Groups; u < useCount; u++ {
		flood(p.Account(u), Client{"a", "flood"})
	}
	p.Account(Metadata).Add(testBudget / 200) // The last admitted request can exceed the limit.
	for u := Groups; u < useCount; u++ {
		require.True(t, p.Account(u).NewPart().Reserve(Client{"a", "other"}, 10_000), u.String())
	}
}

func TestStateFloodDoesNotDisplaceConnections(t *testing.T) {
	p := newTestPool()
	connections := p.Account(Connections)
	connections.Add(testBudget * 4 / 10)
	p.Account(Handshakes).Add(p.Account(Handshakes).Limit())
	flood(p.Account(Groups), Client{"a", "flood"})
	require.Positive(t, p.Account(Groups).Used())
	require.LessOrEqual(t, connections.Used(), connections.Limit())
}

func TestAdmittedStateFitsAfterFailover(t *testing.T) {
	const replicas = 3
	p := newTestPool()
	inherited := int64(0)
	for _, u := range []Use{Groups, Transactions} {
		a := p.Account(u)
		a.SetFailoverFactor(replicas)
		for i := range 100 {
			flood(a, Client{Host: strconv.Itoa(i)})
		}
		inherited += replicas * a.Used()
	}
	require.LessOrEqual(t, inherited, p.percent(statePercent))
	require.Greater(t, inherited, p.percent(statePercent)*3/4)
}

func TestNilPoolHasNoLimit(t *testing.T) {
	p := NewPool(0, nil)
	require.Zero(t, testing.AllocsPerRun(10, func() {
		if p.IsUnderPressure() || p.Usage() != nil || !p.Account(Groups).NewPart().Reserve(Client{}, 1<<30) {
			t.Error("a nil pool has limited memory")
		}
	}))
}

func TestBuffersBorrowFreeMemoryWithinBudget(t *testing.T) {
	p := newTestPool()
	scaled := p.budget.Share(Frames + Requests + Responses + fetchSessions)
	fixed := p.budget.Share(Decompression + Quotas + Cleaner + HTTP)
	require.Equal(t, 2*scaled, p.Scale(scaled))
	for connections := p.Account(Connections); p.free() > 0; connections.Add(testBudget / 100) {
		require.Less(t, int(connections.Used())+p.Scale(scaled)+fixed, testBudget)
	}
	require.Equal(t, scaled/2, p.Scale(scaled))
}

func TestOverdrawnStateIsExhaustedBeforeItEvictsConnections(t *testing.T) {
	for _, percent := range []int64{0, 10, 25} {
		p := newTestPool()
		connections := p.Account(Connections)
		connections.Add(p.percent(percent))
		producers := p.Account(Producers)
		limit := producers.Limit()
		for !producers.IsExhausted() {
			producers.Add(testBudget / 1000)
		}
		require.GreaterOrEqual(t, producers.Used(), 2*limit-testBudget/1000)
		require.LessOrEqual(t, connections.Used(), connections.Limit())
	}
}

func TestFloodRejectsNoClientWithTheSameHash(t *testing.T) {
	a := newTestPool().Account(Groups)
	flood(a, Client{"a", "flood"})
	part := a.NewPart()
	for i := range 20 * ownerBuckets {
		require.True(t, part.Reserve(Client{"a", strconv.Itoa(i)}, 100))
	}
	require.False(t, part.Reserve(Client{"a", "flood"}, 10_000))
}

func TestUnloadedPartReleasesItsGuarantees(t *testing.T) {
	p := newTestPool()
	unloaded := p.Account(Groups).NewPart()
	other := p.Account(Groups).NewPart()
	require.True(t, unloaded.ReserveGuaranteed(Members, Holder{}, p.guaranteeLimit(Members)))
	require.False(t, other.ReserveGuaranteed(Members, Holder{}, 1))
	require.True(t, other.ReserveGuaranteed(Tasks, Holder{}, 1))
	unloaded.Set(0, nil)
	require.True(t, other.ReserveGuaranteed(Members, Holder{}, 1))
}
