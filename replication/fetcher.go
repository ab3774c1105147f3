package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// fetcher replicates partitions that follow one leader, over one connection and one incremental
// fetch session (KIP-227). Its goroutine appends the fetched records. It corresponds to Kafka's
// ReplicaFetcherThread.
type fetcher struct {
	o         *fetcherOptions
	leader    int32
	address   string // The leader's host:port.
	client    protocol.Client
	connector fetchConnector
	contact   *peerContact // Shared by the leader's fetchers.
	flushes   bool         // See fetcherID.

	mu         sync.Mutex
	partitions map[partitionKey]*fetcherPartition
	dirty      []*fetcherPartition // Partitions to update in the fetch session.
	// delayed holds the partitions that are left out of the fetch session until their backoff
	// elapses.
	delayed []*fetcherPartition
	// inSession holds the partitions as last sent to the leader. Responses refer to these entries,
	// even if the partitions map has entries for newer leader epochs.
	inSession   map[partitionKey]*fetcherPartition
	opening     map[*fetcherPartition]struct{} // Partitions whose logs are being opened.
	connFailure failureState                   // Written only by the fetcher goroutine.
	interrupt   context.CancelFunc
	wake        chan struct{} // Wakes the fetch loop; capacity 1.
	lastAdded   time.Time     // Time at which addPartition last added a partition or leader epoch.

	// The remaining fields are owned by the fetcher goroutine.
	session     struct{ id, epoch int32 }
	sentAt      time.Time // Time at which the last fetch request was built.
	sizer       fetchSizer
	failureLog  failureLog
	connBackoff partitionFetchState // Backoff state for connection errors.
	// The last fetch was interrupted. To guarantee progress, the next fetch has no max wait and
	// cannot be interrupted.
	interrupted bool
	// The leader has responded since the last error. While false, fetches have no max wait, so a
	// reconnect is detected quickly.
	connected bool

	// flushing holds the partitions whose records from the last response are being flushed.
	flushing   []*Partition
	flushBatch flushBatch

	nextLogStartPoll time.Time // See pollLogStarts.
}

// fetcherOptions holds the dependencies shared by all fetchers of a broker.
type fetcherOptions struct {
	clock  clock.Clock
	logger *slog.Logger
	events *loggers.Limiter // events rate-limits the lines about single partitions.
	nodeID int32
	config fetchConfig
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	// brokerEpoch returns this broker's epoch, or -1 before registration.
	brokerEpoch func() int64
	// openLogs starts opening the given logs and waits only briefly for them.
	openLogs     func(logs []*Partition)
	disconnected disconnectedLeaders
	memory       fetchMemory
}

type partitionKey struct {
	topic     metadata.UUID
	partition int32
}

// fetcherPartition is a fetcher's state for one partition in one leader epoch.
type fetcherPartition struct {
	partitionFetchState
	p      *Partition
	key    partitionKey
	queued bool // queued is true while the partition is in fetcher.dirty or fetcher.delayed.
	// removed is true once this entry is obsolete, for example after a leader or leader epoch
	// change.
	removed bool
	// caughtUp is true if the last append reached the leader's high watermark.
	caughtUp bool
	// position is the fetch position last sent to the leader. The leader's fetch session keeps
	// reading from it if maxPartitionsPerRequest postpones the next update.
	position fetchPosition
	// logStart is the log start offset last sent to the leader. Local retention also advances the log's.
	logStart int64
	maxBytes int32        // The fetch size last sent to the leader.
	failure  failureState // Guarded by fetcher.mu and written only by the fetcher goroutine.
	started  bool         // started is true once the partition has been fetched in this leader epoch.
}

// maxPartitionsPerRequest limits the partitions in one inter-node request, because nodes reject
// very large requests. The remaining partitions follow immediately in further requests.
const maxPartitionsPerRequest = 10_000

// throttledFetchBackoff is the maximum delay before a throttled partition is checked again, because the
// limit may be raised.
const throttledFetchBackoff = 100 * time.Millisecond

