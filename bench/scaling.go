package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// scalingWorkloads returns the workloads that vary one parameter, such as the partition or
// connection count. All except the 1 GB restart require the -full flag.
func scalingWorkloads() []workload {
	var list []workload
	for _, n := range []int{1, 100, 1000, 10_000} {
		list = append(list, workload{
			name:     fmt.Sprintf("partitions: %d", n),
			fullOnly: true,
			fresh:    true,
			maxRuns:  2,
			run:      measurePartitionScaling(n),
		})
	}
	for _, n := range []int{1, 100, 1000, 5000} {
		list = append(list, workload{
			name:     fmt.Sprintf("connections: %d, Metadata", n),
			fullOnly: true,
			maxRuns:  3,
			run:      measureMetadataRequests(n, max(30_000, 20*n)),
		})
	}
	for _, n := range []int{1, 10, 50} {
		list = append(list, workload{
			name:     fmt.Sprintf("consumers of one partition: %d", n),
			fullOnly: true,
			maxRuns:  3,
			bytes:    gb / 2,
			run:      measureConsumerFanOut(n),
		})
	}
	for _, n := range []int{10, 100, 1024, 10_000, 100_000} {
		count := min(3_000_000, gb/n)
		list = append(list, workload{
			name:     fmt.Sprintf("record size: %d B", n),
			fullOnly: true,
			maxRuns:  3,
			bytes:    int64(n * count),
			run:      franzProduce(n, count),
		})
	}
	list = append(list, compressionWorkloads()...)
	for _, n := range []int{1, 100, 1000} {
		list = append(list, workload{
			name:     fmt.Sprintf("groups: %d, commits of 4 partitions on 32 connections", n),
			fullOnly: true,
			maxRuns:  3,
			run:      measureOffsetCommits(n, 20_000),
		})
	}
	for _, n := range []int64{1, 10} {
		list = append(list, workload{
			name:     fmt.Sprintf("restart with GB: %d", n),
			fullOnly: n > 1,
			fresh:    true,
			maxRuns:  2,
			bytes:    gb,
			run:      measureRecoveryTime(n * gb),
		})
	}
	return list
}

const (
	cleanRestartMs   = "clean restart ms"
	uncleanRestartMs = "restart after kill -9 ms"
)

// measurePartitionScaling creates count partitions, produces a record to each, and restarts the
// broker after SIGKILL and after a clean shutdown. A restart is complete when the last topic can be
// fetched.
func measurePartitionScaling(count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		return withFreshBroker(c, e, func(time.Duration) (metricValues, error) {
			v, startTime := metricValues{}, time.Now()
			topics, err := createTopics(c, e, count)
			if err != nil {
				return nil, err
			}
			v[topicCreationSeconds] = time.Since(startTime).Seconds()
			startTime = time.Now()
			if err := produceToAllPartitions(c, topics, count); err != nil {
				return nil, err
			}
			v[firstProduceSeconds] = time.Since(startTime).Seconds()
			if v[memoryRSS], err = c.residentMiB(); err != nil {
				return nil, err
			}
			restartTimes, err := measureRestarts(c, func() error { return c.awaitTopic(topics[len(topics)-1]) })
			maps.Copy(v, restartTimes)
			return v, err
		})
	}
}

// measureRecoveryTime produces total bytes to ten partitions and restarts the broker. It measures
// the time from exec until a record has been fetched from every partition.
func measureRecoveryTime(total int64) runFunc {
	const partitions = 10
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		return withFreshBroker(c, e, func(time.Duration) (metricValues, error) {
			topic := e.newTopicName()
			if err := c.createTopic(topic, partitions); err != nil {
				return nil, err
			}
			batch := recordBatch(1000, 1024)
			count := int(total/partitions/int64(len(batch))) + 1
			for p := range int32(partitions) {
				err := sendRequests(c.addr, 1, count, 5, partitionProduceFrame(topic, p, batch), func(a []byte) error {
					return produceError(a, topic)
				})
				if err != nil {
					return nil, err
				}
			}
			return measureRestarts(c, func() error { return fetchFirstRecords(c, topic, partitions) })
		})
	}
}

// measureRestarts measures the time from exec until ready returns, after SIGKILL and after a clean
// shutdown. SIGKILL comes first because a clean shutdown leaves nothing to recover.
func measureRestarts(c *target, ready func() error) (metricValues, error) {
	v := metricValues{}
	for _, shutdown := range []struct {
		metric string
		stop   func() error
	}{{uncleanRestartMs, c.kill}, {cleanRestartMs, c.stop}} {
		if err := shutdown.stop(); err != nil {
			return nil, err
		}
		startTime := time.Now()
		if _, err := c.launch(c.basePort); err != nil {
			return nil, err
		}
		if err := ready(); err != nil {
			return nil, err
		}
		v[shutdown.metric] = float64(time.Since(startTime)) / 1e6
	}
	return v, nil
}

