package coordinator

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/loggers"
	"minikafka/protocol"
)

const (
	// maxQueued limits both the queued requests and their total items, such as group IDs. Excess
	// requests fail with ErrBusy. Requests with at most maxSmallRequestItems are exempt from the
	// item limit.
	maxQueued            = 16384
	maxSmallRequestItems = 100
	// maxBatchBytes is the size at which a batch is appended even if more requests are queued.
	maxBatchBytes = 256 << 10
	// retryBackoff is the delay before the event loop retries a failed load or a postponed tick.
	retryBackoff = 200 * time.Millisecond
	// maxReadBackoff limits the delay between loads of a log that stays unreadable. Each attempt replays
	// all records up to the corrupt one.
	maxReadBackoff = 5 * time.Second
	// expiryGracePeriod suspends timers after requests were rejected or stalled, so that members
	// can retry their heartbeats before their sessions expire.
	expiryGracePeriod = 5 * time.Second
	// stallThreshold is the event loop delay, from a stalled disk or paused process, beyond which
	// live members could appear expired: the minimum session timeout is 6 s, with heartbeats every
	// 2 s.
	stallThreshold = 4 * time.Second
)

// Options holds the dependencies and limits of a Shard.
type Options[M Machine] struct {
	Log        Log
	NewMachine func() M
	Clock      Clock
	Logger     *slog.Logger
	// CommitTimeout is how long a reply waits for the high watermark.
	CommitTimeout time.Duration
	// LoadBufferBytes is the read size used while loading the log.
	LoadBufferBytes int32
	// RunAction executes a committed action. It runs on the event loop and must not block. It may
	// be nil if the state machine emits no actions.
	RunAction func(action any)
	// Follow makes the shard replay the records that another writer, such as a mirror, appends to the log.
	// It does so before each round. Without it, the shard must be the only writer.
	Follow bool
	// SimDriver, if not nil, runs the event loop instead of a goroutine.
	SimDriver SimDriver
}

// Step runs one request on the state machine. The reply must carry the token, in this Result or a
// later one.
type Step[M Machine] func(m M, now time.Time, from Token) Result

// Shard runs the state machine of one partition on an event loop. It is safe for concurrent use.
type Shard[M Machine] struct {
	o    Options[M]
	wake chan struct{} // Wakes the event loop; capacity 1.
	stop chan struct{}
	done chan struct{}
	// events limits the state machine's log events, because clients can cause several with each request.
	events *loggers.Limiter

	mu          sync.Mutex
	queue       []queuedRequest[M]
	queuedItems int // Total items in the queued requests.
	// stateErr is the error that new requests fail with, or nil while the shard is serving.
	stateErr error

	// The remaining fields are owned by the event loop.
	machine   M
	lastToken Token
	waiting   map[Token]*Call
	builder   protocol.Builder
	batch     []byte
	endOffset int64 // Log end offset, including the pending batch.
	deferred  []deferredReply
	actions   []pendingAction
	// graceStart is when expiryGracePeriod last began: the log was found unwritable or the event
	// loop stalled.
	graceStart time.Time
	// readBackoff doubles with each consecutive load that fails to read the log. It is zero otherwise.
	readBackoff time.Duration
	skipped     skippedRecords
	// producer is the transactional producer of the pending batch, or nil if the batch is not
	// transactional.
	producer *Producer
	// remaining holds the dequeued requests that have not run yet, so that a shard failure can
	// reject them.
	remaining []queuedRequest[M]
	// held lists the requests of WriteAwaitingReplicas that wait for the ISR to grow, oldest first.
	held []queuedRequest[M]
	// spare is an emptied request slice, reused as the next queue to avoid allocations.
	spare []queuedRequest[M]
}

type queuedRequest[M Machine] struct {
	step        Step[M]
	items       int // Number of items, such as groups; 0 for single-item requests.
	read        bool
	mustDeliver bool // Queue the request even if the shard is loading or full.
	call        *Call
	// awaitsReplicas is set by WriteAwaitingReplicas. heldUntil is the end of that wait.
	awaitsReplicas bool
	heldUntil      time.Time
	// For transactional requests, either producer or marker is set.
	producer *Producer
	marker   *pendingMarker
}

