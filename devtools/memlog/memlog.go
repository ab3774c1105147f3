// Package memlog provides the log of the coordinators' tests.
package memlog

import (
	"errors"
	"sync"

	"minikafka/protocol"
)

// Log is an in-memory coordinator.Log with a controllable high watermark and injectable errors. It can
// outlive its shards. The zero value is an empty log. Change its fields with Update while a shard runs.
//
// Rules is coordinator.ProducerRules. It is a parameter because the tests of package coordinator cannot
// import a package that imports it.
type Log[Rules any] struct {
	sync.Mutex
	Batches     []protocol.Batch
	End         int64
	HoldHW      bool // If HoldHW is set, appends do not advance the high watermark.
	HW          int64
	WritableErr error
	AppendErr   error
	ProducerErr error // ProducerErr is the error that CheckProducer returns.
	watchers    []chan struct{}
	Appended    int
	BatchSize   int
}

// CheckWritable implements coordinator.Log.
func (l *Log[Rules]) CheckWritable() error {
	l.Lock()
	defer l.Unlock()
	return l.WritableErr
}

// Append implements coordinator.Log.
func (l *Log[Rules]) Append(b []byte) (int64, error) {
	l.Lock()
	defer l.Unlock()
	if l.AppendErr != nil {
		return 0, l.AppendErr
	}
	if l.BatchSize > 0 && len(b) > l.BatchSize {
		return 0, errors.New("batch is too large")
	}
	batch := protocol.Batch(append([]byte(nil), b...))
	batch.SetBaseOffset(l.End)
	first := l.End
	l.End = batch.NextOffset()
	l.Batches = append(l.Batches, batch)
	l.Appended++
	if !l.HoldHW {
		l.HW = l.End
	}
	return first, nil
}

// CheckProducer implements coordinator.Log.
func (l *Log[Rules]) CheckProducer([]byte, Rules) error {
	l.Lock()
	defer l.Unlock()
	return l.ProducerErr
}

// Read implements coordinator.Log.
func (l *Log[Rules]) Read(offset int64, maxBytes int32) ([]byte, error) {
	l.Lock()
	defer l.Unlock()
	var out []byte
	for _, b := range l.Batches {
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

// LogStartOffset implements coordinator.Log.
func (l *Log[Rules]) LogStartOffset() int64 { return 0 }

// LogEndOffset implements coordinator.Log.
func (l *Log[Rules]) LogEndOffset() int64 {
	l.Lock()
	defer l.Unlock()
	return l.End
}

// HighWatermark implements coordinator.Log.
func (l *Log[Rules]) HighWatermark() int64 {
	l.Lock()
	defer l.Unlock()
	return l.HW
}

// Watch implements coordinator.Log.
func (l *Log[Rules]) Watch(c chan struct{}) func() {
	l.Lock()
	defer l.Unlock()
	l.watchers = append(l.watchers, c)
	return func() {}
}

// MaxBatchBytes implements coordinator.Log.
func (l *Log[Rules]) MaxBatchBytes() int {
	l.Lock()
	defer l.Unlock()
	if l.BatchSize > 0 {
		return l.BatchSize
	}
	return 1 << 20
}

// RejectWrites makes CheckWritable return err. A nil error allows writes again.
func (l *Log[Rules]) RejectWrites(err error) { l.Update(func() { l.WritableErr = err }) }

// SetMaxBatchBytes makes Append fail for batches larger than size.
func (l *Log[Rules]) SetMaxBatchBytes(size int) { l.Update(func() { l.BatchSize = size }) }

// Update runs change under the lock and then signals the channels registered with Watch.
func (l *Log[Rules]) Update(change func()) {
	l.Lock()
	change()
	watchers := l.watchers
	l.Unlock()
	for _, c := range watchers {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}
