package coordinator

import (
	"errors"
	"sync"

	"minikafka/protocol"
)

// MemLog is an in-memory Log for tests, with a controllable high watermark and injectable errors.
// It can outlive its shards. The zero value is an empty log.
type MemLog struct {
	mu          sync.Mutex
	batches     []protocol.Batch
	end         int64
	holdHW      bool // If holdHW is set, appends do not advance the high watermark.
	hw          int64
	writableErr error
	appendErr   error
	producerErr error // producerErr is the error that CheckProducer returns.
	watchers    []chan struct{}
	appended    int
	batchSize   int
}

// CheckWritable implements Log.
func (l *MemLog) CheckWritable() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.writableErr
}

// Append implements Log.
func (l *MemLog) Append(b []byte) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.appendErr != nil {
		return 0, l.appendErr
	}
	if l.batchSize > 0 && len(b) > l.batchSize {
		return 0, errors.New("batch is too large")
	}
	batch := protocol.Batch(append([]byte(nil), b...))
	batch.SetBaseOffset(l.end)
	first := l.end
	l.end = batch.NextOffset()
	l.batches = append(l.batches, batch)
	l.appended++
	if !l.holdHW {
		l.hw = l.end
	}
	return first, nil
}

// CheckProducer implements Log.
func (l *MemLog) CheckProducer([]byte, ProducerRules) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producerErr
}

// Read implements Log.
func (l *MemLog) Read(offset int64, maxBytes int32) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []byte
	for _, b := range l.batches {
		if b.NextOffset() <= offset {
			continue
		}
		if len(out) > 0 && len(out)+len(b) > int(maxBytes) {
			return append(out, b[:len(b)/2]...), nil // End with a partial batch, as a real log may.
		}
		out = append(out, b...)
	}
	return out, nil
}

// LogStartOffset implements Log.
func (l *MemLog) LogStartOffset() int64 { return 0 }

// LogEndOffset implements Log.
func (l *MemLog) LogEndOffset() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end
}

// HighWatermark implements Log.
func (l *MemLog) HighWatermark() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hw
}

// Watch implements Log.
func (l *MemLog) Watch(c chan struct{}) func() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers = append(l.watchers, c)
	return func() {}
}

// MaxBatchBytes implements Log.
func (l *MemLog) MaxBatchBytes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.batchSize > 0 {
		return l.batchSize
	}
	return 1 << 20
}

// RejectWrites makes CheckWritable return err. A nil error allows writes again.
func (l *MemLog) RejectWrites(err error) { l.update(func() { l.writableErr = err }) }

// SetMaxBatchBytes makes Append fail for batches larger than size.
func (l *MemLog) SetMaxBatchBytes(size int) { l.update(func() { l.batchSize = size }) }

// update runs change under the lock and then signals the channels registered with Watch.
func (l *MemLog) update(change func()) {
	l.mu.Lock()
	change()
	watchers := l.watchers
	l.mu.Unlock()
	for _, c := range watchers {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}