// runsDespite reports whether the request runs although Log.CheckWritable returned err. A
// coordinator that may have been replaced rejects reads, because its state may be stale. It still
// applies events, because it may turn out to be current.
func (o *queuedRequest[M]) runsDespite(err error) bool {
	return o.read && !errors.Is(err, ErrNotCoordinator) && (o.mustDeliver || !errors.Is(err, ErrUnconfirmed))
}

// pendingAction is an entry of Result.Actions, deferred until the high watermark reaches endOffset.
type pendingAction struct {
	endOffset int64
	action    any
}

// deferredReply is a reply held until the high watermark reaches endOffset, as in Kafka's
// DeferredEventQueue.
type deferredReply struct {
	endOffset int64
	deadline  time.Time
	call      *Call
	resp      any
}

// Start starts a shard. With an empty log it serves requests immediately. Otherwise requests fail
// with ErrLoading until the log is replayed.
func Start[M Machine](o Options[M]) *Shard[M] {
	s := &Shard[M]{
		o: o, stateErr: ErrLoading, events: loggers.NewLimiter(o.Logger, o.Clock),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	loaded := false
	if o.Log.LogStartOffset() == o.Log.LogEndOffset() {
		loaded = s.load() == nil
	}
	if o.SimDriver != nil {
		o.SimDriver.AddLoop(newSimLoop(s, loaded))
		return s
	}
	go s.run(loaded)
	return s
}

// Stop stops the shard and fails pending calls with ErrNotCoordinator.
func (s *Shard[M]) Stop() {
	close(s.stop)
	if s.o.SimDriver == nil {
		<-s.done
	}
	s.events.Flush()
}

func (s *Shard[M]) stopped() bool {
	select {
	case <-s.stop:
		return true
	default:
		return false
	}
}

// Write submits a request that may produce records.
func (s *Shard[M]) Write(step Step[M]) *Call { return s.submit(queuedRequest[M]{step: step}) }

// Read submits a request that produces no records. It is served even if the partition is under min
// ISR.
func (s *Shard[M]) Read(step Step[M]) *Call {
	return s.submit(queuedRequest[M]{step: step, read: true})
}

// WriteMany is like Write for a request with the given number of items.
func (s *Shard[M]) WriteMany(items int, step Step[M]) *Call {
	return s.submit(queuedRequest[M]{step: step, items: items})
}

// ReadMany is like Read for a request with the given number of items.
func (s *Shard[M]) ReadMany(items int, step Step[M]) *Call {
	return s.submit(queuedRequest[M]{step: step, items: items, read: true})
}

// Notify is like Read for an event that must not be dropped. It bypasses the queue limit and,
// during loading, waits to run before any later request.
func (s *Shard[M]) Notify(step Step[M]) *Call {
	return s.submit(queuedRequest[M]{step: step, read: true, mustDeliver: true})
}

// SubmitFunc is like Read or Write, but passes the result to done, which saves the caller a
// goroutine. done runs on the event loop and must not block. If SubmitFunc returns an error, done
// is not called.
func (s *Shard[M]) SubmitFunc(read bool, step Step[M], done func(resp any, err *kerr.Error)) *kerr.Error {
	return kafkaError(s.enqueue(queuedRequest[M]{step: step, read: read, call: &Call{onDone: done}}))
}

func (s *Shard[M]) submit(o queuedRequest[M]) *Call {
	o.call = newCall()
	if err := s.enqueue(o); err != nil {
		o.call.finish(nil, err)
	}
	return o.call
}

func (s *Shard[M]) enqueue(o queuedRequest[M]) error {
	s.mu.Lock()
	err := s.stateErr
	if o.mustDeliver && errors.Is(err, ErrLoading) {
		err = nil
	}
	exceedsItemLimit := o.items > maxSmallRequestItems && s.queuedItems >= maxQueued
	isQueueFull := len(s.queue) >= maxQueued || exceedsItemLimit
	if err == nil && !o.mustDeliver && isQueueFull {
		err = ErrBusy
	}
	if err != nil {
		s.mu.Unlock()
		return err
	}
	s.queue = append(s.queue, o)
	s.queuedItems = s.queuedItems + o.items
	first := len(s.queue) == 1
	s.mu.Unlock()
	if first {
		s.wakeUp()
	}
	return nil
}

func (s *Shard[M]) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run is the shard's goroutine. It serves until Stop and reloads the log after each failure.
func (s *Shard[M]) run(loaded bool) {
	defer close(s.done)
	defer s.o.Log.Watch(s.wake)()
	for {
		err := s.loadAndServe(loaded)
		loaded = false
		if s.stopped() {
			s.rejectAll(ErrNotCoordinator)
			return
		}
		if !s.sleep(s.handleFailure(err)) {
			s.rejectAll(ErrNotCoordinator)
			return
		}
		s.setStateError(ErrLoading)
	}
}

// handleFailure logs err and fails the pending calls before the shard reloads. It returns the
// delay until then.
func (s *Shard[M]) handleFailure(err error) time.Duration {
	if errors.Is(err, ErrNotCoordinator) { // Any election can race with an append.
		s.o.Logger.Info("leader epoch of the coordinator shard ended during a write", "error", err)
	} else {
		s.o.Logger.Error("coordinator shard failed; reloading from the log", "error", err)
	}
	s.rejectAll(err)
	return max(s.readBackoff, retryBackoff)
}

func (s *Shard[M]) loadAndServe(loaded bool) (err error) {
	defer func() {
		if r := recover(); r != nil {
			invariant.Propagate(r)
			err = fmt.Errorf("%w: panic: %v\n%s", ErrFailed, r, debug.Stack())
		}
	}()
	if !loaded {
		if err := s.load(); err != nil {
			return err
		}
	}
	for !s.stopped() {
		retry, err := s.processQueue()
		if err != nil {
			return err
		}
		s.waitForWork(retry)
	}
	return ErrNotCoordinator
}

// processQueue runs all queued requests and expired timers. retry reports that the timers were
// postponed.
func (s *Shard[M]) processQueue() (retry bool, err error) {
	s.mu.Lock()
	ops := s.queue
	s.queue = s.spare[:0]
	s.queuedItems = 0
	s.spare = nil
	s.mu.Unlock()
	startTime := clock.WithoutOffset(s.o.Clock).Now()
	retry, err = s.runRound(ops)
	if err != nil {
		return false, err
	}
	s.detectStall(startTime)
	clear(ops)
	s.spare = ops
	return retry, nil
}

// detectStall suspends the state machine's timers for expiryGracePeriod if the event loop is more
// than stallThreshold behind the due time.
func (s *Shard[M]) detectStall(due time.Time) {
	if clock.WithoutOffset(s.o.Clock).Now().Sub(due) > stallThreshold {
		s.graceStart = s.o.Clock.Now()
	}
}

// runRound runs the given requests and any expired timers. retry reports that timers were
// postponed, because the log is not writable or the grace period is active.
func (s *Shard[M]) runRound(ops []queuedRequest[M]) (retry bool, err error) {
	now := s.o.Clock.Now()
	tick := deadlineReached(s.machine.NextDeadline(), now)
	var writableErr error
	if len(ops) > 0 || tick || len(s.held) > 0 {
		writableErr = s.o.Log.CheckWritable()
		if writableErr != nil {
			s.graceStart = now
		}
	}
	ops = s.releaseHeld(ops, writableErr, now)
	if s.o.Follow && len(ops) > 0 && !errors.Is(writableErr, ErrNotCoordinator) {
		s.remaining = ops
		if err := s.catchUp(); err != nil {
			return false, err
		}
	}
	postponed := writableErr != nil || now.Sub(s.graceStart) < expiryGracePeriod
	for i, o := range ops {
		s.remaining = ops[i+1:]
		if writableErr != nil && !o.runsDespite(writableErr) {
			s.holdOrReject(o, writableErr, now)
			continue
		}
		if err := s.runQueuedRequest(o, now); err != nil {
			return false, err
		}
	}
	if tick && !postponed {
		if err := s.applyResult(s.machine.Tick(now), now); err != nil {
			return false, err
		}
	}
	if err := s.flush(); err != nil {
		return false, err
	}
	s.completeDeferred(now)
	return tick && postponed, nil
}

// runQueuedRequest runs one request of a round. An error ends the round.
func (s *Shard[M]) runQueuedRequest(o queuedRequest[M], now time.Time) error {
	if o.producer != nil || o.marker != nil {
		return s.runTransactional(o, now)
	}
	s.lastToken++
	s.waiting[s.lastToken] = o.call
	return s.applyResult(o.step(s.machine, now, s.lastToken), now)
}

func deadlineReached(wake, now time.Time) bool { return !wake.IsZero() && !wake.After(now) }

// applyResult replays a step's records, adds them to the pending batch and defers its replies and
// actions.
func (s *Shard[M]) applyResult(o Result, now time.Time) error {
	if len(o.Records) > 0 {
		if err := s.stageRecords(o.Records, now.UnixMilli()); err != nil {
			return err
		}
	}
	for _, r := range o.Replies {
		call := s.waiting[r.Token]
		if call == nil {
			continue
		}
		delete(s.waiting, r.Token)
		s.deferred = append(s.deferred, deferredReply{s.endOffset, now.Add(s.o.CommitTimeout), call, r.Response})
	}
	for _, a := range o.Actions {
		s.actions = append(s.actions, pendingAction{s.endOffset, a})
	}
	for _, e := range o.Events {
		s.events.Log(e.level(), e.Message, e.subject(), e.Args...)
	}
	return nil
}

// stageRecords replays records and adds them to the pending batch. They are split only if they
// exceed the log's maximum batch size.
func (s *Shard[M]) stageRecords(records []Record, timestampMs int64) error {
	size := 0
	limit := s.o.Log.MaxBatchBytes()
	for _, r := range records {
		size += RecordSize(r)
	}
	if err := s.flushIfFull(size, min(maxBatchBytes, limit)); err != nil {
		return err
	}
	for _, r := range records {
		if err := s.flushIfFull(RecordSize(r), limit); err != nil {
			return err
		}
		if err := s.machine.Replay(s.endOffset, s.batchOptions().ProducerID, r); err != nil {
			return fmt.Errorf("%w: replaying a newly generated record: %w", ErrFailed, err)
		}
		s.builder.Append(timestampMs, r.Key, r.Value, nil)
		s.endOffset++
	}
	return nil
}

// flushIfFull appends the pending batch if adding size bytes would exceed limit.
func (s *Shard[M]) flushIfFull(size, limit int) error {
	if s.builder.Count() == 0 || s.builder.Size()+size <= limit {
		return nil
	}
	return s.flush()
}

// recordOverhead is the maximum encoded size of a record, excluding its key and value.
const recordOverhead = 32

// RecordSize returns an upper bound on the encoded size of r in bytes.
func RecordSize(r Record) int { return len(r.Key) + len(r.Value) + recordOverhead }

// BatchCapacity returns a function that reports the total RecordSize that currently fits in one
// batch.
func BatchCapacity(l Log) func() int {
	return func() int { return l.MaxBatchBytes() - protocol.BatchHeaderSize }
}

// flush appends the pending batch to the log.
func (s *Shard[M]) flush() error {
	count := int64(s.builder.Count())
	if count == 0 {
		return nil
	}
	var err error
	s.batch, err = s.builder.AppendTo(s.batch[:0])
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFailed, err)
	}
	s.builder.Reset(s.batchOptions())
	first, err := s.o.Log.Append(s.batch)
	switch {
	case err != nil:
		return err
	case first != s.endOffset-count:
		return fmt.Errorf("%w: appended at offset %d, expected %d: another writer modified the partition",
			ErrFailed, first, s.endOffset-count)
	}
	// The memory budget does not count these two buffers, and a broker can have hundreds of shards.
	const maxRetainedBytes = 32 << 10
	if cap(s.batch) > maxRetainedBytes {
		s.batch = nil
		s.builder = protocol.Builder{}
		s.builder.Reset(s.batchOptions())
	}
	return nil
}

