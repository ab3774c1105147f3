package recordreader

import (
	"bytes"
	"context"
)

// maxCacheBytes limits a Cache, and the response that fills it.
const maxCacheBytes = 16 << 20

// Cache holds the last batches of ranges, from FindLast or Prefetch until Read takes them. The zero value is empty.
// The reads that share a Cache must not run concurrently.
type Cache struct {
	segments map[cacheKey]segment
	bytes    int
}

type cacheKey struct {
	topic         string
	partition     int32
	end           int64
	readCommitted bool
}

// newTailFetcher returns a fetcher for the last offsets of partitions, which fills r.Cache.
func newTailFetcher(r *Reader, ranges []Range) *fetcher {
	f := newFetcher(r, ranges)
	if r.Cache != nil {
		// Few records follow these ranges, so high limits waste little, and one response has each last batch.
		f.fillsCache, f.fetchBytes, f.minPartitionBytes = true, maxCacheBytes, maxFetchBytes
	}
	return f
}

// Prefetch fills r.Cache with short ranges, so that a later Read of them needs no round trip. It stops at the first
// failure, which that Read then handles, and once it has fetched as much as the cache can hold.
func (r *Reader) Prefetch(ctx context.Context, ranges []Range) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	withoutRetries := *r
	withoutRetries.FindTopic = nil
	f := newFetcher(&withoutRetries, ranges)
	f.fillsCache = true
	segments := make(chan segment)
	go func() {
		defer close(segments)
		f.run(ctx, segments)
	}()
	fetchedBytes := 0
	for s := range segments {
		if fetchedBytes += len(s.batches); fetchedBytes >= maxCacheBytes {
			cancel()
		}
	}
}

// add keeps s if it ends span.
func (c *Cache) add(span Range, readCommitted bool, s segment) {
	isPlainEnd := s.isLast && !s.isBlocked && !s.isDeleted
	if !isPlainEnd || c.bytes+len(s.batches) > maxCacheBytes {
		return
	}
	if c.segments == nil {
		c.segments = map[cacheKey]segment{}
	}
	s.batches = bytes.Clone(s.batches)
	c.bytes += len(s.batches)
	c.segments[cacheKey{span.Topic, span.Partition, s.to, readCommitted}] = s
}

// remove returns the segment that holds all of span, if there is one. c may be nil.
func (c *Cache) remove(span Range, readCommitted bool) (s segment, ok bool) {
	if c == nil {
		return s, false
	}
	key := cacheKey{span.Topic, span.Partition, span.End, readCommitted}
	if s, ok = c.segments[key]; !ok || span.Start < s.from || span.Start >= span.End {
		return s, false
	}
	delete(c.segments, key)
	c.bytes -= len(s.batches)
	s.from = span.Start
	return s, true
}
