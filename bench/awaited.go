package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// measureAwaitedSends measures the latency of a producer that waits for each acknowledgment before it sends the next
// record. Each record goes to the next partition.
func measureAwaitedSends(c *target, e *environment) (metricValues, resourceUsage, error) {
	topic, err := traffic{partitions: pagePartitions}.prepareTopic(c, e)
	if err == nil {
		_, err = primePartitions(c, topic, pagePartitions)
	}
	if err != nil {
		return nil, resourceUsage{}, err
	}
	cl, err := newClient(c, kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return nil, resourceUsage{}, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	send := func(i int) error {
		record := &kgo.Record{Topic: topic, Partition: int32(i % pagePartitions), Value: jsonValues()[0]}
		return cl.ProduceSync(ctx, record).FirstErr()
	}
	// The first sends obtain a producer ID and connect to each leader.
	for i := range pagePartitions {
		if err := send(i); err != nil {
			return nil, resourceUsage{}, err
		}
	}
	var latenciesMs []float64
	u, err := measureUsage(c, func() error {
		for start := time.Now(); len(latenciesMs) == 0 || time.Since(start) < e.duration; {
			sent := time.Now()
			if err := send(len(latenciesMs)); err != nil {
				return err
			}
			latenciesMs = append(latenciesMs, float64(time.Since(sent))/1e6)
		}
		return nil
	})
	if err != nil {
		return nil, u, err
	}
	return latencyValues(latenciesMs, u), u, nil
}