const (
	// maxFlushWait limits how long a fetcher waits for the flushes of one response. Slower partitions
	// then leave the fetch session, so that they do not delay the others.
	maxFlushWait = 50 * time.Millisecond
	// flushPollInterval is the delay before such a partition is checked again.
	flushPollInterval = 10 * time.Millisecond
)

// An interrupted fetch loses its session, and the next fetch lists all partitions. Creating topics
// one after another would then take quadratic time. For shortPollPeriod after a partition was added,
// a large session therefore waits only for shortPollWait, and is not interrupted.
const (
	largeSessionPartitions = 1000
	shortPollPeriod        = 5 * time.Second
	shortPollWait          = 10 * time.Millisecond
)

func newFetcher(o *fetcherOptions, id fetcherID, address string) *fetcher {
	f := &fetcher{
		o:           o,
		leader:      id.leader,
		address:     address,
		contact:     new(peerContact),
		flushes:     id.flushes,
		wake:        make(chan struct{}, 1),
		partitions:  map[partitionKey]*fetcherPartition{},
		inSession:   map[partitionKey]*fetcherPartition{},
		opening:     map[*fetcherPartition]struct{}{},
		connector:   fetchConnector{dial: o.dial, address: address, receiveBufferBytes: o.config.receiveBufferBytes},
		connBackoff: partitionFetchState{maxBackoff: o.config.maxBackoff},
		sizer:       fetchSizer{memory: &o.memory},
		failureLog:  failureLog{lastLine: map[FetchFailureReason]time.Time{}},
	}
	f.connector.clientID = fmt.Sprintf("broker-%d-fetcher-%d", o.nodeID, id.index)
	if id.flushes { // Topics with flush.messages have their own fetchers.
		f.connector.clientID += "-flush"
	}
	f.client = protocol.Client{
		ID:      f.connector.clientID,
		Address: address,
		Dial:    f.connector.connect,
		Timeout: o.config.timeout,
	}
	return f
}

// addPartition starts fetching p, or restarts fetching it in a newer leader epoch.
func (f *fetcher) addPartition(p *Partition, leaderEpoch int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := partitionKey{p.topicID, p.tp.Partition}
	if old := f.partitions[key]; old != nil {
		if old.leaderEpoch == leaderEpoch && old.p == p {
			return
		}
		old.removed = true
	}
	next := &fetcherPartition{
		p:                   p,
		key:                 key,
		partitionFetchState: partitionFetchState{leaderEpoch: leaderEpoch, maxBackoff: f.o.config.maxBackoff},
	}
	f.partitions[key] = next
	f.lastAdded = f.o.clock.Now()
	f.markDirty(next)
	f.interruptFetch()
}

// removePartition stops fetching p and reports whether any partitions remain.
func (f *fetcher) removePartition(p *Partition) (hasPartitions bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.partitions[partitionKey{p.topicID, p.tp.Partition}]; old != nil && old.p == p {
		f.removeLocked(old)
	}
	return len(f.partitions) > 0
}

// removeLocked removes p unless an entry for a newer epoch has replaced it. The caller holds mu.
func (f *fetcher) removeLocked(p *fetcherPartition) {
	if f.partitions[p.key] == p {
		p.removed = true
		delete(f.partitions, p.key)
		f.markDirty(p)
	}
}

// markDirty queues p for the next fetch request. The caller holds mu.
func (f *fetcher) markDirty(p *fetcherPartition) {
	if !p.queued {
		p.queued = true
		f.dirty = append(f.dirty, p)
	}
}

