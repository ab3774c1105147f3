package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/clock"
	"minikafka/protocol"
)

const (
	// maxInFlight is how many answers of a connection may be due; then nothing more is read from it.
	maxInFlight = 64
	// flushBytes of coalesced answers are written without waiting for more.
	flushBytes = 64 << 10
)

// errClosed ends a connection whose answers cannot be written any more.
var errClosed = errors.New("connection is closed")

// answers writes responses in the order of their requests. Those that are there at once are coalesced
// into one buffer by the connection's goroutine while nothing else is due. Behind a Later they park in
// the queue, and whoever completes the answer at its head writes it and the ready ones that follow.
type answers struct {
	ctx  context.Context //nolint:containedctx // the connection's: Laters end with it
	sink *sink
	// fail is told of the first write error, and of a panic in a Later.
	fail func(reason error)
	// guard runs a Later and turns its panic into an error.
	guard func(later func()) error
	// unread is all connections'.
	unread *unreadAnswers
	// clock is for clients that are over a quota. They rest no longer than a connection may be idle: whether the peer has gone may
	// only show when it is read again.
	clock       clock.Clock
	longestRest time.Duration

	// asked is the present request, for counts; only the connection's goroutine.
	asked  counted
	counts *requestStripe // nil: nothing is counted

	// memory is the present request's. Only the connection's goroutine.
	memory heldMemory

	buf    []byte // coalesced; only the connection's goroutine, only while the queue is empty
	bufAPI int16  // of the last one in it

	laters sync.WaitGroup
	room   chan struct{} // one token whenever the queue became shorter

	mu      sync.Mutex
	queue   []*answer   // in request order
	writing bool        // someone writes the queue's head
	failed  bool        // nothing is written any more
	rests   clock.Timer // of a client that is over a quota: until it fires nothing is handled; nil: the client need not wait
	until   time.Time   // when the client may go on
	watch   peerWatch   // while the connection's goroutine waits for its turn
}

// answer is a place in the queue.
type answer struct {
	header protocol.Header
	asked  counted
	ready  bool
	// delayed is whom to tell when the connection ends; nil once it is ready, and for Laters.
	delayed handlers.Delayed
	wait    time.Duration   // that the client is told when it is ready
	parts   []protocol.Part // of a ready one; empty: no answer is due
	pooled  []byte          // what parts' bytes lie in
	memory  heldMemory      // until it is encoded
}

func newAnswers(ctx context.Context, s *sink, fail func(error)) *answers {
	return &answers{ctx: ctx, sink: s, fail: fail, room: make(chan struct{}, 1),
		guard: func(later func()) error { later(); return nil }}
}

// due says whether answers are outstanding.
func (a *answers) due() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.queue) > 0 || a.writing
}

// awaitTurn waits until a request may be handled. As in Kafka, a connection's requests have their effects
// one after the other: nothing is handled while an earlier one waits. Produce alone need not wait for
// Produce: the appends are done in order, and only the answers wait (for replicas). There must be room in the queue, too.
func (a *answers) awaitTurn(key int16, stop <-chan struct{}, beforeWait func() error) error {
	for !a.mayHandle(key) {
		if err := beforeWait(); err != nil {
			return err
		}
		// Nothing is read meanwhile: look watches the peer.
		select {
		case <-a.room:
		case <-a.resting():
			a.goOn()
		case <-stop:
			return errInterrupted
		case <-a.ctx.Done():
			return errClosed
		}
	}
	return nil
}

func (a *answers) mayHandle(key int16) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.watch.waiting = a.mustWait(key)
	if a.watch.waiting {
		a.watch.begin(a.look)
	}
	return !a.watch.waiting
}

// rest has nothing handled for a time, as the client is over a quota (KIP-219).
func (a *answers) rest(wait time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	wait = min(wait, a.longestRest)
	a.until = a.clock.Now().Add(wait)
	if a.rests == nil {
		a.rests = a.clock.NewTimer(wait)
		return
	}
	a.rests.Reset(wait)
}

// resting has a message when the client has waited for its quota.
func (a *answers) resting() <-chan time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.rests == nil {
		return nil
	}
	return a.rests.C()
}

// goOn comes after that message. Another answer may have made the time longer.
func (a *answers) goOn() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if left := a.until.Sub(a.clock.Now()); left > 0 {
		a.rests.Reset(left)
		return
	}
	a.rests = nil
}

// mustWait is called with mu held.
func (a *answers) mustWait(key int16) bool {
	const produce = 0
	if a.rests != nil {
		return true
	}
	for _, w := range a.queue {
		if key != produce || w.header.Key != produce {
			return true
		}
	}
	return len(a.queue) >= maxInFlight
}

