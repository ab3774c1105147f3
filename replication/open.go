package replication

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/logstore"
	"minikafka/metadata"
)

// unopened is what is to do for a partition whose log is not loaded yet, or not made.
type unopened struct {
	old     <-chan struct{} // closed when the log of a deleted partition of that name is gone; nil: there was none
	atStart bool
	again   bool                // the log was lost or corrupt, and is fetched from its leader again
	state   *metadata.Partition // the newest; guarded by the partition's mu, as is term
	term    term
}

// Settled says that the log is there and knows the partition's present role: its end is where the next append lands.
func (p *Partition) Settled() bool { return !p.Unopened() && !p.role.Load().toBegin() }

// assign gives a partition its role, or leaves that to its first use. It does not wait for the disk.
func (m *Manager) assign(w *placement, c term) {
	p := w.partition
	if p == nil {
		p = &Partition{tp: w.tp, topicID: w.topic.id, settings: &w.topic.settings, clock: m.o.Clock, alter: m.alter, throttles: m.throttles}
		p.unopened.Store(&unopened{old: m.leaving.log(w.tp), atStart: w.atStart, state: w.state, term: c})
		*w.slot = p
		return
	}
	if p.assign(w.state, c); !p.Unopened() && p.role.Load().toBegin() {
		m.inBackground(func() { m.begin(p) })
	}
}

func (p *Partition) assign(state *metadata.Partition, c term) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if u := p.unopened.Load(); u != nil {
		u.state, u.term = state, c
		return
	}
	p.change(state, c)
}

// begin begins a partition's term as leader, which may have to wait for appends of the one before.
func (m *Manager) begin(p *Partition) {
	if err := p.begin(); err != nil {
		m.cannotLead(p, err)
	}
}

