package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/time/rate"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/objstore"
	"minikafka/protocol"
)

const (
	// defaultPackBytes makes the latency of a request small compared with its transfer.
	defaultPackBytes = 8 << 20
	// minPackBytes applies to a backup with a low rate, whose packs are smaller so that it can resume sooner.
	minPackBytes = 512 << 10
	// maxExtentBytes bounds the memory of a restore, which verifies an extent before it sends any of its batches.
	maxExtentBytes = 4 << 20
)

// packWriter appends the batches of consecutive partitions to packs. One goroutine owns it.
type packWriter struct {
	job    *job
	name   packName
	buffer []byte // Nil between packs.
	// partition is the owner of current, the extent at the end of buffer. It is nil if no extent is open.
	partition *partition
	current   extent
	lastBatch int // The position of the last batch in buffer.
}

// fits reports whether a batch fits into the open extent.
func (w *packWriter) fits(size int) bool {
	end := len(w.buffer) + size
	return end <= w.job.packBytes && end-int(w.current.Position) <= maxExtentBytes
}

// appendBatch adds b to the open extent, or to a new extent of p that starts at offset from.
func (w *packWriter) appendBatch(ctx context.Context, p *partition, from int64, b protocol.Batch) error {
	if w.partition == nil {
		if len(w.buffer)+len(extentMagic)+len(b) > w.job.packBytes {
			w.flush()
		}
		if w.buffer == nil {
			if err := w.startPack(ctx); err != nil {
				return err
			}
		}
		w.partition = p
		w.current = extent{
			Pack: w.name, Position: int64(len(w.buffer)), From: from,
			FirstTimestampMs: b.MaxTimestamp(), MaxTimestampMs: b.MaxTimestamp(),
		}
		w.buffer = append(w.buffer, extentMagic...)
	}
	w.lastBatch = len(w.buffer)
	w.buffer = append(w.buffer, b...)
	w.current.To = b.NextOffset()
	w.current.MaxTimestampMs = max(w.current.MaxTimestampMs, b.MaxTimestamp())
	w.job.copiedBytes.Add(int64(len(b)))
	return nil
}

// startPack waits for a free buffer, which bounds both the memory and the uploads in flight.
func (w *packWriter) startPack(ctx context.Context) error {
	select {
	case w.buffer = <-w.job.buffers:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if w.buffer == nil {
		w.buffer = make([]byte, 0, w.job.packBytes)
	}
	w.name = packName(fmt.Sprintf("%s/%06d", w.job.ID, w.job.packCount.Add(1)))
	return nil
}

// sealExtent adds the open extent, if any, to its partition. open holds the open transactions by producer ID.
func (w *packWriter) sealExtent(open map[int64]int64) {
	if w.partition == nil {
		return
	}
	e := w.current
	e.Size = int64(len(w.buffer)) - e.Position
	e.Checksum = xxhash.Sum64(w.buffer[e.Position:])
	e.LastBatch = xxhash.Sum64(w.buffer[w.lastBatch:])
	e.OpenProducers = slices.Sorted(maps.Keys(open))
	w.job.insertExtent(w.partition, e)
	w.partition = nil
}

// discardExtent removes the open extent, if any.
func (w *packWriter) discardExtent() {
	if w.partition != nil {
		w.buffer = w.buffer[:w.current.Position]
		w.partition = nil
	}
}

// flush starts the upload of the pack. No extent may be open.
func (w *packWriter) flush() {
	if w.buffer != nil {
		w.job.upload(w.name, w.buffer)
		w.buffer = nil
	}
}

// readPack returns the contents of a pack, or a *Damage.
func (r *Repository) readPack(ctx context.Context, name packName, p pack) ([]byte, error) {
	data, err := r.store.Get(ctx, name.key(), 0, p.Size+1)
	return data, checkRead(name, data, err, p.Size, p.Checksum)
}

// readExtent returns the batches of an extent, or a *Damage.
func (r *Repository) readExtent(ctx context.Context, e *extent) ([]byte, error) {
	data, err := r.store.Get(ctx, e.Pack.key(), e.Position, e.Size)
	if err := checkRead(e.Pack, data, err, e.Size, e.Checksum); err != nil {
		return nil, err
	}
	if string(data[:len(extentMagic)]) != extentMagic {
		return nil, &Damage{Key: e.Pack.key(), Reason: "has an unknown format; upgrade minikafka"}
	}
	return data[len(extentMagic):], nil
}

// checkRead returns a *Damage unless a read from a pack returned the expected bytes, or the error of the store.
func checkRead(name packName, data []byte, err error, size int64, checksum uint64) error {
	switch {
	case errors.Is(err, objstore.ErrNotExist):
		return &Damage{Key: name.key(), Reason: reasonMissing}
	case errors.Is(err, objstore.ErrArchived):
		return &Damage{Key: name.key(), Reason: reasonArchived}
	case err != nil:
		return err
	case int64(len(data)) < size:
		return &Damage{Key: name.key(), Reason: reasonTruncated}
	case xxhash.Sum64(data) != checksum:
		return &Damage{Key: name.key(), Reason: reasonChecksum}
	}
	return nil
}

// listPacks returns the objects in dir, which is dataDir or suspectDir, by pack.
func (r *Repository) listPacks(ctx context.Context, dir string) (map[packName]objstore.Object, error) {
	objects, err := r.store.List(ctx, dir)
	packs := make(map[packName]objstore.Object, len(objects))
	for _, o := range objects {
		packs[packName(o.Key[len(dir)+1:])] = o
	}
	return packs, err
}

// checkListed returns a *Damage unless the listing has the pack with at least the given size.
func checkListed(listing map[packName]objstore.Object, name packName, size int64) error {
	if o, ok := listing[name]; !ok {
		return &Damage{Key: name.key(), Reason: reasonMissing}
	} else if o.Size < size {
		return &Damage{Key: name.key(), Reason: reasonTruncated}
	}
	return nil
}

// newRateLimiter returns the limiter for concurrent transfers. It makes up for at most a second after a pause.
// Zero means unlimited.
func newRateLimiter(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond <= 0 {
		return rate.NewLimiter(rate.Inf, math.MaxInt32)
	}
	limiter := rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(bytesPerSecond, math.MaxInt32)))
	limiter.AllowN(time.Now(), limiter.Burst())
	return limiter
}

// awaitRate accounts for a transfer of size bytes, and sleeps until the rate allows the next one.
func awaitRate(ctx context.Context, limiter *rate.Limiter, size int64) error {
	var delay time.Duration
	for burst := int64(limiter.Burst()); size > 0; size -= burst {
		delay = limiter.ReserveN(time.Now(), int(min(size, burst))).Delay()
	}
	if delay > 0 && !kclient.Sleep(ctx, delay) {
		return context.Cause(ctx)
	}
	return nil
}
