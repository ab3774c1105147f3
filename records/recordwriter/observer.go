package recordwriter

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/diskusage"
)

// writePieceBytes is the part of a request that counts as progress.
const writePieceBytes = 64 << 10

// observer reads the Produce responses of a producer's connections, just before franz-go does. It changes no byte.
// franz-go does not report these facts:
//   - Whether a failed record may be stored. It takes any error code but two as proof that no attempt has succeeded.
//   - The error that it is retrying, the broker's message, and the record that the broker blames.
//   - That a large request is still crossing a slow link.
type observer struct {
	sent *atomic.Int64 // The number of the newest record.
	// onRejection is called before franz-go fails a batch, and thus before it can send a later one.
	onRejection      func()
	expectsResponses bool // It is false with acks=0.

	hasSent atomic.Bool
	// doubted is the newest record that can have been in a request without a definite outcome.
	doubted atomic.Int64

	mu    sync.Mutex
	conns map[*observedConn]struct{}
	// retried is the failure of the latest request, or nil.
	retried error
	// pieces counts the parts of requests that were written while retried was nil. A repetition is no progress.
	pieces         int64
	throttledUntil time.Time
	rejection      *rejection
	// accepted holds the batch with the highest offset that the broker has acknowledged, by partition. The latest
	// acknowledgement can be that of an earlier batch, which franz-go has repeated.
	accepted map[int32]acceptedBatch
}

// rejection is an error code that franz-go does not retry.
type rejection struct {
	err          error
	partition    int32
	index        int // Of the record in the batch that the broker blames, or 0.
	requestBytes int64
}

type acceptedBatch struct{ baseOffset, newestRecord int64 }

// sentRequest is a Produce request that awaits its response.
type sentRequest struct {
	correlationID uint32
	version       int16
	bytes         int64
	newestRecord  int64 // The request has no record with a higher number.
}

func newObserver(sent *atomic.Int64, onRejection func()) *observer {
	return &observer{
		sent: sent, onRejection: onRejection, conns: map[*observedConn]struct{}{}, accepted: map[int32]acceptedBatch{},
	}
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func (o *observer) observe(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		c := &observedConn{Conn: conn, observer: o, address: address}
		o.mu.Lock()
		defer o.mu.Unlock()
		o.conns[c] = struct{}{}
		return c, nil
	}
}

// observedConn is a connection to a broker. The observer's mutex guards pending.
type observedConn struct {
	net.Conn
	observer *observer
	address  string
	pending  []sentRequest // Oldest first.
	unparsed []byte        // The start of a response.
}

// SetWriteDeadline has no effect. A request may take long on a slow link, and watchForStall sees if it does not move.
func (*observedConn) SetWriteDeadline(time.Time) error { return nil }

// SetReadDeadline ignores a time in the past. Without idempotence, franz-go would thus abandon a response when the
// producer stops.
func (c *observedConn) SetReadDeadline(t time.Time) error {
	if !t.IsZero() && !t.After(time.Now()) {
		return nil
	}
	return c.Conn.SetReadDeadline(t)
}

// Write implements io.Writer. franz-go passes one whole request; otherwise every failed record is in doubt.
func (c *observedConn) Write(request []byte) (written int, _ error) {
	header := kbin.Reader{Src: request}
	size, key, version, correlationID := header.Int32(), header.Int16(), header.Int16(), header.Uint32()
	o := c.observer
	if int(size) != len(request)-4 { // A Produce request could pass unnoticed.
		o.mu.Lock()
		o.doubt(math.MaxInt)
		o.mu.Unlock()
	}
	if !header.Ok() || key != kmsg.Produce.Int16() {
		return c.Conn.Write(request)
	}
	o.hasSent.Store(true)
	if o.expectsResponses {
		o.mu.Lock()
		c.pending = append(c.pending, sentRequest{correlationID, version, int64(len(request)), o.sent.Load()})
		o.mu.Unlock()
	}
	for piece := range slices.Chunk(request, writePieceBytes) {
		n, err := c.Conn.Write(piece)
		if written += n; err != nil {
			return written, err
		}
		o.mu.Lock()
		if o.retried == nil {
			o.pieces++
		}
		o.mu.Unlock()
	}
	return written, nil
}

// Read implements io.Reader.
func (c *observedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.observer.mu.Lock()
	defer c.observer.mu.Unlock()
	c.unparsed = append(c.unparsed, p[:n]...)
	for len(c.unparsed) >= 4 {
		end := 4 + int64(binary.BigEndian.Uint32(c.unparsed))
		if int64(len(c.unparsed)) < end {
			break
		}
		c.parseResponse(c.unparsed[4:end])
		c.unparsed = c.unparsed[end:]
	}
	if err != nil {
		c.abandonRequests()
	}
	return n, err
}

// Close implements io.Closer.
func (c *observedConn) Close() error {
	err := c.Conn.Close()
	c.observer.mu.Lock()
	defer c.observer.mu.Unlock()
	c.abandonRequests()
	delete(c.observer.conns, c)
	return err
}

