package sharefetch

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

const (
	// maxBatchesPerRead limits the batch headers of one read.
	maxBatchesPerRead = 10_000
	// maxRetainedBatches is the largest header buffer that a share partition keeps.
	maxRetainedBatches = 64
	// maxReadsPerFetch limits the reads of one fetch that find only undeliverable records.
	maxReadsPerFetch = 16
)

// FetchResult holds the records that a member has acquired in one partition.
type FetchResult struct {
	Acquired []AcquiredRange
	// Records holds the record batches from the first to the last acquired offset, or is nil. As in
	// Kafka, it may include other offsets, which the client skips. The caller must release it.
	Records protocol.RecordSource
	Count   int64 // Number of acquired offsets.
	Bytes   int
}

// Loaded reports whether s may fetch from the share partition: its state is loaded, and it is below
// its limit of in-flight records.
func (p *Partition) Loaded(s *Session) bool {
	return s.owner.session <= p.admitted.Load() && p.fetchOffset.Load() != notFetchable
}

// Ready reports whether Fetch may return records or an error. It takes no locks.
func (p *Partition) Ready(s *Session) bool {
	if p.failed() {
		return true
	}
	isAdmitted := s.owner.session <= p.admitted.Load()
	return isAdmitted && p.hasRecords()
}

func (p *Partition) failed() bool { return p.dropped.Load() || !p.replica.HasLedSince(p.leaderEpoch) }

func (p *Partition) hasRecords() bool {
	r := p.readRequest(p.fetchOffset.Load(), 0)
	return r.Offset != notFetchable && p.replica.ReadyToRead(&r)
}

func (p *Partition) readRequest(offset int64, maxBytes int32) replication.ReadRequest {
	r := replication.ReadRequest{
		Offset:             offset,
		MaxBytes:           maxBytes,
		MinOneBatch:        true,
		CurrentLeaderEpoch: -1,
		LastFetchedEpoch:   -1,
	}
	if c := p.group.config.Load(); c != nil && c.ReadCommitted {
		r.Isolation = replication.ReadCommitted
	}
	return r
}

// ReadableBytes returns the size, up to maxBytes, of the log from the next offset to acquire. It
// returns maxBytes if Fetch would fail.
func (p *Partition) ReadableBytes(maxBytes int32) int {
	offset := p.fetchOffset.Load()
	if offset == notFetchable && !p.failed() {
		return 0
	}
	read, err := p.replica.Read(p.readRequest(offset, maxBytes))
	if err != nil || read.Records == nil {
		return int(maxBytes)
	}
	defer read.Records.Release()
	return read.Records.Size()
}

// Fetch acquires records for s from up to maxBytes of the log, or from one larger batch. It does
// not wait. The errors are those that clients handle in a ShareFetch response.
func (p *Partition) Fetch(s *Session, params AcquireParams, maxBytes int32) (FetchResult, error) {
	if p.dropIfLeadershipLost() {
		return FetchResult{}, context.Cause(p.ctx)
	}
	p.fetchMu.Lock()
	defer p.fetchMu.Unlock()
	for range maxReadsPerFetch {
		if s.Closed() || p.failed() || !p.Ready(s) {
			return FetchResult{}, nil
		}
		result, advanced, err := p.fetchOnce(s, params, maxBytes)
		if err != nil || result.Count > 0 || !advanced {
			return result, err
		}
	}
	(*dispatcher)(p).Wake() // Continue in the background if a fetch is waiting.
	return FetchResult{}, nil
}

