package main

import (
	"bytes"
	"errors"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

// isBaseline reports whether c is a baseline server rather than a broker.
func (c *target) isBaseline() bool { return c.name == streamBaseline || c.name == requestBaseline }

// label returns the target's name in reports. Both baselines are labeled "bound".
func (c *target) label() string {
	if c.isBaseline() {
		return "bound"
	}
	if c.syncsTopics {
		return kafkaSyncTarget
	}
	return c.name
}

// setUpTopic calls createTopic, except on baselines, which have no topics.
func (c *target) setUpTopic(name string, partitions int32) error {
	if c.isBaseline() {
		return nil
	}
	return c.createTopic(name, partitions)
}

func (c *target) tearDownTopic(name string) error {
	if c.isBaseline() {
		return nil
	}
	return c.deleteTopic(name)
}

// combinedOutput is like cmd.CombinedOutput, but the child is killed if this process exits.
func combinedOutput(cmd *exec.Cmd) ([]byte, error) {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := startChild(cmd); err != nil {
		return nil, err
	}
	err := cmd.Wait()
	return out.Bytes(), err
}

// withFreshBroker starts a broker on an empty directory, calls f with its startup time, and removes
// the broker.
func withFreshBroker(
	c *target, e *environment, f func(ready time.Duration) (metricValues, error),
) (metricValues, resourceUsage, error) {
	// A start syncs about 20 times, and would wait for the writeback that the previous run has left.
	unix.Sync()
	instance := *c
	instance.cmd = nil
	busy := hostCPUSeconds()
	cpu := harnessCPUSeconds()
	startTime := time.Now()
	ready, err := instance.start(e.dir)
	if err != nil {
		return nil, resourceUsage{}, err
	}
	*c = instance
	v, err := f(ready)
	// Read the CPU time of the current broker process, which is a new one if f restarted the
	// broker.
	used, cpuErr := c.cpuSeconds()
	u := resourceUsage{seconds: time.Since(startTime).Seconds(), brokerCPU: used}
	u.backgroundLoad = max(0, (hostCPUSeconds()-busy-used-(harnessCPUSeconds()-cpu))/u.seconds/e.numCPU)
	err = errors.Join(err, cpuErr, c.stop(), c.removeData())
	return v, u, err
}

func measureStartup(c *target, e *environment) (metricValues, resourceUsage, error) {
	return withFreshBroker(c, e, func(ready time.Duration) (metricValues, error) {
		return metricValues{startupMs: float64(ready) / 1e6}, nil
	})
}

func measureIdleMemory(c *target, e *environment) (metricValues, resourceUsage, error) {
	return withFreshBroker(c, e, func(ready time.Duration) (metricValues, error) {
		time.Sleep(2 * time.Second)
		m, err := c.residentMiB()
		return metricValues{memoryRSS: m, startupMs: float64(ready) / 1e6}, err
	})
}

// measureIdleConnections measures the memory and CPU cost of count connections that are idle after
// one request.
func measureIdleConnections(count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		return withFreshBroker(c, e, func(time.Duration) (metricValues, error) {
			request := metadataFrame("none")
			check := func([]byte) error { return nil }
			// Warm up, so that one-time allocations are not attributed to the connections.
			if err := sendRequests(c.addr, 64, 6400, 1, request, check); err != nil {
				return nil, err
			}
			time.Sleep(time.Second)
			before, err := c.residentMiB()
			if err != nil {
				return nil, err
			}
			for range count {
				conn, err := dialRaw(c.addr, 512)
				if err != nil {
					return nil, err
				}
				defer conn.Close()
				if err := conn.sendPipelined(request, 1, 1, check); err != nil {
					return nil, err
				}
			}
			time.Sleep(2 * time.Second)
			after, err := c.residentMiB()
			if err != nil {
				return nil, err
			}
			const window = 10
			u, err := measureUsage(c, func() error { return sleep(window * time.Second) })
			return metricValues{
				memoryPerConn: (after - before) * 1024 / float64(count),
				idleCPU:       u.brokerCPU / window * 1e3,
			}, err
		})
	}
}

// idleCPU is the metric for the CPU usage of a broker that receives no client requests.
const idleCPU = "idle CPU ms/s"

// measureMemoryAfterTransfer measures RSS after producing and fetching total bytes.
func measureMemoryAfterTransfer(total int64) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		return withFreshBroker(c, e, func(time.Duration) (metricValues, error) {
			topic := e.newTopicName()
			batchBytes, records, err := fillTopic(c, topic, 1024, total)
			if err != nil {
				return nil, err
			}
			if _, _, err := fetchAll(c.addr, topic, batchBytes, records, 4*mib, total-8*mib); err != nil {
				return nil, err
			}
			m, err := c.residentMiB()
			return metricValues{memoryRSS: m}, err
		})
	}
}

// measureMemoryWithPartitions measures RSS with count partitions of one record each.
func measureMemoryWithPartitions(count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		return withFreshBroker(c, e, func(time.Duration) (metricValues, error) {
			startTime := time.Now()
			topics, err := createTopics(c, e, count)
			if err != nil {
				return nil, err
			}
			created := time.Since(startTime)
			if err := produceToAllPartitions(c, topics, count); err != nil {
				return nil, err
			}
			m, err := c.residentMiB()
			return metricValues{
				memoryRSS:            m,
				topicCreationSeconds: created.Seconds(),
				firstProduceSeconds:  time.Since(startTime).Seconds() - created.Seconds(),
			}, err
		})
	}
}

// maxPartitionsPerTopic limits one CreateTopics request, because Apache Kafka rejects 10,000
// partitions with POLICY_VIOLATION.
const maxPartitionsPerTopic = 5000

// createTopics creates topics with a total of count partitions.
func createTopics(c *target, e *environment, count int) (topics []string, err error) {
	for ; count > 0; count -= maxPartitionsPerTopic {
		topics = append(topics, e.newTopicName())
		if err := c.createTopic(topics[len(topics)-1], int32(min(count, maxPartitionsPerTopic))); err != nil {
			return nil, err
		}
	}
	return topics, nil
}

const (
	topicCreationSeconds = "create s"
	firstProduceSeconds  = "first record in each s"
)
