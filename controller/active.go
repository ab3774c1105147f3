package controller

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
)

// active is what only the leader of the quorum has: the image with all that is proposed, and the decisions made on
// it. Its goroutine takes the changes that wait, decides each on the image that the ones before it make, and hands
// their records to the replica as one batch whenever that is free. So all that comes during an fdatasync shares the next.
type active struct {
	o       Options
	queue   <-chan *change
	reached *awaiting // the applier's
	failed  <-chan struct{}
	over    <-chan struct{} // closed when another node may lead; nil: none ever will

	epoch    int32            // of this leadership
	proposed *metadata.Replay // with what is proposed but not committed
	values   *config.Values   // of proposed's image
	next     int64            // offset of the next record
	group    group
	// controls are the control records of the change that was decided last.
	controls []metadata.ControlRecord
	// sessions of the brokers. expiry fires when the next may have ended.
	sessions *fsm.HeartbeatManager
	expiry   clock.Timer
	steady   clock.Clock // theirs
	stalled  func() bool // replica.stalled
	counts   *counts
	// balance fires when the controller looks for leaders that should be others, sweep when it looks for delegation tokens that have expired.
	balance, sweep clock.Timer

	batches chan<- proposal // to the replica
	idle    <-chan struct{} // the replica's, of this tenure
}

// never is longer than any timer runs.
const never = time.Duration(math.MaxInt64)

// group is the records that will be one batch, one raft entry, one CRC. What a crash tears is always the last batch
// of the log, however many changes it has.
type group struct {
	batch   protocol.Builder
	now     int64 // ms; Kafka wants one timestamp for all records of a batch
	changes int
}

func (g *group) full() bool { return g.changes >= maxGroupSize || g.batch.Size() >= maxGroupBytes }

// run decides until quit is closed and nothing waits any more, until another node leads, or until another part has failed.
func (a *active) run(quit <-chan struct{}) {
	a.expiry = a.steady.NewTimer(never)
	defer a.expiry.Stop()
	a.balance = a.o.Clock.NewTimer(a.balanceInterval())
	defer a.balance.Stop()
	a.sweep = a.o.Clock.NewTimer(a.sweepInterval())
	defer a.sweep.Stop()
	a.takeOwn(fsm.ReconcilePartitions)
	for {
		a.awaitExpiry()
		idle, queue := a.idle, a.queue
		if a.group.changes == 0 {
			idle = nil
		}
		if a.group.full() {
			queue = nil
		}
		select {
		case t := <-queue:
			a.take(t)
			a.takeWaiting()
		case <-idle:
			a.send()
		case <-a.expiry.C():
			a.takeWaiting() // there may be a heartbeat
			a.fenceSilent()
		case <-a.balance.C():
			a.balance.Reset(a.balanceInterval())
			a.takeOwn(fsm.BalanceLeaders)
		case <-a.sweep.C():
			a.sweep.Reset(a.sweepInterval())
			a.takeOwn(fsm.RemoveExpiredTokens)
		case <-quit:
			a.takeWaiting()
			if a.group.changes == 0 || !a.flush() {
				return
			}
		case <-a.over:
			return
		case <-a.failed:
			return
		}
	}
}

// takeWaiting takes what waits, as far as it fits into the group.
func (a *active) takeWaiting() {
	for !a.group.full() {
		select {
		case t := <-a.queue:
			a.take(t)
		default:
			return
		}
	}
}

// take decides one change and adds its records to the group. It is answered when every subscriber has them; one
// without records when they have all that it saw.
func (a *active) take(t *change) {
	records, err := a.decide(t)
	if err == nil && len(records) == 0 && t.atOnce {
		t.done <- nil
		return
	}
	for err == nil && t.divisible && len(records) > recordsPerEntry {
		if err = a.add(records[:recordsPerEntry]); err == nil && !a.flush() {
			err = errNotLeader // or this controller has ended
		}
		records = records[recordsPerEntry:]
	}
	if err == nil {
		err = a.add(records)
	}
	if err == nil && len(a.controls) > 0 && !a.addQuorum(a.controls) {
		t.done <- errNotLeader // or this controller has ended
		return
	}
	if err != nil {
		t.done <- err
		return
	}
	a.reached.add(a.next, a.epoch, t.done)
}

// decide asks the change what it writes. One that panics changes nothing, and must not end the controller of a whole cluster.
func (a *active) decide(t *change) (records []metadata.Record, err error) {
	t.deciding.Lock()
	defer t.deciding.Unlock()
	defer func() {
		if r := recover(); r != nil {
			a.counts.errors.Add(1)
			a.o.Logger.Error("panic while a change was decided", "panic", r, "stack", string(debug.Stack()))
			records, err = nil, kerr.UnknownServerError
		}
	}()
	switch {
	case t.givenUp:
		return nil, context.Canceled
	case !t.deadline.IsZero() && !a.steady.Now().Before(t.deadline):
		return nil, ErrTimedOut
	}
	return t.decide(a.view())
}

func (a *active) view() fsm.View {
	a.controls = nil
	return fsm.View{
		Image: a.proposed.Image(), NextOffset: a.next, Config: a.values, Heartbeats: a.sessions, Now: a.steady.Now(), WallTime: a.o.Clock.Now(), ControlRecords: &a.controls,
	}
}

