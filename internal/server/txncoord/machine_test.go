package txncoord

import (
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
)

// machineHarness drives a Machine and keeps its log so that it can be reloaded.
type machineHarness struct {
	t         *testing.T
	m         *Machine
	now       time.Time
	log       []coordinator.Record
	token     coordinator.Token
	nextID    int64
	level     int16
	actions   []writeMarkersAction
	responses map[coordinator.Token]any
}

func newMachineHarness(t *testing.T) *machineHarness {
	b := &machineHarness{t: t, level: 2, now: time.UnixMilli(1_000_000), responses: map[coordinator.Token]any{}}
	b.m = NewMachine(b.settings())
	b.applyResult(b.m.OnLoaded(b.now))
	return b
}

func (b *machineHarness) settings() Settings {
	return Settings{
		Expiration: time.Hour, ExpiryInterval: time.Minute, MaxBatchBytes: func() int { return 1 << 20 },
		TransactionVersion: func() int16 { return b.level },
		NextProducerID:     func() (int64, bool) { b.nextID++; return b.nextID - 1, true },
	}
}

// applyResult processes a step's result as a shard would.
func (b *machineHarness) applyResult(o coordinator.Result) {
	for _, r := range o.Records {
		require.NoError(b.t, b.m.Replay(int64(len(b.log)), -1, r))
		b.log = append(b.log, r)
	}
	for _, r := range o.Replies {
		b.responses[r.Token] = r.Response
	}
	for _, a := range o.Actions {
		b.actions = append(b.actions, a.(writeMarkersAction))
	}
}

// crash reloads the state machine from the log, dropping the waiting requests.
func (b *machineHarness) crash() {
	before := b.m.byID
	b.m, b.actions = NewMachine(b.settings()), nil
	for i, r := range b.log {
		require.NoError(b.t, b.m.Replay(int64(i), -1, r))
	}
	require.Len(b.t, b.m.byID, len(before))
	for id, t := range before {
		got := b.m.byID[id]
		want, have := *t, *got
		want.waiting, want.lastEpoch, have.lastEpoch = nil, 0, 0
		want.timer = coordinator.Deadline{}
		want.deadline = time.Time{}
		if len(want.partitions) == 0 {
			want.partitions, have.partitions = nil, nil
		}
		require.Equal(b.t, want, have, "replaying the log must reproduce the in-memory state")
	}
	b.applyResult(b.m.OnLoaded(b.now))
}

func (b *machineHarness) initProducerID(r InitProducerIDRequest) any {
	b.token++
	b.applyResult(b.m.InitProducerID(b.now, b.token, r))
	return b.responses[b.token]
}

func (b *machineHarness) addPartitions(r AddPartitionsRequest) any {
	b.token++
	b.applyResult(b.m.AddPartitions(b.now, b.token, r))
	return b.responses[b.token]
}

func (b *machineHarness) endTxn(r EndTxnRequest) any {
	b.token++
	b.applyResult(b.m.EndTxn(b.now, b.token, r))
	return b.responses[b.token]
}

// completeMarkers reports the oldest pending markers as written.
func (b *machineHarness) completeMarkers() {
	a := b.actions[0]
	b.actions = b.actions[1:]
	b.token++
	b.applyResult(b.m.OnMarkersWritten(b.now, b.token, a))
}

func (b *machineHarness) advanceToNextDeadline() {
	b.now = b.m.NextDeadline()
	b.applyResult(b.m.Tick(b.now))
}

var (
	newProducerRequest = InitProducerIDRequest{TransactionalID: "t", TimeoutMs: 60000, ProducerID: -1, Epoch: -1}
	testPartitions     = []TopicPartition{{"a", 0}, {"b", 3}}
)