// add takes what a handler returned. Only the connection's goroutine calls it.
func (a *answers) add(h protocol.Header, given handlers.Answer) error {
	resp := given.Now
	switch {
	case given.Later != nil:
		a.asked.handled = a.counts.now()
		w := &answer{header: h, asked: a.asked, wait: given.Wait, memory: a.memory.later()}
		return a.addLater(w, given.Later)
	case given.Delayed != nil:
		a.asked.handled = a.counts.now()
		a.memory.end()
		return a.addDelayed(&answer{header: h, asked: a.asked, wait: given.Wait, delayed: given.Delayed})
	}
	if resp == nil {
		a.counts.end(&a.asked, nil)
		a.memory.end()
		return nil // acks=0
	}
	if !a.due() {
		return a.addNow(h, resp)
	}
	w := &answer{header: h}
	w.encode(resp)
	a.counts.end(&a.asked, resp)
	w.asked = a.asked
	a.memory.end() // before anything is written: the peer may be slow
	return a.push(w)
}

// addNow coalesces: nothing is due, so the buffer is the head.
func (a *answers) addNow(h protocol.Header, resp kmsg.Response) error {
	if records, ok := resp.(*protocol.FetchResponse); ok {
		w := &answer{header: h}
		w.encode(records)
		a.counts.end(&a.asked, resp)
		a.memory.end()
		defer w.release()
		if err := a.flush(); err != nil {
			return err
		}
		return a.writeParts(a.asked.api, w.parts)
	}
	if a.buf == nil {
		a.buf = a.memory.buffer()
	}
	a.buf, a.bufAPI = appendAnswer(a.buf, h, resp), a.asked.api
	a.counts.end(&a.asked, resp)
	a.memory.end()
	if cap(a.buf) >= flushBytes { // also where the answer turned out small: the next one may have to wait
		return a.flush()
	}
	return nil
}

// flush writes what was coalesced.
func (a *answers) flush() error {
	if len(a.buf) == 0 {
		return nil
	}
	err := a.send(a.bufAPI, cap(a.buf), func() error { return a.sink.writeBytes(a.buf) })
	recycle(a.buf)
	a.buf = nil
	return err
}

// send has the sink write, and counts how long that takes for the last of the answers.
func (a *answers) send(api int16, memory int, write func() error) error {
	begun := a.counts.now()
	err := a.unread.write(memory, &a.sink.sent, a.fail, write)
	a.counts.took(api, responseSendTime, a.counts.now()-begun)
	return err
}

// flushAtOnce is flush where the peer takes all of it without a wait; else nothing is written yet.
func (a *answers) flushAtOnce() error {
	if len(a.buf) == 0 || len(a.buf) > sentAtOnce || !a.sink.to.idle() {
		return nil
	}
	return a.flush()
}

func (a *answers) addLater(w *answer, later func(context.Context) kmsg.Response) error {
	if err := a.flush(); err != nil {
		w.release()
		return err
	}
	if err := a.push(w); err != nil {
		return err
	}
	a.laters.Go(func() {
		ctx := a.ctx
		if w.memory != (heldMemory{}) {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, coordinatorsPatience)
			defer cancel()
		}
		if err := a.guard(func() { a.fill(w, later(ctx)) }); err != nil {
			a.fail(err)
			return
		}
		a.writeReady()
	})
	return nil
}

// addDelayed queues an answer that others complete, on their goroutines: on those, nothing may wait for this peer.
func (a *answers) addDelayed(w *answer) error {
	if err := a.flush(); err != nil {
		return err
	}
	d := w.delayed
	if err := a.push(w); err != nil {
		return err
	}
	a.laters.Add(1)
	d.Begin(func(look func() kmsg.Response) {
		size := -1 // there is no response yet
		err := a.guard(func() {
			if resp := look(); resp != nil {
				size = a.fill(w, resp)
			}
		})
		switch {
		case err != nil:
			a.fail(err)
		case size < 0:
			return
		case size <= sentAtOnce && a.sink.to.idle():
			a.writeReady()
		default:
			a.laters.Go(a.writeReady)
		}
		a.laters.Done()
	})
	return nil
}

// sentAtOnce bytes are taken by any socket that has nothing left to send.
const sentAtOnce = 16 << 10

// push queues an answer: awaitTurn has seen to the room.
func (a *answers) push(w *answer) error {
	a.mu.Lock()
	if a.failed {
		a.mu.Unlock()
		w.release()
		return errClosed
	}
	a.queue = append(a.queue, w)
	a.mu.Unlock()
	if w.ready {
		a.writeReady() // the Laters before it may be gone by now
	}
	return nil
}