// awaitExpiry sets the timer to the end of the next session.
func (a *active) awaitExpiry() {
	next := a.sessions.NextExpiry(a.proposed.Image())
	if next.IsZero() {
		a.expiry.Reset(never)
		return
	}
	a.expiry.Reset(max(0, next.Sub(a.steady.Now())))
}

// fenceSilent takes their partitions from the brokers whose sessions have ended.
func (a *active) fenceSilent() {
	now := a.steady.Now()
	if a.stalled() { // heartbeats are refused then
		a.sessions.RenewAll(now)
		return
	}
	if a.sessions.RenewAfterStall(a.proposed.Image(), now) {
		a.o.Logger.Warn("this controller stood still: all brokers get a new session")
		return
	}
	for _, b := range a.sessions.ExpiredBrokers(a.proposed.Image(), now) {
		a.o.Logger.Warn("broker is fenced: it has not been heard of in time, or its process has ended", "broker", b.ID, "epoch", b.Epoch)
		a.takeOwn(func(v fsm.View) []metadata.Record { return fsm.FenceBroker(v, b) })
	}
}

// takeOwn takes a change that nobody has asked for.
func (a *active) takeOwn(decide func(fsm.View) []metadata.Record) {
	a.take(&change{divisible: true, done: make(chan error, 1), decide: func(v fsm.View) ([]metadata.Record, error) { return decide(v), nil }})
}

func (a *active) balanceInterval() time.Duration {
	return config.Get(a.o.Config, config.LeaderImbalanceCheckIntervalSeconds)
}

func (a *active) sweepInterval() time.Duration {
	return config.Get(a.o.Config, config.DelegationTokenExpiryCheckIntervalMs)
}

// add applies the records of a change to proposed and puts them into the group. An error is the change's own.
func (a *active) add(records []metadata.Record) error {
	if len(records) == 0 {
		return nil
	}
	values, size := encodeValues(records, a.proposed.Image().MetadataVersion())
	if size > maxBatchBytes {
		return fmt.Errorf("%w: %d records, %d bytes", errTooLarge, len(records), size)
	}
	g := &a.group
	if g.changes > 0 && g.batch.Size()+size > maxBatchBytes && !a.flush() {
		return ErrClosed
	}
	if g.changes == 0 {
		g.batch.Reset(protocol.NoProducer())
		g.now = a.o.Clock.Now().UnixMilli()
	}
	at := metadata.Position{Offset: a.next + int64(len(records)) - 1, Epoch: a.epoch, Timestamp: g.now}
	_, delta, err := a.proposed.Batch(records, at)
	if err != nil {
		return fmt.Errorf("the change contradicts the image: %w", err)
	}
	for _, v := range values {
		g.batch.Append(g.now, nil, v, nil)
	}
	a.counts.countUnclean(records)
	g.changes++
	a.next += int64(len(records))
	a.refreshValues(delta)
	return nil
}

// addQuorum hands control records over, in a batch of their own behind the group; false when there is nobody any more who would
// take it.
func (a *active) addQuorum(records []metadata.ControlRecord) bool {
	if a.group.changes > 0 && !a.flush() {
		return false
	}
	select {
	case <-a.idle:
	case <-a.over:
		return false
	case <-a.failed:
		return false
	}
	a.proposed.Control(records)
	a.next += int64(len(records))
	return a.hand(controlBatch(a.o.Clock.Now().UnixMilli(), records...))
}

// flush waits until the replica can take the group, and hands it over; false when there is nobody any more who would.
func (a *active) flush() bool {
	select {
	case <-a.idle:
		a.send()
		return true
	case <-a.over:
		return false
	case <-a.failed:
		return false
	}
}

// send hands the group to the replica, whose token was taken.
func (a *active) send() {
	batch, _ := a.group.batch.AppendTo(nil) // it fails for a compressor or 2 GiB alone
	a.group.changes = 0
	a.hand(batch)
}

// hand gives the replica a batch; false when that has failed. The last one of an earlier tenure may still be before it.
func (a *active) hand(batch []byte) bool {
	select {
	case a.batches <- proposal{a.epoch, batch}:
		return true
	case <-a.failed:
		return false
	}
}

// refreshValues follows the dynamic broker configs; delta is nil within a transaction.
func (a *active) refreshValues(delta *metadata.Delta) {
	if delta == nil {
		return
	}
	for r := range delta.Configs {
		if r.Type == metadata.ResourceBroker {
			a.values = fsm.BrokerConfig(a.o.Config, a.proposed.Image(), a.o.NodeID)
			return
		}
	}
}

// change is one request on its way through the active controller.
type change struct {
	// decide is pure; no records: the change is answered when what it saw is published.
	decide   func(fsm.View) ([]metadata.Record, error)
	deadline time.Time  // zero: none
	done     chan error // one slot
	// divisible: its records are right in parts as well, and may be too many for one batch.
	divisible bool
	atOnce    bool // without records it is answered as soon as it is decided

	// deciding is held while decide runs, so that whoever gives up knows that its request is not read any
	// more: its bytes belong to a pooled frame.
	deciding sync.Mutex
	givenUp  bool
}

// giveUp makes sure that decide is not running and will not run.
func (t *change) giveUp() {
	t.deciding.Lock()
	t.givenUp = true
	t.deciding.Unlock()
}