func (m *Manager) cannotLead(p *Partition, err error) {
	m.o.Logger.Error("cannot take a partition's new role", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
	p.retire(err)
}

// Hosted is Partition without opening it. New says that its log is not made yet: it has no records, and
// never had any.
func (m *Manager) Hosted(name string, partition int32) (p *Partition, isNew bool) {
	p = m.find(name, partition)
	if p == nil {
		return nil, false
	}
	u := p.unopened.Load()
	return p, u != nil && !u.atStart && !m.o.Store.Unloaded(p.tp) && m.copyFor(p.tp) == nil
}

// Unopened says that the partition's log is not there yet.
func (p *Partition) Unopened() bool { return p.unopened.Load() != nil }

// waitsForOld says that the log cannot be made yet, as that of a deleted topic of the same name is still there.
func (p *Partition) waitsForOld() bool {
	u := p.unopened.Load()
	if u == nil || u.old == nil {
		return false
	}
	select {
	case <-u.old:
		return false
	default:
		return true
	}
}

// open loads or creates the log of a partition and takes its role, once. It returns when the partition can be used.
func (m *Manager) open(p *Partition) {
	if !p.Unopened() {
		return
	}
	p.disk.Lock()
	defer p.disk.Unlock()
	u := p.unopened.Load()
	if u == nil {
		return
	}
	err := m.openLog(p, u)
	if err != nil {
		m.o.Logger.Error("cannot open a log", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
	}
	state := p.opened(u, err)
	if err := p.beginAlone(); err != nil {
		m.cannotLead(p, err)
	}
	if (err != nil || p.log != nil && isCorrupt(p.log)) && m.othersHave(state) {
		m.inBackground(func() { m.giveUp(p) })
	}
	if u.again {
		m.inBackground(func() { m.tellPlaces([]*Partition{p}) })
	}
}

// opened takes the role and the settings that the metadata has by now.
func (p *Partition) opened(u *unopened, err error) *metadata.Partition {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil && !p.isGone() {
		p.retireLocked(err)
	}
	if p.log != nil {
		p.configure()
	}
	p.change(u.state, u.term)
	p.unopened.Store(nil)
	return u.state
}

// isGone says that the partition is out of service for good. Its role may not be there yet.
func (p *Partition) isGone() bool {
	r := p.role.Load()
	return r != nil && r.gone != nil
}

// openLog finds or creates the log. Without one the partition answers with what went wrong.
func (m *Manager) openLog(p *Partition, u *unopened) error {
	if u.old != nil {
		<-u.old
	}
	if p.isGone() {
		return nil
	}
	p.mu.RLock()
	state, c := u.state, p.settings.Load().log
	p.mu.RUnlock()
	log := m.o.Store.LogOf(p.tp, c)
	if log != nil && metadata.UUID(log.TopicID()) != p.topicID {
		if err := m.settleTopicID(p, log, state); err != nil {
			return err
		}
	}
	if log != nil && isCorrupt(log) && m.fetchesAgain(state) {
		m.o.Logger.Warn("a corrupt log is put aside as stray, and fetched again from its leader", "topic", p.tp.Topic, "partition", p.tp.Partition, "leader", state.Leader)
		if err := m.o.Store.MarkStray(p.tp); err != nil {
			return err
		}
		u.again = true
	}
	if !m.follows(state) { // an old log of a compacted topic would bring deleted keys back: their tombstones may be gone by now
		if err := m.o.Store.TakeBack(p.tp, logstore.UUID(p.topicID)); err != nil {
			return err
		}
	}
	if log = m.o.Store.LogOf(p.tp, c); log != nil {
		p.log = log
		p.highWatermark.Store(log.HighWatermark())
		return nil
	}
	if u.atStart && !u.again {
		if err := m.wasLost(p, state); err != nil {
			if !m.fetchesAgain(state) {
				return err
			}
			m.o.Logger.Warn("a lost log is fetched again from its leader", "topic", p.tp.Topic, "partition", p.tp.Partition, "leader", state.Leader)
			m.o.Store.Forget(p.tp)
			u.again = true
		}
	}
	log, err := m.o.Store.Create(p.tp, p.topicID, c)
	p.log = log
	if copied := m.copyFor(p.tp); copied != nil && err == nil {
		err = log.Fill(copied)
		p.highWatermark.Store(log.HighWatermark())
	}
	return err
}

// Fill has partitions that are made from now on begin with copies of logs: whoever is the first to use one finds all of it. Nil: they
// begin empty again.
func (m *Manager) Fill(copies map[logstore.TopicPartition]*logstore.Copy) { m.copies.Store(&copies) }

func (m *Manager) copyFor(tp logstore.TopicPartition) *logstore.Copy {
	if copies := m.copies.Load(); copies != nil {
		return (*copies)[tp]
	}
	return nil
}

// settleTopicID decides about a log that does not say that it is the topic's. The file with the id may be gone, or torn by a
// power failure. That may have undone the deletion of a topic of that name, too: where another replica leads, its records are
// certain.
func (m *Manager) settleTopicID(p *Partition, log *logstore.Log, state *metadata.Partition) error {
	if log.LogEndOffset() == 0 || !m.fetchesAgain(state) {
		if adopted, err := log.AdoptTopicID(p.topicID); adopted || err != nil {
			return err
		}
	}
	m.stray(p.tp) // of a topic that was deleted and made again while we did not look
	return nil
}

// OpenAll opens, in the background and num.recovery.threads.per.data.dir at once, what was left to its first use, and has moves go on.
// The broker calls it once it has registered: an earlier image is of its last life, whose terms as leader must not begin again.
func (m *Manager) OpenAll() {
	m.resumeMoves()
	waiting, next := m.unopened(), new(atomic.Int64)
	for range min(int(config.Get(m.o.Config(), config.NumRecoveryThreadsPerDataDir)), len(waiting)) {
		m.inBackground(func() { m.openEach(m.closing, waiting, next) })
	}
}

// openers are how many logs Settle opens at once, or a follower.
const openers = 8

// Settle opens what was left to its first use, of these partitions or, if nil, of all, and returns when every log is there, or ctx ends.
func (m *Manager) Settle(ctx context.Context, only map[logstore.TopicPartition]bool) {
	var waiting []*Partition
	for tp := range only {
		if p := m.find(tp.Topic, tp.Partition); p != nil && p.Unopened() {
			waiting = append(waiting, p)
		}
	}
	if only == nil {
		waiting = m.unopened()
	}
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(openers, len(waiting)) {
		workers.Go(func() { m.openEach(ctx, waiting, &next) })
	}
	workers.Wait()
}

// openPatience is how long fetches of other replicas wait for logs, and how soon a fetcher looks again whether one is there.
const openPatience = 50 * time.Millisecond

// openFollowed opens the logs of partitions that follow. It returns when all are there, or after openPatience: one may have to be recovered first.
func (m *Manager) openFollowed(logs []*Partition) {
	ready := logs[:0:0]
	for _, p := range logs { // those that wait for the deletion of another log hold up nobody
		if !p.waitsForOld() || !m.inBackground(func() { m.open(p) }) {
			ready = append(ready, p)
		}
	}
	var next atomic.Int64
	ended := make(chan struct{}, openers)
	open := func() {
		m.openEach(m.closing, ready, &next)
		ended <- struct{}{}
	}
	workers := min(openers, len(ready))
	for range workers {
		if !m.inBackground(open) {
			open()
		}
	}
	timer := m.o.Clock.NewTimer(openPatience)
	defer timer.Stop()
	for range workers {
		select {
		case <-ended:
		case <-timer.C():
			return
		}
	}
}

func (m *Manager) unopened() []*Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var waiting []*Partition
	for _, t := range m.topics {
		for _, p := range *t.partitions.Load() {
			if p != nil && p.unopened.Load() != nil {
				waiting = append(waiting, p)
			}
		}
	}
	return waiting
}

// Opened counts the partitions of this broker, and those of them whose logs need not be waited for. A new log is made in no time:
// only those that were there at the start can take long.
func (m *Manager) Opened() (total, opened int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range m.topics {
		for _, p := range *t.partitions.Load() {
			if p == nil {
				continue
			}
			total++
			if u := p.unopened.Load(); u == nil || !u.atStart {
				opened++
			}
		}
	}
	return total, opened
}

// openNew makes the logs of new partitions in a while, unless somebody wants them before, and then tells where they are.
func (m *Manager) openNew(partitions []*Partition, unplaced bool) {
	if len(partitions) == 0 {
		return
	}
	m.inBackground(func() {
		timer := m.o.Clock.NewTimer(newLogDelay)
		defer timer.Stop()
		select {
		case <-timer.C():
			m.openEach(m.closing, partitions, new(atomic.Int64))
			if unplaced {
				m.tellPlaces(partitions)
			}
		case <-m.closing.Done():
		}
	})
}

// inBackground runs f, and Close waits for it; false after Close.
func (m *Manager) inBackground(f func()) bool {
	m.openingMu.Lock()
	defer m.openingMu.Unlock()
	if m.closing.Err() != nil || m.stepped {
		return false
	}
	m.opening.Go(f)
	return true
}

// openEach opens partitions. Several goroutines do so at once and share next.
func (m *Manager) openEach(ctx context.Context, partitions []*Partition, next *atomic.Int64) {
	for i := next.Add(1) - 1; int(i) < len(partitions) && ctx.Err() == nil; i = next.Add(1) - 1 {
		m.open(partitions[i])
	}
}
