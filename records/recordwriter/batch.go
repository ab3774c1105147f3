package recordwriter

import (
	"sync"

	"minikafka/protocol"
)

// batch holds consecutive records of one partition. Its records never change once it has been sent, so the broker
// recognizes a repetition.
type batch struct {
	partition int32
	builder   protocol.Builder
	entries   []entry
	// producer identifies the batch in the current attempt.
	producer protocol.BuilderOptions
	// largestSize is the largest size that the buffers have held.
	largestSize int

	isStored    bool
	baseOffset  int64 // That of the acknowledgement, or -1 if it has none.
	mayBeStored bool  // An attempt has ended without a definite response.
	err         error // The failure of the last attempt.
	culprit     int   // The index of the record that the broker has blamed for err, or 0.
}

// entry is what a batch remembers of a record.
type entry struct {
	number int
	size   int64 // See Size.
}

// entryBytes is the memory of an entry.
const entryBytes = 16

// batchPool reuses the buffers of batches.
type batchPool struct{ free sync.Pool }

func (p *batchPool) get(partition int32) *batch {
	b, ok := p.free.Get().(*batch)
	if !ok {
		b = new(batch)
	}
	*b = batch{partition: partition, builder: b.builder, entries: b.entries[:0], largestSize: b.largestSize}
	b.builder.Reset(protocol.NoProducer())
	return b
}

// put keeps b unless its buffers were mostly unused. With a hot key, all buffers would otherwise grow to the limit.
func (p *batchPool) put(b *batch) {
	b.largestSize = max(b.largestSize, b.builder.Size())
	if b.builder.Size() >= b.largestSize/4 {
		p.free.Put(b)
	}
}

// encode returns the batch on the wire. It is compressed only if that succeeds and makes it smaller, because the size
// limits were applied before.
func (b *batch) encode(codec protocol.Codec) []byte {
	if codec != protocol.CodecNone {
		options := b.producer
		options.Codec = codec
		b.builder.SetOptions(options)
		if data, err := b.builder.AppendTo(nil); err == nil && len(data) < b.builder.Size() {
			return data
		}
	}
	b.builder.SetOptions(b.producer)
	return b.builder.Uncompressed()
}