func TestAddPartitionsWaitsForPreviousMarkers(t *testing.T) {
	b := newMachineHarness(t)
	require.Equal(t, ProducerIDAndEpoch{}, b.initProducerID(newProducerRequest))
	require.Equal(t, AddPartitionsResult{}, b.addPartitions(AddPartitionsRequest{
		TransactionalID: "t",
		Version:         2,
		Partitions:      testPartitions,
	}))
	require.Equal(t, ProducerIDAndEpoch{Epoch: 1}, b.endTxn(EndTxnRequest{
		TransactionalID: "t",
		Commit:          true,
		TransactionV2:   true,
	}))
	require.Equal(t, []writeMarkersAction{{
		id:         "t",
		epoch:      1,
		commit:     true,
		version:    2,
		startedMs:  b.now.UnixMilli(),
		partitions: testPartitions,
	}}, b.actions)
	require.Nil(t,
		b.addPartitions(AddPartitionsRequest{
			TransactionalID: "t",
			Epoch:           1,
			Version:         2,
			Partitions:      testPartitions[:1],
		}),
		"the request must wait for the markers")
	waiting := b.token
	b.completeMarkers()
	require.Equal(t, AddPartitionsResult{}, b.responses[waiting])
	require.Equal(t, Ongoing, b.m.byID["t"].state)
	require.Equal(t, ProducerIDAndEpoch{Epoch: 2}, b.endTxn(EndTxnRequest{
		TransactionalID: "t",
		Epoch:           1,
		TransactionV2:   true,
	}))
	require.Nil(t, b.addPartitions(AddPartitionsRequest{
		TransactionalID: "t",
		Epoch:           2,
		Version:         2,
		Partitions:      testPartitions,
	}))
	b.advanceToNextDeadline()
	require.Equal(t, AddPartitionsResult{Code: kerr.ConcurrentTransactions}, b.responses[b.token],
		"the wait must time out")
}

func TestStaleMarkerCompletionIsIgnored(t *testing.T) {
	b := newMachineHarness(t)
	b.initProducerID(newProducerRequest)
	b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Version: 2, Partitions: testPartitions})
	b.endTxn(EndTxnRequest{TransactionalID: "t", Commit: true, TransactionV2: true})
	before := b.actions[0]
	before.epoch--
	b.applyResult(b.m.OnMarkersWritten(b.now, 99, before))
	require.Equal(t, PrepareCommit, b.m.byID["t"].state)
	b.applyResult(b.m.OnMarkersWritten(b.now, 99, b.actions[0]))
	require.Equal(t, CompleteCommit, b.m.byID["t"].state)
}

func TestTransactionAbortsOnTimeout(t *testing.T) {
	for _, version := range []int16{0, 2} {
		b := newMachineHarness(t)
		b.initProducerID(newProducerRequest)
		start := b.now
		b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Version: version, Partitions: testPartitions})
		b.crash()
		b.advanceToNextDeadline()
		require.Equal(t, start.Add(time.Minute), b.now)
		require.Len(t, b.actions, 1)
		require.False(t, b.actions[0].commit)
		require.EqualValues(t, 1, b.actions[0].epoch)
		code := map[int16]*kerr.Error{0: kerr.ProducerFenced, 2: kerr.InvalidTxnState}[version]
		require.Equal(t, errorResult(code), b.endTxn(EndTxnRequest{
			TransactionalID: "t",
			Commit:          true,
			TransactionV2:   version == 2,
		}))
		b.completeMarkers()
		require.Equal(t, CompleteAbort, b.m.byID["t"].state)
	}
}

func TestInitProducerIDAbortsOngoingTransaction(t *testing.T) {
	b := newMachineHarness(t)
	b.initProducerID(newProducerRequest)
	b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Version: 2, Partitions: testPartitions})
	require.Nil(t, b.initProducerID(newProducerRequest), "InitProducerId must wait for the abort")
	second := b.token
	b.completeMarkers()
	require.Equal(t, ProducerIDAndEpoch{Epoch: 2}, b.responses[second])
	require.Equal(t, AddPartitionsResult{Code: kerr.ProducerFenced}, b.addPartitions(AddPartitionsRequest{
		TransactionalID: "t",
		Version:         2,
		Partitions:      testPartitions,
	}))
}

