// Package grouploss reports the groups whose committed offsets are beyond the end of a recovered log, and which
// would therefore skip its next records. After a power failure, such an offset can be the only evidence of a
// loss. The partition's leader writes a loss report for each group, and deletes it once the group has gone back
// (ADR 0065).
//
// Share groups need no report, because a share partition discards the state of lost offsets when it is loaded.
package grouploss

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/broker/internal/interbroker"
	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/diskusage"
	"minikafka/internal/spec/groupoffset"
	"minikafka/logstore"
	"minikafka/replication"
)

const (
	// The interval between checks grows with the time since the last recovery, from minInterval to maxInterval.
	// The first checks must precede the consumers' next commits, which overwrite the evidence.
	minInterval = 20 * time.Millisecond
	maxInterval = 2 * time.Second
	// maxWait limits the wait for a partition's leadership and for the coordinators.
	maxWait = time.Hour
)

// Options holds the dependencies of a Monitor.
type Options struct {
	Peers      interbroker.Options
	Store      *logstore.Store
	Partitions *replication.Manager
	Groups     *groupcoord.Service
	Logger     *slog.Logger
}

// groupPartition identifies a committed offset.
type groupPartition struct {
	group string
	tp    logstore.TopicPartition
}

func keyOf(group, topic string, partition int32) groupPartition {
	return groupPartition{group, logstore.TopicPartition{Topic: topic, Partition: partition}}
}

// recovery is the broker's start, or a later loss in one log.
type recovery struct {
	time time.Time
	// lastEpoch is the last leader epoch that the earlier records can have.
	lastEpoch int32
}

// replica is a local replica whose log may have lost its end.
type replica struct {
	*replication.Partition
	recovery
}

// Monitor writes and deletes the reports of one broker.
type Monitor struct {
	opts    Options
	started time.Time
	reports atomic.Pointer[map[groupPartition][]diskusage.GroupLoss] // As of the last check.
	// losses maps a logstore.TopicPartition to its recovery, from OnLoss until addLosses.
	losses sync.Map
	wake   chan struct{} // Signals a new entry in losses.

	// The remaining fields are owned by the goroutine of Start.
	finder  *interbroker.OffsetFinder
	pending map[logstore.TopicPartition]replica
	// reported keeps an acknowledged report from being written again.
	reported map[groupPartition]bool
}

// NewMonitor returns a Monitor. It must be called before the broker registers.
func NewMonitor(opts Options) *Monitor {
	m := &Monitor{
		opts:     opts,
		started:  opts.Peers.Clock.Now(),
		wake:     make(chan struct{}, 1),
		finder:   interbroker.NewOffsetFinder(opts.Peers, opts.Groups.FindOffsets),
		pending:  map[logstore.TopicPartition]replica{},
		reported: map[groupPartition]bool{},
	}
	m.reports.Store(new(map[groupPartition][]diskusage.GroupLoss))
	return m
}

