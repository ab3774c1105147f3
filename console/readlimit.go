package console

import (
	"context"
	"sync"

	"minikafka/admin"
	"minikafka/internal/lib/membudget"
)

const (
	// smallReadBytes is the largest fetch response, and the largest decompressed batch, that a reader may hold
	// without a permit. It exceeds Kafka's default message.max.bytes.
	smallReadBytes = admin.FetchMaxBytes * 5 / 4
	// budgetPerLargeRead is the memory budget for which one permit is issued.
	budgetPerLargeRead = 512 << 20
	// responseBudgetDivisor gives the fraction of the memory budget that one response may take.
	responseBudgetDivisor = 4
)

// maxResponseBytes returns the size of the largest response that the console accepts from a broker.
func maxResponseBytes(budget membudget.Budget) int32 {
	if budget == 0 {
		return maxKafkaResponseBytes
	}
	return int32(min(max(budget/responseBudgetDivisor, smallReadBytes), maxKafkaResponseBytes))
}

// readLimiter bounds the batches that the console's readers hold. Small reads need no permit, so a slow export
// of large batches delays only other large reads.
type readLimiter struct {
	permits chan struct{}
	// decompressMu limits the console to one decoder, whose window can be much larger than its output.
	decompressMu sync.Mutex
}

// newReadLimiter returns nil if there is no memory limit.
func newReadLimiter(budget membudget.Budget) *readLimiter {
	if budget == 0 {
		return nil
	}
	return &readLimiter{permits: make(chan struct{}, max(1, budget/budgetPerLargeRead))}
}

// acquire waits for a permit. A holder may wait for topicReader.scanLock, so acquire must not be called under that
// lock. If l is nil, every read is permitted.
func (l *readLimiter) acquire(ctx context.Context) (release func(), _ error) {
	if l == nil {
		return func() {}, nil
	}
	select {
	case l.permits <- struct{}{}:
		return func() { <-l.permits }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// acquireSamplePermit waits briefly for a permit, because a sample may have large batches.
func (c *clusterClient) acquireSamplePermit(ctx context.Context) (release func(), _ error) {
	ctx, cancel := context.WithTimeout(ctx, admin.SampleTimeout)
	defer cancel()
	return c.readLimiter.acquire(ctx)
}

// sampleRecords is SampleRecords with a permit.
func (c *clusterClient) sampleRecords(ctx context.Context, topic string) *admin.Sample {
	release, err := c.acquireSamplePermit(ctx)
	if err != nil {
		return &admin.Sample{Gaps: admin.Gaps{admin.SampleGap(topic, err)}}
	}
	defer release()
	return c.SampleRecords(ctx, topic)
}
