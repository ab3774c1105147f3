package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"
)

// startAndWarmUp starts a broker that several workloads share, and leaves it suspended.
func (e *environment) startAndWarmUp(c *target) error {
	if _, err := c.start(e.dir); err != nil {
		return err
	}
	if c.name == kafkaTarget && slices.Contains(e.targets, kafkaSyncTarget) {
		c.shareAsSyncing()
	}
	if err := e.warmUp(c); err != nil {
		return fmt.Errorf("warming up %s: %w", c.name, err)
	}
	c.suspendJVMs()
	return nil
}

// warmUp applies load so that the JVM compiles Apache Kafka's hot paths.
func (e *environment) warmUp(c *target) error {
	if c.isBaseline() {
		return nil
	}
	fmt.Fprintf(os.Stderr, "warming up %s\n", c.name)
	duration, scale := e.duration, e.scale
	defer func() { e.duration, e.scale = duration, scale }()
	e.duration = 2 * time.Second
	e.scale = 1
	limit := e.warmup
	if c.name != kafkaTarget {
		limit /= 10
	}
	load := e.warmupWorkloads()
	for i, start := 0, time.Now(); time.Since(start) < limit; i++ {
		if _, _, err := load[i%len(load)](c, e); err != nil {
			return err
		}
	}
	return c.deleteReusedTopic()
}

// whileSyncing returns run for the topics of kafkaSyncTarget, so that the warm-up covers Apache Kafka's flush path.
func whileSyncing(run runFunc) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		return run(cmp.Or(c.syncing, c), e)
	}
}

// warmupWorkloads returns short forms of the workloads that will be measured.
func (e *environment) warmupWorkloads() []runFunc {
	switch {
	case e.page:
		return e.pageWarmup
	case e.tls:
		return tlsWarmup()
	case e.cluster:
		return clusterWarmup()
	}
	return []runFunc{
		rawProduce(1000, 1024, 3*gb/10, 5), rawProduce(16, 1000, gb/10, 5), singleRecordProduce(64, 12_800),
		singleRecordProduce(1, 2_000),
		rawFetch(4*mib, gb), measureMetadataRequests(64, 12_800), franzProduce(1024, 200_000),
		franzConsume(1024, 200_000),
		whileSyncing(singleRecordProduce(64, 3_200)),
	}
}