// interruptFetch cancels a long-polling fetch so that new partitions are not delayed by it. The
// caller holds mu.
func (f *fetcher) interruptFetch() {
	if f.interrupt != nil {
		f.interrupt()
	}
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// run fetches from the leader until ctx is canceled.
func (f *fetcher) run(ctx context.Context) {
	var fetchCtx context.Context
	var interrupt func()
	cancelFetch := func() {}
	reconnected := func() {}
	defer func() {
		cancelFetch()
		reconnected()
		f.close()
	}()
	for ctx.Err() == nil {
		if fetchCtx == nil || fetchCtx.Err() != nil {
			next, cancel := context.WithCancel(ctx)
			fetchCtx = next
			cancelFetch = cancel
			interrupt = func() { f.connector.interrupt(ctx, cancel) }
		}
		if f.sizer.growth == 0 { // Free a buffer that larger fetches have left.
			f.client.TrimBuffer(2 * int(f.sizer.responseLimit(&f.o.config)))
		}
		f.pollLogStarts(ctx) // For the partitions that cannot fetch, as on a full disk.
		req, next := f.buildRequest(interrupt)
		if req == nil {
			f.sizer.reset()
			f.sleepUntil(ctx, next)
			continue
		}
		resp, err := f.client.Do(fetchCtx, req)
		wasConnected := f.connected
		outOfRange, next := f.handleResponse(resp, err, fetchCtx.Err() != nil)
		switch {
		case wasConnected && !f.connected:
			// The leader may have crashed, so AwaitElection now briefly waits for its successor.
			reconnected = f.o.disconnected.add(ctx, f.o.clock)
		case !wasConnected && f.connected:
			reconnected()
		}
		// The next fetch offset acknowledges the appended records, so flush.messages applies first.
		AwaitFlushes(ctx, f.flushing, maxFlushWait)
		if !next.IsZero() {
			f.sleepUntil(ctx, next)
		}
		if len(outOfRange) > 0 {
			f.recoverOutOfRange(ctx, outOfRange)
		}
	}
}

// close releases the connections and memory of a fetcher whose context is canceled.
func (f *fetcher) close() {
	f.mu.Lock()
	f.interrupt = nil
	f.mu.Unlock()
	f.connector.close()
	f.client.Close()
	f.sizer.reset()
}

// handleResponse processes a Fetch response or transport error; interrupted is true if this broker
// canceled the request. It returns the partitions whose fetch offset is out of range and the time
// of the next fetch, which is zero for immediately.
func (f *fetcher) handleResponse(
	resp kmsg.Response, err error, interrupted bool,
) (outOfRange []*fetcherPartition, next time.Time) {
	f.flushing = slices.Delete(f.flushing, 0, len(f.flushing))
	f.interrupted = err != nil && interrupted
	if !f.interrupted {
		f.connected = err == nil
	}
	if err == nil {
		f.contact.recordResponse()
	}
	f.mu.Lock()
	f.interrupt = nil
	f.mu.Unlock()
	f.connector.requestDone()
	defer f.logFailures()
	// Back off: a leader that rejects a new fetch session would also reject an immediate retry.
	if err == nil && f.session.epoch == 0 {
		err = kerr.ErrorForCode(resp.(*kmsg.FetchResponse).ErrorCode)
	}
	if err == nil {
		f.connBackoff.resetBackoff()
		f.clearFailure(&f.connFailure)
		elapsed := f.o.clock.Now().Sub(f.sentAt)
		outOfRange = f.applyResponse(resp.(*kmsg.FetchResponse))
		f.sizer.adapt(elapsed)
		return outOfRange, time.Time{}
	}
	f.resetSession()
	if interrupted {
		return nil, time.Time{}
	}
	f.o.logger.Debug("failed to fetch from leader", "leader", f.leader, "error", err)
	f.recordFailure(&f.connFailure, classifyFetchError(err), err, f.sentAt)
	f.sizer.reset()
	f.connBackoff.scheduleRetry(f.o.clock.Now())
	return nil, f.connBackoff.retryAt
}

// sleepUntil blocks until the given time, a wake-up, or the cancellation of ctx.
func (f *fetcher) sleepUntil(ctx context.Context, until time.Time) {
	timer := f.o.clock.NewTimer(until.Sub(f.o.clock.Now()))
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-f.wake:
	case <-ctx.Done():
	}
}