// fill makes a queued answer ready and returns its size in bytes.
func (a *answers) fill(w *answer, resp kmsg.Response) (size int) {
	done := answer{header: w.header, asked: w.asked, ready: true, memory: w.memory}
	if wait := handlers.Throttled(resp, w.wait); wait > 0 {
		a.rest(wait)
	}
	if resp != nil {
		done.encode(resp)
	}
	a.counts.end(&done.asked, resp)
	done.memory.end()
	for _, p := range done.parts {
		size += partSize(p)
	}
	a.mu.Lock()
	*w = done
	a.mu.Unlock()
	return size
}

// writeReady writes the queue's head while it is ready, unless another does.
func (a *answers) writeReady() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.writing {
		return
	}
	a.writing = true
	for len(a.queue) > 0 && a.queue[0].ready {
		n := 1
		for n < len(a.queue) && a.queue[n].ready {
			n++
		}
		batch := a.queue[:n:n]
		a.queue = a.queue[n:]
		failed := a.failed
		a.mu.Unlock()
		err := a.write(batch, failed)
		if err != nil {
			a.fail(err)
		}
		a.mu.Lock()
		a.failed = a.failed || err != nil
		select {
		case a.room <- struct{}{}:
		default:
		}
	}
	a.writing = false
}

// write is called by whoever comes, without a lock: a panic ends the connection, and not the broker.
func (a *answers) write(batch []*answer, failed bool) (err error) {
	defer func() {
		for _, w := range batch {
			w.release()
		}
		if v := recover(); v != nil {
			err = a.guard(func() { panic(v) })
		}
	}()
	now := a.counts.now()
	for _, w := range batch {
		a.counts.took(w.asked.api, responseQueueTime, now-w.asked.ready)
	}
	parts := batch[0].parts
	if len(batch) > 1 {
		parts = nil
		for _, w := range batch {
			parts = append(parts, w.parts...)
		}
	}
	if failed {
		return nil
	}
	return a.writeParts(batch[len(batch)-1].asked.api, parts)
}

func (a *answers) writeParts(api int16, parts []protocol.Part) error {
	memory := 0 // records lie in files
	for i := range parts {
		memory += len(parts[i].Bytes)
	}
	return a.send(api, memory, func() error { return a.sink.writeParts(parts) })
}

// close waits for all Laters and lets go of what was not written. With drain, what is ready is written
// first; the connection's context must have ended, so that Laters end too.
func (a *answers) close(drain bool) error {
	a.memory.end() // of a request that ended the connection
	var err error
	if drain {
		err = a.flush()
	}
	a.mu.Lock()
	a.watch.waiting = false
	a.failed = a.failed || !drain || err != nil
	var delayed []handlers.Delayed
	for _, w := range a.queue {
		if w.delayed != nil {
			delayed = append(delayed, w.delayed)
		}
	}
	a.mu.Unlock()
	for _, d := range delayed {
		d.End()
	}
	a.laters.Wait()
	a.writeReady()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range a.queue {
		w.release()
	}
	a.queue = nil
	if a.buf != nil {
		recycle(a.buf)
		a.buf = nil
	}
	return err
}

// appendAnswer appends a whole response frame.
func appendAnswer(dst []byte, h protocol.Header, resp kmsg.Response) []byte {
	resp.SetVersion(h.Version)
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = protocol.AppendResponseHeader(dst, h)
	dst = resp.AppendTo(dst)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-frameSizeBytes))
	return dst
}

// encode makes the parts of a response and marks it ready.
func (w *answer) encode(resp kmsg.Response) {
	w.ready = true
	w.pooled = w.memory.buffer()
	records, ok := resp.(*protocol.FetchResponse)
	if !ok {
		w.pooled = appendAnswer(w.pooled, w.header, resp)
		if unused := cap(w.pooled) - len(w.pooled); unused > max(len(w.pooled), burstBuffer) { // it may wait for a slow peer
			large := w.pooled
			w.pooled = slices.Clone(large)
			recycle(large)
		}
		w.parts = []protocol.Part{{Bytes: w.pooled}}
		return
	}
	records.SetVersion(w.header.Version)
	head := protocol.AppendResponseHeader(append(w.pooled, 0, 0, 0, 0), w.header)
	parts, size := records.AppendParts([]protocol.Part{{Bytes: head}})
	// The head may have moved: the first part begins with it.
	binary.BigEndian.PutUint32(parts[0].Bytes, uint32(len(head)-frameSizeBytes+size))
	w.parts = parts
}

// release lets go of files and buffers, once.
func (w *answer) release() {
	w.memory.end()
	for _, p := range w.parts {
		if p.Source != nil {
			p.Source.Release()
		}
	}
	w.parts = nil
	if w.pooled != nil {
		recycle(w.pooled)
		w.pooled = nil
	}
}

// recovered makes a panic an error that carries the stack.
type recovered struct {
	value any
	stack []byte
}

func (r *recovered) Error() string { return fmt.Sprintf("panic: %v", r.value) }