// completeDeferred runs committed actions, sends committed replies and fails replies that timed
// out.
func (s *Shard[M]) completeDeferred(now time.Time) {
	highWatermark := s.o.Log.HighWatermark()
	for len(s.actions) > 0 && s.actions[0].endOffset <= highWatermark {
		s.o.RunAction(s.actions[0].action)
		s.actions[0] = pendingAction{} // The backing array must not keep it in memory.
		s.actions = s.actions[1:]
	}
	n := 0
	for ; n < len(s.deferred); n++ {
		p := &s.deferred[n]
		switch {
		case p.endOffset <= highWatermark:
			p.call.finish(p.resp, nil)
		case !p.deadline.After(now):
			p.call.finish(nil, ErrTimedOut)
		default:
			s.deferred = slices.Delete(s.deferred, 0, n)
			return
		}
	}
	clear(s.deferred)
	s.deferred = s.deferred[:0]
}

// nextTimeout returns the time until the next deadline, or false if there is none.
func (s *Shard[M]) nextTimeout(retry bool) (time.Duration, bool) {
	at := s.machine.NextDeadline()
	if len(s.held) > 0 { // Log.Watch does not signal a change of the ISR.
		if poll := s.o.Clock.Now().Add(retryBackoff); at.IsZero() || poll.Before(at) {
			at = poll
		}
	}
	if len(s.deferred) > 0 && (at.IsZero() || s.deferred[0].deadline.Before(at)) {
		at = s.deferred[0].deadline
	}
	if at.IsZero() {
		return 0, false
	}
	wait := at.Sub(s.o.Clock.Now())
	if retry {
		wait = max(wait, retryBackoff)
	}
	return max(wait, 0), true
}