// resetSession makes the next request a full fetch. That request still carries the old session ID,
// so the leader closes the old session.
func (f *fetcher) resetSession() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.session.epoch = 0
	clear(f.inSession)
	for _, p := range f.partitions {
		f.markDirty(p)
	}
}

// buildRequest returns the next Fetch request, or nil if no partition can be fetched before next.
// interrupt must cancel the returned request.
func (f *fetcher) buildRequest(interrupt context.CancelFunc) (req *kmsg.FetchRequest, next time.Time) {
	// Wait for registration, so the leader cannot mistake this broker for its previous incarnation.
	if f.o.brokerEpoch() < 0 {
		return nil, f.o.clock.Now().Add(minFetchBackoff)
	}
	if f.interrupted {
		interrupt = nil // To guarantee progress, this fetch cannot be interrupted too.
	}
	dirty := f.dequeueDirty()
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.o.clock.Now()
	next = now.Add(time.Minute)
	switch {
	case len(f.dirty) > 0: // More partitions are queued for the following request.
		next = now
	case len(f.opening) > 0:
		next = now.Add(maxLogOpenWait)
	}
	b := fetchBuilder{
		f:         f,
		topics:    map[metadata.UUID]int{},
		forgotten: map[metadata.UUID]int{},
		req:       kmsg.NewPtrFetchRequest(),
	}
	for _, p := range dirty {
		f.updateSession(&b, p, now)
	}
	for _, p := range f.delayed {
		next = minTime(next, p.retryAt)
	}
	if len(f.inSession) == 0 && len(b.req.ForgottenTopics) == 0 {
		return nil, next
	}
	b.req.Version = 18
	b.req.MaxWaitMillis = int32(min(f.o.config.maxWait, next.Sub(now)).Milliseconds())
	b.req.MinBytes = f.o.config.minBytes
	// Skip the long poll if it could not be interrupted, or to detect a reconnect quickly.
	if interrupt == nil || !f.connected {
		b.req.MaxWaitMillis = 0
	}
	if len(f.inSession) > largeSessionPartitions && now.Sub(f.lastAdded) < shortPollPeriod {
		b.req.MaxWaitMillis = min(b.req.MaxWaitMillis, int32(shortPollWait.Milliseconds()))
		interrupt = nil
	}
	b.req.MaxBytes = f.sizer.responseLimit(&f.o.config)
	b.req.SessionID = f.session.id
	b.req.SessionEpoch = f.session.epoch
	b.req.ReplicaState.ID = f.o.nodeID
	b.req.ReplicaState.Epoch = f.o.brokerEpoch()
	f.interrupt = interrupt
	f.sentAt = now
	f.contact.waiting.Store(true)
	return b.req, next
}

// updateSession adds a dirty partition to the request. It removes the partition from the fetch
// session instead if it must not be fetched, or not yet. The caller holds mu.
func (f *fetcher) updateSession(b *fetchBuilder, p *fetcherPartition, now time.Time) {
	p.queued = false
	if !p.p.NeedsLogOpen() {
		delete(f.opening, p)
	}
	// A replica with an unusable log must not fetch, or it could join the ISR.
	if p.removed || p.p.NeedsLogOpen() || p.p.isLogUnusable() {
		b.forgetPartition(p)
		return
	}
	position, ok := f.nextFetchPosition(p, now)
	if !ok {
		b.forgetPartition(p)
		p.queued = true
		f.delayed = append(f.delayed, p)
		return
	}
	b.addPartition(p, position)
}