func TestExhaustedEpochRotatesProducerID(t *testing.T) {
	b := newMachineHarness(t)
	b.initProducerID(newProducerRequest)
	b.m.byID["t"].epoch = exhaustedEpoch
	b.addPartitions(AddPartitionsRequest{
		TransactionalID: "t",
		Epoch:           exhaustedEpoch,
		Version:         2,
		Partitions:      testPartitions,
	})
	request := EndTxnRequest{TransactionalID: "t", Epoch: exhaustedEpoch, Commit: true, TransactionV2: true}
	b.nextID = 77
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 77}, b.endTxn(request))
	require.Equal(t, int16(32767), b.actions[0].epoch)
	require.Nil(t,
		b.addPartitions(AddPartitionsRequest{
			TransactionalID: "t",
			ProducerID:      77,
			Version:         2,
			Partitions:      testPartitions,
		}),
		"the next transaction waits")
	waiting := b.token
	b.crash()
	b.completeMarkers()
	require.Nil(t, b.responses[waiting], "waiting requests must not survive a reload")
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 77}, b.endTxn(request), "a retry must return the same result")
	require.Equal(t, errorResult(kerr.InvalidTxnState), b.endTxn(EndTxnRequest{
		TransactionalID: "t",
		Epoch:           exhaustedEpoch,
		TransactionV2:   true,
	}))
}

func TestClockJumpDoesNotMoveTransactionTimeout(t *testing.T) {
	for _, jump := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		b := newMachineHarness(t)
		b.initProducerID(newProducerRequest)
		start := b.now
		b.m.settings.Timestamp = func(now time.Time) int64 { return now.Add(jump).UnixMilli() }
		b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Version: 2, Partitions: testPartitions})
		require.Equal(t, start.Add(jump).UnixMilli(), b.m.byID["t"].startedMs)
		require.Equal(t, start.Add(jump).UnixMilli(), b.m.byID["t"].updatedMs)
		b.m.settings.Timestamp = nil
		b.advanceToNextDeadline()
		require.Equal(t, start.Add(time.Minute), b.now)
		require.Equal(t, PrepareAbort, b.m.byID["t"].state)
	}
}

func TestIdleTransactionalIDExpires(t *testing.T) {
	b := newMachineHarness(t)
	b.initProducerID(newProducerRequest)
	for b.now.Before(time.UnixMilli(1_000_000).Add(time.Hour)) {
		require.Contains(t, b.m.byID, "t")
		b.advanceToNextDeadline()
	}
	require.Empty(t, b.m.byID)
	require.Nil(t, b.log[len(b.log)-1].Value)
	b.crash()
	require.Equal(t, errorResult(kerr.InvalidProducerIDMapping), b.endTxn(EndTxnRequest{
		TransactionalID: "t",
		TransactionV2:   true,
	}))
}

func TestUntrustedClockSuspendsTransactionalIDExpiry(t *testing.T) {
	b := newMachineHarness(t)
	b.initProducerID(newProducerRequest)
	for _, trusted := range []bool{false, true} {
		b.m.settings.IsClockTrusted = func() bool { return trusted }
		b.now = b.now.Add(2 * time.Hour)
		b.applyResult(b.m.Tick(b.now))
		require.Equal(t, trusted, len(b.m.byID) == 0)
	}
}

// Random producers run against a state machine that crashes at random. All markers for an epoch
// must agree, and every transaction must complete once the producers stop.
func TestTransactionOutcomeSurvivesCrashes(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		b := newMachineHarness(t)
		type key struct {
			pid   int64
			epoch int16
		}
		decided := map[key]bool{}
		seen := 0
		checkMarkers := func() {
			for _, a := range b.actions[min(seen, len(b.actions)):] {
				k := key{a.producerID, a.epoch}
				before, ok := decided[k]
				require.True(t, !ok || before == a.commit, "seed %d: %v was decided twice", seed, k)
				decided[k] = a.commit
			}
			seen = len(b.actions)
		}
		have := ProducerIDAndEpoch{ProducerID: -1, Epoch: -1}
		for range 200 {
			switch rng.IntN(8) {
			case 0:
				if got, ok := b.initProducerID(newProducerRequest).(ProducerIDAndEpoch); ok && got.Code == nil {
					have = got
				}
			case 1, 2, 3:
				b.addPartitions(AddPartitionsRequest{
					TransactionalID: "t",
					ProducerID:      have.ProducerID,
					Epoch:           have.Epoch,
					Version:         2,
					Partitions:      testPartitions[:1+rng.IntN(2)],
				})
			case 4:
				commit := rng.IntN(2) == 0
				got, ok := b.endTxn(EndTxnRequest{
					TransactionalID: "t",
					ProducerID:      have.ProducerID,
					Epoch:           have.Epoch,
					Commit:          commit,
					TransactionV2:   true,
				}).(ProducerIDAndEpoch)
				if ok && got.Code == nil {
					checkMarkers()
					have = got
				}
			case 5:
				if len(b.actions) > 0 {
					checkMarkers()
					b.completeMarkers()
					seen = len(b.actions)
				}
			case 6:
				b.advanceToNextDeadline()
			case 7:
				checkMarkers()
				b.crash()
				seen = 0
			}
			checkMarkers()
		}
		for range 20 {
			for len(b.actions) > 0 {
				b.completeMarkers()
			}
			b.advanceToNextDeadline()
		}
		for _, entry := range b.m.byID {
			require.True(t, entry.state.isIdle(), "seed %d: transaction is stuck in state %v", seed, entry.state)
		}
	}
}

