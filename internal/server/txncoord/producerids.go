package txncoord

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// blockAllocationTimeout limits the wait for a producer ID block from the controller. The
// allocation does not use the context of any client request.
const blockAllocationTimeout = 10 * time.Second

// ProducerIDManager assigns producer IDs from blocks allocated by the controller. Like Apache
// Kafka, it prefetches the next block at 90% usage, so producers can start while the controller is
// unavailable. IDs are never reused: unused IDs are discarded when the process exits.
type ProducerIDManager struct {
	alloc func(ctx context.Context) (first int64, count int32, err error)

	mu        sync.Mutex
	block     producerIDBlock  // The block in use.
	nextBlock producerIDBlock  // The prefetched block; empty if none.
	fetching  *blockAllocation // The in-flight allocation, or nil.
}

// producerIDBlock holds the unused producer IDs [next, end) of a block. When next reaches
// prefetchAt, the following block is requested.
type producerIDBlock struct{ next, prefetchAt, end int64 }

func (b producerIDBlock) remaining() int64 { return b.end - b.next }

// blockAllocation is an in-flight request for a producer ID block.
type blockAllocation struct {
	done chan struct{}
	err  error // Valid once done is closed.
}

// NewProducerIDManager returns a manager that calls alloc to obtain cluster-unique ID blocks.
func NewProducerIDManager(alloc func(ctx context.Context) (first int64, count int32, err error)) *ProducerIDManager {
	return &ProducerIDManager{alloc: alloc}
}

// TryNext returns an unused producer ID, or false if it would have to wait for a block.
func (p *ProducerIDManager) TryNext() (int64, bool) {
	id, wait := p.tryAcquire(1)
	return id, wait == nil
}

// Next returns an unused producer ID, waiting for a block if necessary. Concurrent callers share
// one allocation.
func (p *ProducerIDManager) Next(ctx context.Context) (int64, error) { return p.acquire(ctx, 1) }

// AwaitAvailable blocks until an ID is available. It does not reserve the ID, so TryNext may still
// fail.
func (p *ProducerIDManager) AwaitAvailable(ctx context.Context) error {
	_, err := p.acquire(ctx, 0)
	return err
}

func (p *ProducerIDManager) acquire(ctx context.Context, n int64) (int64, error) {
	for {
		id, wait := p.tryAcquire(n)
		if wait == nil {
			return id, nil
		}
		select {
		case <-wait.done:
			if wait.err != nil {
				return 0, wait.err
			}
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// tryAcquire consumes n IDs (0 or 1) and returns the first, or returns the allocation to wait for.
func (p *ProducerIDManager) tryAcquire(n int64) (int64, *blockAllocation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.block.remaining() == 0 && p.nextBlock.remaining() > 0 {
		p.block = p.nextBlock
		p.nextBlock = producerIDBlock{}
	}
	id := p.block.next
	available := p.block.remaining() > 0
	if available {
		p.block.next += n
	}
	if p.block.next >= p.block.prefetchAt && p.nextBlock.remaining() == 0 && p.fetching == nil {
		p.fetching = &blockAllocation{done: make(chan struct{})}
		go p.fetchBlock(p.fetching)
	}
	if !available {
		return 0, p.fetching
	}
	return id, nil
}

// fetchBlock allocates the next block. After an error, the next caller triggers a retry.
func (p *ProducerIDManager) fetchBlock(a *blockAllocation) {
	ctx, cancel := context.WithTimeout(context.Background(), blockAllocationTimeout)
	defer cancel()
	first, count, err := p.alloc(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && (first < p.block.end || count <= 0) {
		err = fmt.Errorf("invalid block of %d IDs starting at %d: previous block ended at %d",
			count, first, p.block.end)
	}
	if err == nil {
		end := first + int64(count)
		p.nextBlock = producerIDBlock{next: first, prefetchAt: end - int64(count)/10, end: end}
	} else {
		a.err = fmt.Errorf("allocating producer ids: %w", err)
	}
	p.fetching = nil
	close(a.done)
}
