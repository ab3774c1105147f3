package recordwriter

import (
	"context"
	"io"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// A chunk ends at one of these limits, or before a read of the input, which may block.
	maxChunkRecords = 256
	maxChunkBytes   = 256 << 10
	// maxQueuedChunks limits the chunks that are being encoded.
	maxQueuedChunks = 4
)

// Pipeline reads, encodes and writes records concurrently, and keeps their order.
type Pipeline struct {
	// Open returns the source of an input.
	Open func(io.Reader) Source
	// Encode completes out, which is zero. Its calls are concurrent.
	Encode func(r *Record, out *kgo.Record) error
	// Write is called for each record in order, on the goroutine of Run. r is valid until it returns.
	Write func(r *Record, out *kgo.Record) error
}

// chunk holds consecutive records, and the error that follows them.
type chunk struct {
	records []Record
	bytes   int
	encoded []kgo.Record
	err     *InputError // It lacks the number.
	ready   chan struct{}
}

// Run passes the records of in to Write, until the first error. An error of the source or of Encode is an *InputError,
// and follows all earlier records. The end of ctx stops the reading: Run writes the records that it has queued, and
// returns the cause. A read of in may outlast Run.
func (p *Pipeline) Run(ctx context.Context, in io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := &chunker{ctx: ctx, in: in, encode: p.Encode, queue: make(chan *chunk, maxQueuedChunks)}
	go c.readAll(p.Open)
	for count := 0; ; {
		var next *chunk
		select {
		case next = <-c.queue:
		case <-ctx.Done():
			if len(c.queue) > 0 {
				next = <-c.queue
			}
		}
		if next == nil {
			return context.Cause(ctx)
		}
		<-next.ready
		for i := range next.encoded {
			if err := p.Write(&next.records[i], &next.encoded[i]); err != nil {
				return err
			}
		}
		count += len(next.encoded)
		if next.err != nil {
			next.err.Number = count + 1
			return next.err
		}
		clear(next.records)
		c.unused.Put(&next.records)
	}
}

// chunker is the goroutine that reads the input.
type chunker struct {
	ctx     context.Context //nolint:containedctx // Read has no parameter for it.
	in      io.Reader
	encode  func(*Record, *kgo.Record) error
	queue   chan *chunk
	current chunk
	unused  sync.Pool // Of *[]Record.
}

func (c *chunker) readAll(open func(io.Reader) Source) {
	defer close(c.queue)
	defer c.flush()
	source, r := open(c), new(Record)
	for c.ctx.Err() == nil {
		*r = Record{}
		if err := source(r); err == io.EOF { //nolint:errorlint // An error that wraps it is a failure.
			return
		} else if err != nil {
			c.current.err = &InputError{Line: r.Position.Line, Cause: err}
			return
		}
		c.current.records = append(c.current.records, *r)
		c.current.bytes += len(r.Value.Data)
		if len(c.current.records) == maxChunkRecords || c.current.bytes >= maxChunkBytes {
			c.flush()
		}
	}
}

// Read implements io.Reader. The records that are complete do not wait for more input.
func (c *chunker) Read(p []byte) (int, error) {
	c.flush()
	return c.in.Read(p)
}

func (c *chunker) flush() {
	// Once ctx has ended, a chunk may have been dropped, and a later one would leave a gap.
	if len(c.current.records) == 0 && c.current.err == nil || c.ctx.Err() != nil {
		return
	}
	full := new(c.current)
	full.ready, c.current = make(chan struct{}), chunk{}
	if records, ok := c.unused.Get().(*[]Record); ok {
		c.current.records = (*records)[:0]
	}
	go full.encodeAll(c.encode)
	select {
	case c.queue <- full:
	case <-c.ctx.Done():
	}
}

func (c *chunk) encodeAll(encode func(*Record, *kgo.Record) error) {
	defer close(c.ready)
	c.encoded = make([]kgo.Record, len(c.records))
	for i := range c.records {
		if err := encode(&c.records[i], &c.encoded[i]); err != nil {
			c.encoded, c.err = c.encoded[:i], &InputError{Line: c.records[i].Position.Line, Cause: err}
			return
		}
	}
}
