package txncheck

import (
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck/history"
)

// recorder collects the clients' transactions. Each Txn is owned by the goroutine that began it
// until all clients have stopped.
type recorder struct {
	start         time.Time
	writers       atomic.Uint32
	onClientStart func() // May be nil.

	mu   sync.Mutex
	txns []*history.Txn
}

func (r *recorder) now() time.Duration { return time.Since(r.start) }

// nextWriterID returns a unique, increasing ID for a client incarnation.
func (r *recorder) nextWriterID() uint32 {
	if r.onClientStart != nil {
		r.onClientStart()
	}
	return r.writers.Add(1)
}

func (r *recorder) addTxn(t *history.Txn) *history.Txn {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.txns = append(r.txns, t)
	return t
}

// addWrite appends an unacknowledged write to t and returns the record to send.
func addWrite(t *history.Txn, value history.Value, p history.Partition, source history.Value) *kgo.Record {
	t.Writes = append(t.Writes, history.Write{Value: value, Partition: p, Offset: -1, Source: source})
	data := binary.BigEndian.AppendUint64(make([]byte, 0, 16), uint64(value))
	return &kgo.Record{Topic: p.Topic, Partition: p.Index, Value: binary.BigEndian.AppendUint64(data, uint64(source))}
}

// recordAcks stores the acknowledged offsets of t's latest writes and returns the first produce
// error.
func recordAcks(t *history.Txn, results kgo.ProduceResults) error {
	writes := t.Writes[len(t.Writes)-len(results):]
	byValue := make(map[history.Value]*history.Write, len(writes))
	for i := range writes {
		byValue[writes[i].Value] = &writes[i]
	}
	for _, r := range results {
		if r.Err == nil {
			value, _ := decodeValues(r.Record)
			byValue[value].Offset = r.Record.Offset
		}
	}
	return results.FirstErr()
}

// decodeValues returns a record's value and the value of the record that it was copied from, if
// any.
func decodeValues(r *kgo.Record) (value, source history.Value) {
	if len(r.Value) != 16 {
		return 0, 0 // No client sends the value 0, so the checker reports a Phantom anomaly.
	}
	return history.Value(binary.BigEndian.Uint64(r.Value)), history.Value(binary.BigEndian.Uint64(r.Value[8:]))
}

var errKilled = errors.New("the client was killed")