func TestReplayRejectsMalformedRecords(t *testing.T) {
	m := NewMachine(newMachineHarness(t).settings())
	valid := (&transaction{
		id:             "t",
		state:          Ongoing,
		partitions:     []TopicPartition{{"a", 1}},
		nextProducerID: 5,
		version:        2,
	}).toRecord(2)
	require.NoError(t, m.Replay(0, -1, valid))
	for i := range valid.Value {
		require.Error(t, m.Replay(0, -1, coordinator.Record{Key: valid.Key, Value: valid.Value[:i]}), "%d bytes", i)
	}
	bomb := append(append([]byte(nil), valid.Value[:17]...), 0xff, 0xff, 0xff, 0xff, 0x0f)
	require.Error(t, m.Replay(0, -1, coordinator.Record{Key: valid.Key, Value: append(bomb, make([]byte, 16)...)}))
	require.Error(t, m.Replay(0, -1, coordinator.Record{Key: []byte{0, 1, 0, 0}, Value: valid.Value}))
}

func TestTransactionsReuseOneTimer(t *testing.T) {
	b := newMachineHarness(t)
	b.initProducerID(newProducerRequest)
	for n := range int16(1000) {
		b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Epoch: n, Version: 2, Partitions: testPartitions})
		b.endTxn(EndTxnRequest{TransactionalID: "t", Epoch: n, Commit: true, TransactionV2: true})
		b.completeMarkers()
	}
	require.Equal(t, b.m.byID["t"].timer.At(), b.m.timers.Next())
	start := b.now.Add(time.Second)
	b.now = start
	b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Epoch: 1000, Version: 2, Partitions: testPartitions})
	for len(b.actions) == 0 {
		b.advanceToNextDeadline()
	}
	require.Equal(t, start.Add(time.Minute), b.now)
}

// With transaction.version 0 and 1, a producer adds each partition on its first write.
func BenchmarkPartitionsAddedOneByOne(b *testing.B) {
	for b.Loop() {
		m := newMachineHarness(&testing.T{})
		m.initProducerID(newProducerRequest)
		for p := range int32(10_000) {
			got := m.addPartitions(AddPartitionsRequest{
				TransactionalID: "t",
				Version:         1,
				Partitions:      []TopicPartition{{"a", p}},
			}).(AddPartitionsResult)
			if got.Code != nil {
				b.Fatal(got)
			}
			m.log = m.log[:0]
		}
	}
}

func TestTaskLockGetsTransactionalIDAboveMemoryLimit(t *testing.T) {
	b := newMachineHarness(t)
	account := membudget.NewPool(1<<30, slog.New(slog.DiscardHandler)).Account(membudget.Transactions)
	account.Add(2 * account.Limit())
	b.m.meter.Part = account.NewPart()
	for id, admitted := range map[string]bool{"minikafka.lock.user": false, "minikafka.lock.minikafka.apply": true} {
		b.initProducerID(InitProducerIDRequest{TransactionalID: id, TimeoutMs: 1000})
		require.Equal(t, admitted, b.m.byID[id] != nil, id)
	}
}