// Start starts the checks in the background, and returns a function that stops them. It must be called as soon
// as the broker is unfenced. The checks pause while nothing is left to report or to resolve.
func (m *Monitor) Start() (stop func()) {
	image := m.opts.Peers.Image()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		defer m.finder.Close()
		m.addReplicas(image)
		m.run(ctx)
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// run repeats the checks until ctx is done.
func (m *Monitor) run(ctx context.Context) {
	lastRecovery := m.started
	for {
		m.addLosses()
		var nextCheck <-chan time.Time
		if m.check(ctx) {
			nextCheck = time.After(min(max(m.since(lastRecovery)/10, minInterval), maxInterval))
		}
		select {
		case <-nextCheck:
		case <-m.wake:
			lastRecovery = m.opts.Peers.Clock.Now()
		case <-ctx.Done():
			return
		}
	}
}

// OnLoss schedules a check of a log that is reporting a loss, because a running broker can salvage a log too. The
// replica has then given up its leadership, so its next records have a later leader epoch. OnLoss is safe for
// concurrent use, and does not block.
func (m *Monitor) OnLoss(tp logstore.TopicPartition) {
	t := m.opts.Peers.Image().TopicByName(tp.Topic)
	if t == nil || int(tp.Partition) >= len(t.Partitions) {
		return
	}
	m.losses.Store(tp, recovery{m.opts.Peers.Clock.Now(), t.Partitions[tp.Partition].LeaderEpoch})
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// OnCommit resolves the reports that an offset commit at this broker fixes. A periodic check could miss a reset,
// because the group may pass the lost offsets again before it runs. OnCommit is safe for concurrent use, and
// blocks only if it deletes a report.
func (m *Monitor) OnCommit(group, topic string, partition int32, offset int64) {
	m.resolveReports((*m.reports.Load())[keyOf(group, topic, partition)], offset)
}

// since returns the time since t by the monotonic clock or the system clock, whichever is longer. The age of a
// commit follows the system clock, so a jump of that clock cannot date a new commit before t.
func (m *Monitor) since(t time.Time) time.Duration {
	now := m.opts.Peers.Clock.Now()
	return max(now.Sub(t), now.Round(0).Sub(t)) // Round drops the monotonic part.
}

// addReplicas makes all local replicas pending. image must be the first in which the broker is unfenced, or a
// later one.
func (m *Monitor) addReplicas(image *metadata.Image) {
	for t := range image.Topics() {
		for i := range t.Partitions {
			// A log that seems new counts too, because a power failure can lose a recent directory.
			p, _ := m.opts.Partitions.Lookup(t.Name, int32(i))
			if p == nil || p.TopicID() != t.ID {
				continue
			}
			lastEpoch := t.Partitions[i].LeaderEpoch
			if t.Partitions[i].Leader == m.opts.Peers.NodeID {
				lastEpoch-- // A broker registers as fenced, so this epoch has begun since then.
			}
			if lastEpoch >= 0 {
				m.pending[p.TopicPartition()] = replica{p, recovery{m.started, lastEpoch}}
			}
		}
	}
}

// addLosses makes the replicas from OnLoss pending. A replica that is pending already has not been opened again,
// and keeps its earlier recovery.
func (m *Monitor) addLosses() {
	for key := range m.losses.Range {
		value, _ := m.losses.LoadAndDelete(key)
		tp := key.(logstore.TopicPartition)
		p, _ := m.opts.Partitions.Lookup(tp.Topic, tp.Partition)
		if p == nil || p == m.pending[tp].Partition {
			continue
		}
		m.pending[tp] = replica{p, value.(recovery)}
		maps.DeleteFunc(m.reported, func(k groupPartition, _ bool) bool { return k.tp == tp })
	}
}

// check compares the groups' offsets with the pending replicas and the existing reports. It reports whether
// another check is needed.
func (m *Monitor) check(ctx context.Context) bool {
	reports := m.loadReports()
	recoveredEnds := m.findRecoveredEnds()
	query := groupoffset.Query{}
	for tp, end := range recoveredEnds {
		query.Add(tp.Topic, tp.Partition, end)
	}
	for key, losses := range reports {
		for _, loss := range losses {
			query.Add(key.tp.Topic, key.tp.Partition, loss.Offset)
		}
	}
	if len(query) == 0 {
		return len(m.pending) > 0
	}
	found := m.finder.Find(ctx, query)
	commits := map[groupPartition]groupoffset.Commit{}
	for _, c := range found.Commits {
		commits[keyOf(c.Group, c.Topic, c.Partition)] = c
	}
	for key, losses := range reports {
		if found.Covers(m.opts.Groups.PartitionFor(key.group)) {
			// The query omits an offset that was deleted or is at most its limit, and then this passes 0.
			m.resolveReports(losses, commits[key].Offset)
		}
	}
	reportedBefore := len(m.reported)
	for key, c := range commits {
		if end, isPending := recoveredEnds[key.tp]; isPending && !m.reported[key] {
			m.maybeReport(key, c, end)
		}
	}
	if len(m.reported) > reportedBefore {
		m.loadReports()
	}
	for tp := range recoveredEnds {
		if found.IsComplete && m.since(m.pending[tp].time) >= watchPeriod {
			delete(m.pending, tp)
		}
	}
	return true
}

// loadReports reads the existing reports and publishes them to OnCommit.
func (m *Monitor) loadReports() map[groupPartition][]diskusage.GroupLoss {
	reports := map[groupPartition][]diskusage.GroupLoss{}
	for _, loss := range m.opts.Store.GroupLosses() {
		key := keyOf(loss.Group, loss.Topic, loss.Partition)
		reports[key] = append(reports[key], loss)
	}
	m.reports.Store(&reports)
	return reports
}

// findRecoveredEnds returns the recovered end offsets of the pending replicas that serve as leaders. It removes
// the replicas that need no check from m.pending.
func (m *Monitor) findRecoveredEnds() map[logstore.TopicPartition]int64 {
	image := m.opts.Peers.Image()
	maps.DeleteFunc(m.pending, func(_ logstore.TopicPartition, r replica) bool { return !m.needsCheck(image, r) })
	ends := map[logstore.TopicPartition]int64{}
	for tp, r := range m.pending {
		if r.NeedsLogOpen() {
			continue
		}
		// The leader epoch cache keeps the recovered end, however much producers have appended since.
		if end, err := r.ConfirmedEndOffsetForEpoch(-1, r.lastEpoch); err == nil && end >= 0 {
			ends[tp] = end
		}
	}
	return ends
}

// needsCheck reports whether r may have lost records, or if that is not known yet.
func (m *Monitor) needsCheck(image *metadata.Image, r replica) bool {
	tp := r.TopicPartition()
	if m.since(r.time) >= maxWait {
		return false
	}
	if r.NeedsLogOpen() {
		return true
	}
	if r.Log() == nil || image.TopicByID(r.TopicID()) == nil {
		return false
	}
	if !m.opts.Store.MayHaveLostWrites() && !r.Log().HasLossReport() {
		return false
	}
	// A mirror or a restore copies the records again, and a group's offset may be ahead of the copy.
	mirror, _ := replication.MirrorState(image, tp.Topic)
	return mirror == nil || !mirror.State.IsCopy()
}

// maybeReport writes a report if a commit shows a loss and no earlier report covers it.
func (m *Monitor) maybeReport(key groupPartition, c groupoffset.Commit, recoveredEnd int64) {
	r := m.pending[key.tp]
	if !showsLoss(c, logEnds{recovered: recoveredEnd, current: r.Log().LogEndOffset()}, m.since(r.time)) {
		return
	}
	m.reported[key] = true // A failed write is not retried, so that it is logged only once.
	for _, earlier := range (*m.reports.Load())[key] {
		if earlier.Offset <= recoveredEnd {
			return
		}
	}
	logger := m.opts.Logger.With("group", c.Group, "topic", c.Topic, "partition", c.Partition,
		"committedOffset", c.Offset, "recoveredEndOffset", recoveredEnd)
	logger.Warn("group has committed offsets that the log has lost, and may skip new records; " +
		"minikafka cluster losses shows how to reset it")
	err := r.Log().ReportGroupLoss(diskusage.GroupLoss{
		Topic:     c.Topic,
		Partition: c.Partition,
		Offset:    recoveredEnd,
		Group:     c.Group,
		Committed: c.Offset,
	})
	if err != nil {
		logger.Error("failed to write a loss report; health may not show the loss", "error", err)
	}
}

// resolveReports deletes a group's reports if its committed offset shows that it has gone back. A later leader epoch
// in the commit would not show that: librdkafka commits epochs, but skips the records if it starts after the loss.
func (m *Monitor) resolveReports(losses []diskusage.GroupLoss, committed int64) {
	for _, loss := range losses {
		if committed > loss.Offset {
			continue
		}
		if err := m.opts.Store.DeleteLossFile(loss.Ref); err != nil {
			m.opts.Logger.Debug("failed to delete a resolved loss report", "error", err)
		}
	}
}