func (c *observedConn) abandonRequests() {
	if len(c.pending) > 0 {
		c.observer.doubt(c.pending[len(c.pending)-1].newestRecord)
		c.observer.retried = fmt.Errorf("%w of %s", ErrConnectionLost, humanize.Bytes(c.pending[0].bytes))
		c.pending = nil
	}
}

func (c *observedConn) parseResponse(frame []byte) {
	body := kbin.Reader{Src: frame}
	if len(c.pending) == 0 || body.Uint32() != c.pending[0].correlationID {
		return
	}
	request, o := c.pending[0], c.observer
	c.pending = c.pending[1:]
	resp := kmsg.ProduceResponse{Version: request.version}
	if resp.IsFlexible() {
		kmsg.SkipTags(&body)
	}
	if resp.ReadFrom(body.Src) != nil || len(resp.Topics) == 0 {
		o.doubt(request.newestRecord)
		return
	}
	if until := time.Now().Add(time.Duration(resp.ThrottleMillis) * time.Millisecond); until.After(o.throttledUntil) {
		o.throttledUntil = until
	}
	results := resp.Topics[0].Partitions
	if !slices.ContainsFunc(results, func(r kmsg.ProduceResponseTopicPartition) bool { return r.ErrorCode != 0 }) {
		o.retried = nil
	}
	for i := range results {
		o.addResult(request, &results[i])
	}
}

func (o *observer) addResult(request sentRequest, result *kmsg.ProduceResponseTopicPartition) {
	err := kclient.ResponseError(result.ErrorCode, result.ErrorMessage)
	switch {
	case err == nil:
		known := o.accepted[result.Partition]
		o.accepted[result.Partition] = acceptedBatch{
			max(known.baseOffset, result.BaseOffset), max(known.newestRecord, request.newestRecord),
		}
		return
	case errors.Is(err, kerr.DuplicateSequenceNumber): // The batch is stored, but no offset shows if franz-go knows.
		o.doubt(request.newestRecord)
		return
	case isSequenceError(err): // It follows from the failure of an earlier batch, or else franz-go stops.
		return
	case kerr.IsRetriable(err) && !errors.Is(err, kerr.CorruptMessage), errors.Is(err, kerr.ConcurrentTransactions):
		o.retried = err
	case o.rejection == nil:
		o.rejection = &rejection{err: err, partition: result.Partition, requestBytes: request.bytes}
		if len(result.ErrorRecords) > 0 {
			o.rejection.index = max(int(result.ErrorRecords[0].RelativeOffset), 0)
		}
		o.onRejection()
	}
	if mayFollowAppend(err) {
		o.doubt(request.newestRecord)
	}
}

func (o *observer) doubt(newestRecord int64) { o.doubted.Store(max(o.doubted.Load(), newestRecord)) }

// findDoubted returns the newest record that may be stored although franz-go has failed it. The producer is closed.
func (o *observer) findDoubted(offsets *offsetTracker) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c := range o.conns {
		c.abandonRequests()
	}
	// franz-go ignores the response for a batch that it has failed while it was in flight.
	for partition, batch := range o.accepted {
		if batch.baseOffset >= max(offsets.end(partition), 0) {
			o.doubt(batch.newestRecord)
		}
	}
	return int(o.doubted.Load())
}

func (o *observer) firstRejection() *rejection {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.rejection
}

// setRetried records a failure that has no Produce response.
func (o *observer) setRetried(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.retried = err
}

// status returns what explains a stall, and a count that grows while requests are being written.
func (o *observer) status() (_ Stall, pieces int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return Stall{Cause: o.retried, Throttle: max(time.Until(o.throttledUntil), 0)}, o.pieces
}

func (o *observer) awaitsResponse() bool {
	return len(o.findConns(func(c *observedConn) bool { return len(c.pending) > 0 })) > 0
}

func (o *observer) findConns(matches func(*observedConn) bool) (found []*observedConn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c := range o.conns {
		if matches(c) {
			found = append(found, c)
		}
	}
	return found
}

// isSequenceError reports whether a leader cannot place a batch in its producer's sequence. After a restart, Apache
// Kafka can remember only the last batch.
func isSequenceError(err error) bool {
	return errors.Is(err, kerr.OutOfOrderSequenceNumber) || errors.Is(err, kerr.UnknownProducerID)
}

// isUnknownTopic reports whether err says that the topic or the partition does not exist, which is also the case while
// it is being created.
func isUnknownTopic(err error) bool {
	return errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)
}

// mayFollowAppend reports whether a broker can return the error of a batch although it has appended that batch.
func mayFollowAppend(err error) bool {
	if e, ok := errors.AsType[*kclient.Error](err); ok && e.Message == diskusage.RejectedMessage {
		return false
	}
	if isUnknownTopic(err) || errors.Is(err, kerr.NotEnoughReplicas) || errors.Is(err, kerr.CorruptMessage) {
		return false
	}
	return kerr.IsRetriable(err) || errors.Is(err, kerr.UnknownServerError)
}
