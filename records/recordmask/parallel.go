package recordmask

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
)

const (
	// maxWorkers limits the decoded records in memory. With more, writing the results would be the bottleneck.
	maxWorkers = 4
	// minWorkerRecords saves a small input the schema lookups of further workers.
	minWorkerRecords = 64
)

// worker has the masks and the pseudonyms of another Masker, and a cache of schemas of its own.
type worker struct {
	*Masker
	decoder *schema.Decoder
}

// ApplyAll is like Apply for each record, on several cores, and returns the error of each. decoder must be the same in
// each call. Unmatched may not reflect these records.
func (m *Masker) ApplyAll(ctx context.Context, decoder *schema.Decoder, records []*kgo.Record) []error {
	m.freeze()
	errs := make([]error, len(records))
	var taken atomic.Int64
	work := func(w worker) {
		for i := taken.Add(1) - 1; i < int64(len(records)); i = taken.Add(1) - 1 {
			errs[i] = w.Apply(ctx, w.decoder, records[i])
		}
	}
	var wg sync.WaitGroup
	for i := range min(maxWorkers, runtime.GOMAXPROCS(0), len(records)/minWorkerRecords) - 1 {
		if i == len(m.workers) {
			twin, _ := New(m.maskLists, m.keepLists) // It has accepted them before.
			twin.pseudonyms, twin.covered = newPseudonymsWithKeys(m.pseudonyms.keys), m.covered
			twin.hasUnchecked, twin.limits = m.hasUnchecked, m.limits
			twin.pseudonyms.avoidsZero = m.pseudonyms.avoidsZero
			m.workers = append(m.workers, worker{twin, decoder.Clone()})
		}
		w := m.workers[i]
		wg.Go(func() { work(w) })
	}
	work(worker{m, decoder})
	wg.Wait()
	return errs
}