// fetchOnce reads the log once. advanced is true if another read may find records to acquire.
func (p *Partition) fetchOnce(
	s *Session, params AcquireParams, maxBytes int32,
) (result FetchResult, advanced bool, err error) {
	logStart, highWatermark, lastStable, _ := p.replica.Offsets()
	m, plan, ok := p.planRead(params, logStart)
	if !ok {
		return result, false, nil
	}
	request := p.readRequest(plan.first, maxBytes)
	readLimit := highWatermark
	if request.Isolation == replication.ReadCommitted {
		readLimit = lastStable
	}
	if plan.first >= readLimit {
		return result, true, nil
	}
	read, err := p.replica.Read(request)
	var batches []logBatch
	if err == nil && read.Records != nil {
		batches, err = p.scanBatches(&read, plan)
	}
	if err == nil {
		result.Acquired, err = p.acquireBatches(m, s, params, offsetRange{plan.first, readLimit - 1}, batches)
	}
	if len(result.Acquired) > 0 {
		result.selectRecords(read.Records, batches)
		p.replica.AddStat(replication.BytesOut, int64(result.Bytes))
	} else if read.Records != nil {
		read.Records.Release()
	}
	if errors.Is(err, logstore.ErrOffsetOutOfRange) { // The log start offset has just advanced.
		return result, true, nil
	}
	return result, true, err
}

func (p *Partition) planRead(params AcquireParams, logStart int64) (m *machine, plan offsetRange, ok bool) {
	m = p.lockMachine()
	if m != nil && m.fetchOffset() < logStart {
		m.advanceLogStart(logStart)
		defer p.unlockMachine()
	} else {
		defer p.mu.Unlock() // The machine does not change.
	}
	if m != nil {
		plan, ok = m.planRead(params)
		if plan.first == notFetchable {
			p.fetchOffset.Store(notFetchable) // The limit of in-flight records was lowered.
		}
	}
	return m, plan, ok
}

// scanBatches returns the headers of the batches that cover plan, and of further batches if the
// last ones are aborted. The result is valid until fetchMu is released.
func (p *Partition) scanBatches(read *replication.ReadResult, plan offsetRange) ([]logBatch, error) {
	batches := p.batches[:0]
	next := plan.first
	filter := newAbortFilter(read.Aborted)
	err := read.Records.ScanBatches(func(b logstore.BatchInfo) bool {
		batch := logBatch{
			first:    b.BaseOffset,
			last:     b.LastOffset,
			position: b.Position,
			size:     b.Size,
			aborted:  filter.isAborted(b),
		}
		if b.BaseOffset < 0 {
			batch.first = next
		}
		batches = append(batches, batch)
		next = b.LastOffset + 1
		return (batch.last < plan.last || batch.aborted) && len(batches) < maxBatchesPerRead
	})
	if cap(batches) <= maxRetainedBatches {
		p.batches = batches
	}
	if err == nil && len(batches) == 0 {
		err = protocol.ErrCorrupt // The read returned at least one complete batch.
	}
	return batches, err
}

// acquireBatches acquires offsets of batches, which were read for m from the start of readable. If
// there are no batches, compaction has removed all of readable.
func (p *Partition) acquireBatches(
	m *machine, s *Session, params AcquireParams, readable offsetRange, batches []logBatch,
) ([]AcquiredRange, error) {
	current := p.lockMachine()
	defer p.unlockMachine()
	switch {
	case current != m, s.Closed(), p.failed(): // Checked under mu, so that no lock outlives its session.
		return nil, nil
	case len(batches) == 0:
		m.skipEmptyRange(readable)
		return nil, nil
	case !p.reserveRuns(s.client, maxNewRuns(params, batches)):
		return nil, kerr.UnknownServerError
	}
	return m.acquire(s.owner, params, readable.first, batches, p.manager.now()), nil
}

// maxNewRuns estimates the number of runs that acquiring batches adds.
func maxNewRuns(params AcquireParams, batches []logBatch) int {
	offsets := batches[len(batches)-1].last - batches[0].first
	return 2 + int(min(int64(len(batches)), offsets/max(1, params.BatchSize)))
}

