package main

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// This file has the workloads whose clients wait for each response before they send the next request.

// awaitedPartitions is the size of their topic. Each client writes to one partition.
const awaitedPartitions = 12

// measureLoops calls each of steps repeatedly, on its own goroutine. The first calls connect and
// obtain producer IDs, and are not measured.
func (t *trial) measureLoops(steps ...func() error) (values, error) {
	latenciesMs := make([][]float64, len(steps))
	loop := func(duration time.Duration) error {
		errs := make([]error, len(steps))
		more := lasting(duration)
		var wg sync.WaitGroup
		for i, step := range steps {
			wg.Go(func() {
				for latenciesMs[i] = nil; errs[i] == nil && more(len(latenciesMs[i])); {
					start := time.Now()
					errs[i] = step()
					latenciesMs[i] = append(latenciesMs[i], time.Since(start).Seconds()*1000)
				}
			})
		}
		wg.Wait()
		return errors.Join(errs...)
	}
	if err := errors.Join(loop(0), loop(t.duration/10)); err != nil {
		return nil, err
	}
	u, err := t.measure(func() error { return loop(t.duration) })
	if err != nil {
		return nil, err
	}
	all := slices.Concat(latenciesMs...)
	v := latencyValues(all)
	v[requestRate] = float64(len(all)) / u.seconds
	return v, nil
}

// latencyValues returns the percentiles of latenciesMs, which must not be empty. It sorts them.
func latencyValues(latenciesMs []float64) values {
	slices.Sort(latenciesMs)
	return values{p50: latenciesMs[len(latenciesMs)/2], p99: latenciesMs[len(latenciesMs)*99/100]}
}

// newAwaitingClient returns a client, and a function that sends one record and waits for its acknowledgment.
func (t *trial) newAwaitingClient(partition int, opts ...kgo.Opt) (_ *kgo.Client, send func() error, _ error) {
	topic, err := t.sharedTopic(awaitedPartitions)
	if err != nil {
		return nil, nil, err
	}
	cl, err := t.newClient(append(opts, kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	return cl, func() error {
		record := &kgo.Record{Topic: topic, Partition: int32(partition), Value: jsonValues()[0]}
		return cl.ProduceSync(t.ctx, record).FirstErr()
	}, err
}

func awaitingClients(count int) workload {
	return func(t *trial) (values, error) {
		var sends []func() error
		for i := range count {
			cl, send, err := t.newAwaitingClient(i % awaitedPartitions)
			if err != nil {
				return nil, err
			}
			defer cl.Close()
			sends = append(sends, send)
		}
		return t.measureLoops(sends...)
	}
}

// measureTransactions commits transactions of one record each.
func measureTransactions(t *trial) (values, error) {
	cl, send, err := t.newAwaitingClient(0, kgo.TransactionalID(fmt.Sprint("bench-", time.Now().UnixNano())))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	v, err := t.measureLoops(func() error {
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
		if err := send(); err != nil {
			return err
		}
		return cl.EndTransaction(t.ctx, kgo.TryCommit)
	})
	return values{transactionRate: v[requestRate]}, err
}

// measureMetadata sends Metadata requests on several connections.
func measureMetadata(t *trial) (values, error) {
	topic, err := t.sharedTopic(awaitedPartitions)
	if err != nil {
		return nil, err
	}
	request := metadataFrame(topic)
	var steps []func() error
	for range 16 {
		conn, err := dialRaw(t.ctx, t.cluster.addr())
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		steps = append(steps, func() error {
			_, err := conn.roundTrip(request)
			return err
		})
	}
	return t.measureLoops(steps...)
}
