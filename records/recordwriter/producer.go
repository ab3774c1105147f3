package recordwriter

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/protocol"
)

const (
	// requestOverhead exceeds what a request needs besides its batch.
	requestOverhead = 1 << 10
	// maxSharedBatchBytes limits a batch of several records. Its request passes a proxy that allows 1 MB.
	maxSharedBatchBytes = 1_000_000 - requestOverhead
	// maxBatchBytes keeps the request of a single record below the default socket.request.max.bytes.
	maxBatchBytes = 99 << 20
	// minBatchBytes is the lowest limit that franz-go accepts.
	minBatchBytes = 512
	// minRequestBytes lets the small batches of many partitions share a request.
	minRequestBytes = 16 << 10

	// retryInterval is the least time between two retries of a batch.
	retryInterval = 100 * time.Millisecond
	// closeTimeout is how long a stopped producer waits for the responses that are due.
	closeTimeout = time.Second
)

// producer holds the franz-go clients that send a Writer's records until the first one fails.
//
// After a failure, franz-go continues with the records that it receives later, which would leave a gap in their
// partition. It sends no new batch whose context has ended, so the first failure ends the context of all records.
type producer struct {
	ctx  context.Context //nolint:containedctx // It is the context of the records.
	stop context.CancelFunc
	// close stops the producer, and makes franz-go finish all promises. It may be called again.
	close    func()
	observer *observer

	// batchBytes limits the batches of shared before compression. The limit of a client is fixed, so a record that may
	// exceed it goes through single, as a batch of its own. A client connects when it is first used.
	batchBytes     int64
	shared, single *kgo.Client
	// current is the only client that can have records, which keeps their order.
	current *kgo.Client
	// Each of these is true once its client loads the topic, and would thus notice if another one took its name.
	sharedKnowsTopic, singleKnowsTopic bool
}

// startProducer replaces the Writer's producer, which must have no records.
func (w *Writer) startProducer(batchBytes int64) error {
	isFirst := w.producer.Load() == nil // It is prepared as soon as the topic is known.
	p := &producer{batchBytes: batchBytes, sharedKnowsTopic: isFirst}
	p.ctx, p.stop = context.WithCancel(w.sending)
	p.observer = newObserver(&w.sent, p.stop)
	var err error
	if p.shared, err = w.newClient(p.observer, max(batchBytes, minBatchBytes)); err != nil {
		return err
	}
	if p.single, err = w.newClient(p.observer, maxBatchBytes); err != nil {
		p.shared.Close()
		return err
	}
	p.current = p.shared
	p.observer.expectsResponses = p.shared.OptValue(kgo.RequiredAcks) != kgo.NoAck()
	p.close = sync.OnceFunc(p.closeClients)

	if previous := w.producer.Swap(p); previous != nil {
		previous.close()
	}
	context.AfterFunc(w.sending, p.close)
	context.AfterFunc(p.ctx, func() { // The input may be idle, so a failure cannot wait for the next Write.
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.producer.Load() == p { // Otherwise, Write would wait for the records of its successor.
			w.settle()
		}
	})
	return nil
}

func (w *Writer) newClient(o *observer, batchBytes int64) (*kgo.Client, error) {
	dial := w.client.OptValue(kgo.Dialer).(dialFunc)
	return kgo.NewClient(slices.Concat(w.client.Opts(), w.options.ClientOpts, []kgo.Opt{
		kgo.Dialer(o.observe(dial)), kgo.DialTLSConfig(nil), // dial includes TLS.
		kgo.DisableClientMetrics(),
		kgo.DefaultProduceTopic(w.topic), kgo.RecordPartitioner(cmp.Or(w.options.Partitioner, kgo.ManualPartitioner())),
		kgo.WithCompressor(&w.compressor), kgo.ProducerBatchMaxBytes(int32(batchBytes)),
		// A broker that accepts a batch accepts a request of about that size, but perhaps no larger one.
		kgo.BrokerMaxWriteBytes(int32(max(batchBytes, minRequestBytes) + requestOverhead)),
		// By default, franz-go would repeat a batch in a new epoch, although the leader may have stored it.
		kgo.StopProducerOnDataLossDetected(),
		// watchForStall decides when to give up. franz-go repeats most batches after the next metadata response.
		kgo.RecordDeliveryTimeout(0), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(retryInterval),
	})...)
}

