package recordwriter

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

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
	// Write is called for each record in order, on the goroutine of Run. Both are valid until it returns.
	Write func(r *Record, out *kgo.Record) error
	// Lines has the records that Run has passed to Write.
	Lines LineIndex
	// Now is when Run began to pass the current chunk of records to Write. It spares Write the clock.
	Now time.Time
}

// chunk holds consecutive records, and the error that follows them.
type chunk struct {
	records []Record
	values  []byte // The bytes of the records' values.
	encoded []kgo.Record
	err     *InputError // It lacks the number.
	isUTF16 bool
	ready   chan struct{}
}

// Run passes the records of in to Write, until the first error. An error of the source or of Encode is an *InputError,
// and follows all earlier records. The end of ctx stops the reading: Run writes the records that it has queued, and
// returns the cause. A read of in may outlast Run.
func (p *Pipeline) Run(ctx context.Context, in io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := &chunker{ctx: ctx, in: in, encode: p.Encode, queue: make(chan *chunk, maxQueuedChunks), current: new(chunk)}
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
		p.Lines.IsUTF16, p.Now = next.isUTF16, time.Now()
		for i := range next.encoded {
			p.Lines.add(next.records[i].Position)
			if err := p.Write(&next.records[i], &next.encoded[i]); err != nil {
				return err
			}
		}
		count += len(next.encoded)
		if next.err != nil {
			next.err.Number = count + 1
			return next.err
		}
		c.unused.Put(next)
	}
}

// chunker is the goroutine that reads the input.
type chunker struct {
	ctx     context.Context //nolint:containedctx // Read has no parameter for it.
	in      io.Reader
	encode  func(*Record, *kgo.Record) error
	queue   chan *chunk
	current *chunk
	unused  sync.Pool // Of *chunk.

	hasRead, isUTF16 bool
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
		c.current.add(r)
		if len(c.current.records) == maxChunkRecords || len(c.current.values) >= maxChunkBytes {
			c.flush()
		}
	}
}

// Read implements io.Reader. The records that are complete do not wait for more input.
func (c *chunker) Read(p []byte) (int, error) {
	c.flush()
	n, err := c.in.Read(p)
	if !c.hasRead && n > 0 {
		c.hasRead, c.isUTF16 = true, isUTF16(p[:n])
	}
	return n, err
}

func (c *chunker) flush() {
	// Once ctx has ended, a chunk may have been dropped, and a later one would leave a gap.
	if len(c.current.records) == 0 && c.current.err == nil || c.ctx.Err() != nil {
		return
	}
	full := c.current
	full.ready, full.isUTF16, c.current = make(chan struct{}), c.isUTF16, new(chunk)
	if old, ok := c.unused.Get().(*chunk); ok {
		c.current.records, c.current.values, c.current.encoded = old.records[:0], old.values[:0], old.encoded[:0]
	}
	go full.encodeAll(c.encode)
	select {
	case c.queue <- full:
	case <-c.ctx.Done():
	}
}

// add appends r with a copy of its value, whose bytes the source reuses.
func (c *chunk) add(r *Record) {
	if start := len(c.values); len(r.Value.Data) > 0 {
		c.values = append(c.values, r.Value.Data...)
		r.Value.Data = slices.Clip(c.values[start:])
	}
	c.records = append(c.records, *r)
}

func (c *chunk) encodeAll(encode func(*Record, *kgo.Record) error) {
	defer close(c.ready)
	c.encoded = append(c.encoded, make([]kgo.Record, len(c.records))...)
	for i := range c.records {
		if err := encode(&c.records[i], &c.encoded[i]); err != nil {
			c.encoded, c.err = c.encoded[:i], &InputError{Line: c.records[i].Position.Line, Cause: err}
			return
		}
	}
}