// waitForWork blocks until a request, a high watermark change, the next deadline or Stop.
func (s *Shard[M]) waitForWork(retry bool) {
	select { // Avoid creating a timer if work is already pending.
	case <-s.wake:
		return
	default:
	}
	wait, timed := s.nextTimeout(retry)
	if !timed {
		select {
		case <-s.wake:
		case <-s.stop:
		}
		return
	}
	defer s.detectStall(clock.WithoutOffset(s.o.Clock).Now().Add(wait))
	timer := s.o.Clock.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-s.wake:
	case <-timer.C():
	case <-s.stop:
	}
}

// sleep waits for d. It returns false if the shard is stopped first.
func (s *Shard[M]) sleep(d time.Duration) bool {
	timer := s.o.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-s.stop:
		return false
	}
}

func (s *Shard[M]) setStateError(err error) {
	s.mu.Lock()
	s.stateErr = err
	s.mu.Unlock()
}

// rejectAll fails all pending calls and makes new requests fail too.
func (s *Shard[M]) rejectAll(err error) {
	isShardError := errors.Is(err, ErrNotCoordinator) || errors.Is(err, ErrFailed)
	if !isShardError {
		err = fmt.Errorf("%w: %w", ErrNotCoordinator, err)
	}
	s.mu.Lock()
	s.stateErr = err
	queue := s.queue
	s.queue = nil
	s.queuedItems = 0
	s.mu.Unlock()
	for _, o := range slices.Concat(queue, s.remaining, s.held) {
		o.call.finish(nil, err)
	}
	s.remaining = nil
	s.held = nil
	for _, c := range s.waiting {
		c.finish(nil, err)
	}
	s.waiting = nil
	for _, p := range s.deferred {
		p.call.finish(nil, err)
	}
	s.deferred = nil
}