// selectRecords sets the result's records to the part of records that the client needs, and takes
// ownership of records.
func (r *FetchResult) selectRecords(records *logstore.Slice, batches []logBatch) {
	for _, a := range r.Acquired {
		r.Count += a.Last - a.First + 1
	}
	first := r.Acquired[0].First
	last := r.Acquired[len(r.Acquired)-1].Last
	position := -1
	for _, b := range batches {
		if b.last < first || b.first > last {
			continue
		}
		if position < 0 {
			position = b.position
		}
		r.Bytes += b.size
	}
	records.Narrow(position, r.Bytes)
	r.Records = records
}

// abortFilter finds the batches of aborted transactions, as a read_committed consumer does.
type abortFilter struct {
	upcoming []logstore.AbortedTxn // Sorted by first offset.
	open     map[int64]bool        // Producers whose current transaction is aborted.
}

func newAbortFilter(aborted []logstore.AbortedTxn) abortFilter {
	if len(aborted) == 0 {
		return abortFilter{}
	}
	slices.SortFunc(aborted, func(a, b logstore.AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return abortFilter{aborted, map[int64]bool{}}
}

// isAborted must be called for each batch in order. As in Kafka, markers are delivered.
func (f *abortFilter) isAborted(b logstore.BatchInfo) bool {
	for len(f.upcoming) > 0 && f.upcoming[0].FirstOffset <= b.LastOffset {
		f.open[f.upcoming[0].ProducerID] = true
		f.upcoming = f.upcoming[1:]
	}
	if b.Control {
		delete(f.open, b.ProducerID)
	}
	return f.open[b.ProducerID]
}

// Watch is the registration of a waiting fetch with a share partition.
type Watch struct {
	partition *Partition
	element   *list.Element
}

// Watch registers a fetch that waits for records. The caller must check Ready afterward.
func (p *Partition) Watch(fetch replication.DelayedOperation) Watch {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiterCount.Add(1)
	return Watch{p, p.waiters.PushBack(fetch)}
}

// Close unregisters the fetch. It must be called at most once, and does nothing on a zero Watch.
func (w Watch) Close() {
	if p := w.partition; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.waiterCount.Add(-1)
		p.waiters.Remove(w.element)
	}
}

// dispatcher serves a share partition's waiting fetches in order, for as long as records are
// available. It is the only watcher of the log, so an append costs the same for 1 and for 100
// waiting consumers, and wakes only those that will receive records.
type dispatcher Partition

// MayComplete implements replication.DelayedOperation.
func (d *dispatcher) MayComplete() bool {
	p := (*Partition)(d)
	if p.waiterCount.Load() == 0 {
		return !p.dropped.Load() && p.failed()
	}
	return p.failed() || p.hasRecords()
}

// Wake implements replication.Waiter.
func (d *dispatcher) Wake() {
	if d.dispatches.Add(1) == 1 {
		go d.dispatch()
	}
}

// TryComplete implements replication.DelayedOperation.
func (d *dispatcher) TryComplete() {
	if d.dispatches.Add(1) == 1 {
		d.dispatch()
	}
}

// dispatch offers records to each waiting fetch once, and repeats if it was woken meanwhile.
func (d *dispatcher) dispatch() {
	for {
		requested := d.dispatches.Load()
		(*Partition)(d).dropIfLeadershipLost()
		for n := d.waiterCount.Load(); n > 0 && d.MayComplete(); n-- {
			if fetch := d.rotateWaiters(); fetch != nil {
				fetch.TryComplete()
			}
		}
		if d.dispatches.CompareAndSwap(requested, 0) {
			return
		}
	}
}

// rotateWaiters moves the first waiting fetch to the back and returns it, or nil if there is none.
func (d *dispatcher) rotateWaiters() replication.DelayedOperation {
	d.mu.Lock()
	defer d.mu.Unlock()
	first := d.waiters.Front()
	if first == nil {
		return nil
	}
	d.waiters.MoveToBack(first)
	return first.Value.(replication.DelayedOperation)
}
