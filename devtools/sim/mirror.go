package sim

import (
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/replication/mirror"
)

// MinTwoSiteSeed is the seed from which a scenario has two clusters that mirror each other.
const MinTwoSiteSeed = 1_000_000

const (
	// copyPrefix starts the name of a site's copy of one of the other site's dataTopics.
	copyPrefix = "remote."
	// switchTopic has the same name on both sites and is writable on one of them at a time, except
	// after a failover, until the old source is truncated.
	switchTopic = "switch"
	mirrorName  = "peer"
	// mirrorRequestTimeout corresponds to the I/O timeout of a connection to a source broker.
	mirrorRequestTimeout = 10 * time.Second
)

func isMirroredTopic(name string) bool {
	return name == switchTopic || strings.HasPrefix(name, copyPrefix)
}

// twoSites is an active-active pair of clusters. Each runs the usual producers and faults, and copies
// the other's dataTopics under a prefix.
type twoSites struct {
	*scheduler
	sites [2]*site
	// predecessors maps each batch that was committed at its origin to the batches that it followed
	// there. noBatch among them means that the predecessor had been deleted.
	predecessors map[fingerprint][]fingerprint

	// draining stops new operations, and quiet stops the writes to switchTopic.
	draining, quiet      bool
	primary              *site // The site whose switchTopic is the source, or nil during a switch-over.
	switchOvers, resyncs int
	lastValue            int // Makes each record of switchTopic unique.
}

// site is one cluster of a two-site scenario.
type site struct {
	*scenario
	name string
	pair *twoSites
	peer *site
	wan  *network // Carries this site's requests to the peer's brokers.

	// committedEnd holds the highest high watermark of each partition's leaders of switchTopic in the
	// states since generationMs, in which the log is not truncated.
	committedEnd [partitionCount]int64
	generationMs int64
}

func runTwoSites(seed uint64, faultPhase time.Duration) (Result, error) {
	t := &twoSites{scheduler: newScheduler(seed), predecessors: map[fingerprint][]fingerprint{}}
	for i, name := range []string{"east", "west"} {
		s := &site{scenario: newScenarioOn(t.scheduler, 2*seed+uint64(i)), name: name, pair: t}
		s.site, t.sites[i] = s, s
	}
	for i, s := range t.sites {
		s.peer = t.sites[1-i]
		s.wan = newNetwork(t.scheduler, s.peer.nodes, ^s.seed)
		s.wan.maxExtraLatency = 80 * time.Millisecond
		s.startCluster()
		t.after(2*time.Second, s.startOperator)
		t.after(5*time.Second, func() { s.injectFaults(faultPhase) })
		t.after(10*time.Second, func() { s.interruptLink(faultPhase) })
	}
	t.runUntil(faultPhase)
	t.draining = true
	for _, s := range t.sites {
		s.healFaults()
	}
	for _, s := range t.sites {
		s.awaitRecovery()
	}
	t.awaitConvergence()
	r := Result{
		VirtualTime: t.now,
		Steps:       t.steps,
		SwitchOvers: t.switchOvers,
		Resyncs:     t.resyncs,
		Digest:      t.digest,
		Trace:       t.recentTrace(),
	}
	for _, s := range t.sites {
		r.Faults += s.faults
		r.Acknowledged += s.acknowledged
		r.ControllerElections += len(s.checker.activeControllers)
	}
	return r, t.violation
}

// interruptLink blocks the site's requests to its peer at random intervals until the given time.
func (s *site) interruptLink(until time.Duration) {
	if s.now >= until {
		return
	}
	forEachLink := func(f func(link)) {
		for i := range int32(brokerCount * brokerCount) {
			f(link{1 + i/brokerCount, 1 + i%brokerCount})
		}
	}
	d := s.randomDuration(100*time.Millisecond, 30*time.Second)
	s.tracef("%s cannot reach %s for %v", s.name, s.peer.name, d)
	s.faults++
	forEachLink(s.wan.blockLink)
	s.after(d, func() { forEachLink(s.wan.unblockLink) })
	s.after(d+s.randomDuration(time.Second, 2*time.Minute), func() { s.interruptLink(until) })
}

// pollMirrors starts the mirror manager's due tasks. It returns the earlier of next and the
// manager's next deadline.
func (b *brokerNode) pollMirrors(next time.Time) time.Time {
	if b.mirrors == nil {
		if b.scenario.site == nil || !b.lifecycle.IsUnfenced() {
			return next
		}
		b.mirrors = mirror.NewManager(mirror.Options{
			NodeID:     b.id,
			Partitions: b.replicas.Manager,
			Clock:      b.clock,
			Logger:     slog.New(slog.DiscardHandler),
		})
		b.observer.Subscribe("mirrors", b.mirrors.Apply)
	}
	tasks, at := b.mirrors.Poll()
	for _, task := range tasks {
		b.startMirrorTask(task)
	}
	if next.IsZero() || !at.IsZero() && at.Before(next) {
		return at
	}
	return next
}

func (b *brokerNode) startMirrorTask(task *mirror.Task) {
	// The delay lets the leader epoch change between a response and its append.
	complete := func(resp kmsg.Response, err error) {
		b.process.schedule(b.extraDiskLatency, func() { task.Complete(resp, err) })
	}
	if task.Request == nil {
		complete(nil, nil)
		return
	}
	_, port, _ := net.SplitHostPort(task.Address)
	n, _ := strconv.Atoi(port)
	b.scenario.site.wan.sendRequest(b.process, int32(n-9092), task.Request, mirrorRequestTimeout,
		func(response any, err error) {
			if err != nil {
				complete(nil, err)
				return
			}
			decoded := task.Request.ResponseKind()
			complete(decoded, decoded.ReadFrom(response.(kmsg.Response).AppendTo(nil)))
		})
}

// writeSwitchTopic makes a random broker append to switchTopic, whatever the topic's state and the
// broker's role. Both sites use the same producer IDs.
func (s *site) writeSwitchTopic() {
	if s.pair.quiet {
		return
	}
	s.after(s.randomDuration(0, 300*time.Millisecond), s.writeSwitchTopic)
	b := s.randomRunningBroker()
	if b == nil || !b.listening {
		return
	}
	b.process.execute(func() {
		p := b.replicas.Partition(switchTopic, s.random.Int32N(partitionCount))
		if p == nil || p.Log() == nil {
			return
		}
		// Appends with Internal skip the sequence check and may be markers.
		_, _ = p.Append(replication.AppendRequest{Batch: s.nextSwitchBatch(p), Acks: -1, Internal: true})
	})
}

// nextSwitchBatch returns a plain batch, a transactional batch, or a marker for an open transaction.
func (s *site) nextSwitchBatch(p *replication.Partition) []byte {
	const producers = 2
	id := s.random.Int64N(producers+1) - 1
	now := s.client.clock.Now().UnixMilli()
	for _, producer := range p.Log().ActiveProducers() {
		if producer.ProducerID == id && producer.CurrentTxnStartOffset >= 0 && s.chancePerMille(500) {
			return protocol.AppendMarker(nil, id, 0, protocol.Marker{Commit: s.chancePerMille(700)}, now)
		}
	}
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{
		ProducerID:    id,
		ProducerEpoch: int16(min(id, 0)),
		BaseSequence:  protocol.NoSequence,
		Transactional: id >= 0,
	})
	for range 1 + s.random.IntN(3) {
		s.pair.lastValue++
		b.Append(now, nil, fmt.Appendf(nil, "%s %d", s.name, s.pair.lastValue), nil)
	}
	batch, _ := b.AppendTo(nil) // Encoding an uncompressed batch cannot fail.
	return batch
}
