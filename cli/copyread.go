package cli

import (
	"context"
	"iter"
	"slices"

	"minikafka/records/recordreader"
)

// earlyRead is a read of the source that starts before its records are needed, so that its round trips overlap others.
// The reader bounds what it fetches ahead.
type earlyRead struct {
	ranges []recordreader.Range
	chunks iter.Seq2[*recordreader.Chunk, error]
	stop   func()
}

// startEarlyRead starts to read ranges, which the next call of read is likely to request.
func (c *copyCmd) startEarlyRead(ranges []recordreader.Range) {
	ctx, cancel := context.WithCancel(c.source.ctx)
	// A deletion is reported with its chunk, so that only the caller's goroutine prints, and a discarded read does not.
	var deleted []recordreader.Range
	reader := c.source.newReader()
	reader.OnDeleted = func(r recordreader.Range) { deleted = append(deleted, r) }
	next, stop := iter.Pull2(reader.Read(ctx, ranges))
	var (
		chunk *recordreader.Chunk
		err   error
		ok    bool
	)
	hasFirst := make(chan struct{})
	go func() {
		defer close(hasFirst)
		chunk, err, ok = next()
	}()
	c.early = &earlyRead{
		ranges: ranges,
		chunks: func(yield func(*recordreader.Chunk, error) bool) {
			for <-hasFirst; ok; chunk, err, ok = next() {
				for _, r := range deleted {
					c.source.reportDeleted(r)
				}
				if deleted = nil; !yield(chunk, err) {
					return
				}
			}
		},
		stop: func() {
			cancel()
			<-hasFirst
			stop()
		},
	}
}

func (c *copyCmd) stopEarlyRead() {
	if c.early != nil {
		c.early.stop()
		c.early = nil
	}
}

// read yields the records of ranges of the source. It continues the early read if that has the same ranges, and
// otherwise ends it, because reads share a cache.
func (c *copyCmd) read(ranges []recordreader.Range) iter.Seq2[*recordreader.Chunk, error] {
	return func(yield func(*recordreader.Chunk, error) bool) {
		if c.early != nil && slices.Equal(c.early.ranges, ranges) {
			defer c.stopEarlyRead()
			c.early.chunks(yield)
			return
		}
		c.stopEarlyRead()
		c.source.newReader().Read(c.source.ctx, ranges)(yield)
	}
}