// fetchFirstRecords consumes at least one record from each partition.
func fetchFirstRecords(c *target, topic string, partitions int) error {
	from := map[int32]kgo.Offset{}
	for p := range int32(partitions) {
		from[p] = kgo.NewOffset().AtStart()
	}
	return withClient(c, func(cl *kgo.Client) error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		for len(from) > 0 {
			fetches := cl.PollRecords(ctx, 100)
			if err := ctx.Err(); err != nil {
				return fmt.Errorf("no records fetched from %d partitions: %w", len(from), err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				delete(from, r.Partition)
				cl.PauseFetchPartitions(map[string][]int32{topic: {r.Partition}})
			})
		}
		return nil
	}, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: maps.Clone(from)}), kgo.FetchMaxPartitionBytes(mib))
}

// measureConsumerFanOut fetches the same 100 MB with the given number of concurrent consumers.
func measureConsumerFanOut(consumers int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		const total = gb / 10
		topic := e.newTopicName()
		batchBytes, records, err := fillTopic(c, topic, 1024, total)
		if err != nil {
			return nil, resourceUsage{}, err
		}
		u, err := measureUsage(c, func() error {
			errs := make([]error, consumers)
			var wg sync.WaitGroup
			for i := range errs {
				wg.Go(func() { _, _, errs[i] = fetchAll(c.addr, topic, batchBytes, records, mib, total-2*mib) })
			}
			wg.Wait()
			return errors.Join(errs...)
		})
		if err != nil {
			return nil, u, err
		}
		return transferMetrics(u, int64(consumers)*(total-2*mib)), u, c.tearDownTopic(topic)
	}
}

// measureOffsetCommits sends count OffsetCommit requests of four partitions each, round-robin over
// the groups.
func measureOffsetCommits(groups, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		topic := e.newTopicName()
		if err := c.createTopic(topic, 4); err != nil {
			return nil, resourceUsage{}, err
		}
		const connections = 32
		requests := make([][]byte, groups)
		for i := range requests {
			group := fmt.Sprintf("%s-%d", topic, i)
			if err := awaitCoordinator(c, group); err != nil {
				return nil, resourceUsage{}, err
			}
			requests[i] = encodeOffsetCommitRequest(group, topic)
		}
		u, err := measureUsage(c, func() error {
			errs := make([]error, connections)
			var wg sync.WaitGroup
			for i := range errs {
				wg.Go(func() { errs[i] = sendCommits(c.addr, requests, i, count/connections, topic) })
			}
			wg.Wait()
			return errors.Join(errs...)
		})
		if err != nil {
			return nil, u, err
		}
		done := float64(count / connections * connections)
		return metricValues{
			cpuPerRequest: u.brokerCPU / done * 1e6,
			requestRate:   done / u.seconds / 1e3,
		}, u, c.deleteTopic(topic)
	}
}

func sendCommits(addr string, requests [][]byte, first, count int, topic string) error {
	conn, err := dialRaw(addr, 4096)
	if err != nil {
		return err
	}
	defer conn.Close()
	for i := range count {
		err := conn.sendPipelined(requests[(first+i)%len(requests)], 1, 1, func(a []byte) error {
			errorCodePos := 4 + 4 + 4 + 2 + len(topic) + 4 + 4
			if len(a) < errorCodePos+2 || binary.BigEndian.Uint16(a[errorCodePos:]) != 0 {
				return fmt.Errorf("OffsetCommit failed with response %x", a)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// encodeOffsetCommitRequest encodes an OffsetCommit request for four partitions of an empty group.
// Version 7 is the last non-flexible version.
func encodeOffsetCommitRequest(group, topic string) []byte {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, -1
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	for i := range int32(4) {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition = i
		p.Offset = 7
		p.Metadata = new(string)
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return encodeRequest(req, 7)
}

// awaitCoordinator retries OffsetFetch until it succeeds. The first request creates
// __consumer_offsets, and Apache Kafka returns errors until that topic is loaded.
func awaitCoordinator(c *target, group string) error {
	return withClient(c, func(cl *kgo.Client) error {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		for {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Group = group
			resp, err := req.RequestWith(ctx, cl)
			if err == nil && resp.ErrorCode == 0 {
				return nil
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("waiting for the coordinator of group %s: %w", group, cmp.Or(err, ctx.Err()))
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
}