// nextFetchPosition returns the position to send for p. ok is false if p must wait until p.retryAt.
func (f *fetcher) nextFetchPosition(p *fetcherPartition, now time.Time) (position fetchPosition, ok bool) {
	if f.maybeDelayFetch(p, now) {
		return position, false
	}
	position = p.p.currentFetchPosition(p.leaderEpoch)
	// The leader takes the fetch offset as an acknowledgment of all records below it, and the log start
	// offset as one of their deletion.
	if p.p.log.NeedsFlush(position.logEndOffset) || p.p.log.StartNeedsFlush() {
		p.p.requestFlush()
		p.retryAt = now.Add(flushPollInterval)
		return position, false
	}
	return position, true
}

// maybeDelayFetch reports whether fetching p must wait until p.retryAt. Unless a backoff is the
// reason, it sets p.retryAt. The other reasons are an unfit replica, the replication throttle and a
// locked log.
func (f *fetcher) maybeDelayFetch(p *fetcherPartition, now time.Time) bool {
	throttledUntil := p.p.followerThrottledUntil(f.o.nodeID)
	if !p.readyToFetch(now) {
		return true
	}
	switch {
	case !p.p.mayFetch():
		p.retryAt = now.Add(maxFetchBackoff)
	case throttledUntil.After(now):
		p.retryAt = minTime(throttledUntil, now.Add(throttledFetchBackoff))
	case !p.started && !p.p.logIsIdle():
		// Delay the first fetch while the log is locked. A truncation requested by the previous
		// leader could still remove records that the new leader would count as replicated.
		p.retryAt = now.Add(minFetchBackoff)
	default:
		return false
	}
	return true
}

// dequeueDirty returns the partitions for the next request and opens their logs without holding mu.
// A partition whose log opens slowly is marked dirty again once the log is open. Dirty means that
// the partition's entry in the fetch session may need an update.
func (f *fetcher) dequeueDirty() (dirty []*fetcherPartition) {
	f.mu.Lock()
	for p := range f.opening {
		if !p.p.NeedsLogOpen() {
			delete(f.opening, p)
			f.markDirty(p)
		}
	}
	now := f.o.clock.Now()
	f.delayed = slices.DeleteFunc(f.delayed, func(p *fetcherPartition) bool {
		finished := p.removed || p.readyToFetch(now)
		if finished {
			f.dirty = append(f.dirty, p)
		}
		return finished
	})
	n := min(len(f.dirty), maxPartitionsPerRequest)
	dirty = f.dirty[:n:n]
	f.dirty = f.dirty[n:]
	var unopened []*Partition
	for _, p := range dirty {
		if _, opening := f.opening[p]; !opening && !p.removed && p.p.NeedsLogOpen() {
			f.opening[p] = struct{}{}
			unopened = append(unopened, p.p)
		}
	}
	f.mu.Unlock()
	if len(unopened) > 0 {
		f.o.openLogs(unopened)
	}
	return dirty
}

// applyResponse appends or truncates for each partition in resp. It returns the partitions that
// failed with OFFSET_OUT_OF_RANGE.
func (f *fetcher) applyResponse(resp *kmsg.FetchResponse) (outOfRange []*fetcherPartition) {
	if resp.ErrorCode != 0 {
		f.o.logger.Debug("leader rejected the fetch session; sending a full fetch",
			"leader", f.leader, "error", kerr.ErrorForCode(resp.ErrorCode))
		f.resetSession()
		return nil
	}
	defer withdrawAnnouncements(f.announceDivergences(resp))
	defer f.flushBatch.start()
	bytes := 0
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			partResp := &t.Partitions[j]
			p := f.requestedPartition(partitionKey{t.TopicID, partResp.Partition})
			if p == nil {
				continue
			}
			if n := len(partResp.RecordBatches); n > 0 && !p.p.hasThrottledReplicas() {
				bytes += n
				if !f.o.config.fixedPartitionBytes {
					f.sizer.recordFill(n, p.maxBytes)
				}
			}
			f.applyPartitionResponse(p, partResp)
			if p.outOfRange {
				outOfRange = append(outOfRange, p)
			}
		}
	}
	if !f.o.config.fixedResponseBytes {
		f.sizer.recordFill(bytes, f.sizer.responseLimit(&f.o.config))
	}
	f.session.id = resp.SessionID
	// The epoch wraps around to 1, because 0 requests a new session.
	f.session.epoch = max(1, f.session.epoch+1)
	if resp.SessionID == 0 { // The leader did not create a fetch session.
		f.resetSession()
	}
	return outOfRange
}

