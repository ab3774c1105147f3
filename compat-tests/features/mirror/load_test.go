package mirror

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// loadInterval paces the requests of a load generator.
const loadInterval = 20 * time.Millisecond

// valueSet collects record values. It is safe for concurrent use.
type valueSet struct {
	mu  sync.Mutex
	all []string
}

func (v *valueSet) add(values ...string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.all = append(v.all, values...)
}

func (v *valueSet) values() []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clip(v.all)
}

// awaitMore waits until n more values are added.
func (v *valueSet) awaitMore(t *testing.T, n int) {
	t.Helper()
	want := len(v.values()) + n
	eventually(t, func(context.Context) error {
		if got := len(v.values()); got < want {
			return fmt.Errorf("the load has stalled at %d records", got)
		}
		return nil
	})
}

// checkContains returns an error unless every element of want is in got.
func checkContains(got, want []string) error {
	present := make(map[string]bool, len(got))
	for _, v := range got {
		present[v] = true
	}
	if missing := slices.DeleteFunc(slices.Clone(want), func(v string) bool { return present[v] }); len(missing) > 0 {
		return fmt.Errorf("%d of %d values are missing, including %v",
			len(missing), len(want), missing[:min(10, len(missing))])
	}
	return nil
}

func requireNoDuplicates(t *testing.T, values []string) {
	t.Helper()
	require.Equal(t, len(values), len(slices.Compact(slices.Sorted(slices.Values(values)))), "duplicate values")
}

// transactionalLoad writes transactions that span all partitions of a topic, and aborts a quarter
// of them. All values are unique.
type transactionalLoad struct {
	topic      string
	partitions int32
	// committing holds the values of transactions whose commit was requested, so a read_committed
	// consumer must see no other value. committed holds the subset whose commit was acknowledged.
	committing, committed valueSet
	runs                  int
}

// start starts three producers on a site. The returned function stops them; it lets them complete
// their transactions only if graceful is set.
func (l *transactionalLoad) start(s *site) (stop func(graceful bool)) {
	l.runs++
	ctx, cancel := context.WithCancel(s.t.Context())
	running, finish := context.WithCancel(ctx)
	var producers sync.WaitGroup
	for producer := range 3 {
		prefix := fmt.Sprintf("run%d-producer%d", l.runs, producer)
		producers.Go(func() {
			for incarnation := 0; running.Err() == nil; incarnation++ {
				client := s.Client(kgo.WithContext(ctx), kgo.TransactionalID(fmt.Sprint("load", producer)))
				// Only Close fails the records that were in flight when all brokers died.
				keepOpen := context.AfterFunc(ctx, client.Close)
				for n := 0; running.Err() == nil; n++ {
					if l.runTransaction(ctx, client, fmt.Sprint(prefix, ".", incarnation, "-txn", n), n%4 != 3) != nil {
						break
					}
				}
				if keepOpen() {
					client.Close()
				}
				time.Sleep(loadInterval)
			}
		})
	}
	stop = func(graceful bool) {
		defer cancel()
		if finish(); !graceful {
			cancel()
		}
		producers.Wait()
	}
	s.t.Cleanup(func() { stop(false) })
	return stop
}

func (l *transactionalLoad) runTransaction(ctx context.Context, client *kgo.Client, name string, commit bool) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	values := numbered(name, 2*int(l.partitions))
	var records []*kgo.Record
	for i, v := range values {
		records = append(records, &kgo.Record{Topic: l.topic, Partition: int32(i) % l.partitions, Value: []byte(v)})
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	time.Sleep(3 * loadInterval) // Transactions are open most of the time.
	if !commit {
		return client.EndTransaction(ctx, kgo.TryAbort)
	}
	l.committing.add(values...)
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	l.committed.add(values...)
	return nil
}