// sendsAlone reports whether r may be too large for the shared client.
func (p *producer) sendsAlone(r *kgo.Record) bool {
	const recordOverhead, headerOverhead = 40, 10 // Upper bounds.
	size := protocol.BatchHeaderSize + recordOverhead + Size(r) + headerOverhead*int64(len(r.Headers))
	return size > p.batchBytes || p.batchBytes < minBatchBytes
}

// produce passes s to the client for its size.
func (w *Writer) produce(s *slot) {
	p := w.producer.Load()
	client, knowsTopic := p.shared, &p.sharedKnowsTopic
	if p.sendsAlone(&s.Record) {
		client, knowsTopic = p.single, &p.singleKnowsTopic
	}
	if client == p.single || p.current == p.single {
		// If the producer stops meanwhile, client rejects the record.
		if p.current.Flush(p.ctx) == nil {
			p.current = client
		}
	}
	if !*knowsTopic {
		*knowsTopic = true
		w.confirmTopic()
	}
	client.Produce(p.ctx, &s.Record, s.promise)
}

// prepare starts the requests that would otherwise delay the first record. leaders are those of an existing topic.
func (p *producer) prepare(leaders []int32) {
	// franz-go loads the topic only for a record. It rejects this one afterwards, because it fits into no batch.
	p.shared.Produce(p.ctx, &kgo.Record{Value: make([]byte, p.batchBytes)}, nil)
	go p.shared.ProducerID(p.ctx) //nolint:errcheck // The first record reports a failure.
	// Another leader may not be needed, and a failure to reach it would be a false alarm.
	if len(leaders) == 1 {
		_ = p.shared.EnsureProduceConnectionIsOpen(p.ctx, leaders...)
	}
}

// closeClients implements close. Each response that still arrives spares records from being unknown.
func (p *producer) closeClients() {
	p.stop()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	if p.observer.hasSent.Load() {
		_, _ = p.shared.Flush(ctx), p.single.Flush(ctx)
	}
	for p.observer.awaitsResponse() && kclient.Sleep(ctx, time.Millisecond) {
	}
	p.shared.Close()
	p.single.Close()
}

// compressor is a kgo.Compressor whose codec can change. The zero value does not compress.
type compressor struct {
	codec   atomic.Int32
	byCodec sync.Map // From kgo.CompressionCodec to kgo.Compressor.
}

func (c *compressor) set(codec protocol.Codec) { c.codec.Store(int32(codec)) }

// Compress implements kgo.Compressor.
func (c *compressor) Compress(
	dst *bytes.Buffer, src []byte, flags ...kgo.CompressFlag,
) ([]byte, kgo.CompressionCodecType) {
	codec, ok := map[protocol.Codec]kgo.CompressionCodec{
		protocol.CodecGzip: kgo.GzipCompression(), protocol.CodecSnappy: kgo.SnappyCompression(),
		protocol.CodecLz4: kgo.Lz4Compression(), protocol.CodecZstd: kgo.ZstdCompression(),
	}[protocol.Codec(c.codec.Load())]
	if !ok {
		return src, kgo.CodecNone
	}
	selected, ok := c.byCodec.Load(codec)
	if !ok {
		selected, _ = kgo.DefaultCompressor(codec) // It fails only for an unknown codec.
		c.byCodec.Store(codec, selected)
	}
	return selected.(kgo.Compressor).Compress(dst, src, flags...)
}

// sizeOf returns about the Size of r after compression.
func (c *compressor) sizeOf(r *kgo.Record) int64 {
	content := slices.Concat(r.Key, r.Value)
	for _, h := range r.Headers {
		content = append(append(content, h.Key...), h.Value...)
	}
	compressed, _ := c.Compress(new(bytes.Buffer), content)
	return int64(len(compressed))
}