// requestedPartition returns the entry that a partition response refers to. It returns nil if the
// response is stale, because the request was for another entry, as in an older epoch.
func (f *fetcher) requestedPartition(key partitionKey) *fetcherPartition {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.partitions[key]
	if f.inSession[key] != p {
		return nil
	}
	return p
}

// applyPartitionResponse repairs the log, or carries out the action of partitionFetchState. It then
// queues p for the next request, unless p is idle or must no longer be fetched.
func (f *fetcher) applyPartitionResponse(p *fetcherPartition, partResp *kmsg.FetchResponseTopicPartition) {
	if p.position.repair {
		p.outOfRange = false
		err := p.p.repairAsFollower(p.position, partResp)
		if err == nil {
			f.clearFailure(&p.failure)
		}
		f.requeuePartition(p, err)
		return
	}
	action, offset := p.onFetchResponse(
		f.o.clock.Now(),
		p.p.localLogView(),
		partResp.ErrorCode,
		partResp.DivergingEpoch.Epoch,
		partResp.DivergingEpoch.EndOffset,
	)
	var err error
	switch action {
	case actionAppend:
		err = p.p.appendAsFollower(p.position, partResp.RecordBatches, partResp.HighWatermark, partResp.LogStartOffset)
		if err == nil {
			p.resetBackoff()
			f.clearFailure(&p.failure)
			p.p.recordFetchedBytes(f.o.nodeID, len(partResp.RecordBatches))
			if len(partResp.RecordBatches) == 0 && p.logStart == p.p.log.LogStartOffset() {
				// The fetch position is unchanged, so the next request can omit the partition.
				return
			}
			p.caughtUp = p.p.Lag() == 0
			f.maybeStartFlush(p.p, partResp.RecordBatches)
		}
	case actionTruncate:
		// The truncation precedes a replacement of the log, because it reports the committed records that it removes.
		err = f.truncate(p, offset, false /* fully */)
		if err == nil {
			err = p.p.checkLeaderHasLostEpoch(p.position, partResp.DivergingEpoch.Epoch)
		}
		if err == nil {
			p.resetBackoff()
			f.clearFailure(&p.failure) // Further responses omit the partition while it is idle.
		}
	case actionStopFetching:
		f.mu.Lock()
		defer f.mu.Unlock()
		f.removeLocked(p)
		return
	case actionBackOff:
		leaderErr := kerr.ErrorForCode(partResp.ErrorCode)
		f.recordFailure(&p.failure, classifyFetchError(leaderErr), leaderErr, f.o.clock.Now())
	case actionTruncateFully, actionListOffsets:
	}
	f.requeuePartition(p, err)
}

// maybeStartFlush requests a flush if the append of fetched has reached flush.messages.
func (f *fetcher) maybeStartFlush(p *Partition, fetched []byte) {
	if !p.needsFlush() {
		return
	}
	f.flushBatch.add(p, fetched)
	if f.flushes { // Otherwise the config has just changed, and p is about to move to another fetcher.
		f.flushing = append(f.flushing, p)
	}
}

// requeuePartition queues p for the next fetch request. If an operation on the local log failed
// with err, it records the failure and backs off.
func (f *fetcher) requeuePartition(p *fetcherPartition, err error) {
	if err != nil {
		// A fenced epoch is expected when the response arrives after a leader change.
		if !errors.Is(err, ErrFencedLeaderEpoch) {
			f.recordFailure(&p.failure, FetchLocalLog, err, f.o.clock.Now())
		}
		p.scheduleRetry(f.o.clock.Now())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.markDirty(p)
}
