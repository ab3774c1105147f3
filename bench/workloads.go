package main

import (
	"fmt"
	"slices"
)

// metricValues maps metric names to the values measured in one run.
type metricValues map[string]float64

// Metric names. They are keys in the stored JSON results, so they must not change.
const (
	cpuPerGB      = "CPU-s/GB"   // broker CPU seconds per 10^9 payload bytes
	throughput    = "MB/s"       // 10^6 bytes per second
	recordRate    = "krec/s"     // thousands of records per second
	cpuPerRequest = "us/request" // broker CPU time per request
	requestRate   = "kreq/s"     // thousands of requests per second
	p50           = "p50 ms"
	p99           = "p99 ms"
	p999          = "p999 ms"
	cpuPerRecord  = "us/record" // broker CPU time per record
	startupMs     = "ms"
	memoryRSS     = "MiB"        // sum of RSS; counts the executable once per node
	memoryPSS     = "MiB in all" // sum of PSS; counts shared pages once
	memoryPerConn = "KiB/connection"
	clientCPU     = "client CPU-s/GB"
	brokerCores   = "broker cores" // broker CPU seconds per second
	hostUsage     = "host CPU %"   // share of all CPUs that the brokers and clients use
	// senderP99 is the part of the latency that passes before the client is called, because the host does not
	// run the sending thread on time.
	senderP99 = "sender delay p99 ms"
	// deliveredShare is the achieved rate of a workload with a fixed rate, in percent of that rate.
	deliveredShare = "delivered %"
	// latencyGrowth is the ratio of the p50 in the last third of a run to that in the first third.
	latencyGrowth = "p50 growth"
	diskWrites    = "disk writes/s" // write operations of the real disk
	syncRate      = "syncs/s"       // sync calls that the simulated disk completed
	compilerCores = "JIT cores"     // CPU seconds per second of Apache Kafka's JIT compilers
)

// higherIsBetter is the set of rate metrics. For all other metrics, lower is better.
var higherIsBetter = map[string]bool{
	throughput: true, recordRate: true, requestRate: true, connectionRate: true, deliveredShare: true,
}

// runFunc performs one run of a workload against a target.
type runFunc func(*target, *environment) (metricValues, resourceUsage, error)

// workload describes one benchmark and the goals for its results.
type workload struct {
	name string
	// bytes is the approximate amount written per run. prefaultMemory prefaults this much memory.
	bytes int64
	// run measures one target and deletes the topics it creates.
	run runFunc
	// fresh is true if each run starts and stops its own broker, with no other broker running.
	fresh bool
	// cluster is true if the workload needs three nodes. The -cluster flag selects these workloads.
	cluster bool
	// tls is true if the workload needs TLS listeners. The -tls flag selects these workloads.
	tls      bool
	fullOnly bool // fullOnly is true if the workload runs only with the -full flag.
	// If nonzero, maxRuns caps -runs. With -full, the cap applies only to fullOnly workloads.
	maxRuns int
	// baseline names the minimal server to compare with (streamBaseline or requestBaseline), if
	// any.
	baseline string
	// rdkafka is true if the workload needs the librdkafka client built from rdkafka/client.c.
	rdkafka bool
	goals   []performanceGoal
	// readOnly is true if flush.messages cannot affect the result, so kafka-sync does not run.
	readOnly bool
	// bytesPerSecond is added to bytes for a workload that writes for -duration.
	bytesPerSecond int64
}

// performanceGoal holds the limits for one metric: a ratio to Apache Kafka, an absolute value and a
// ratio to the baseline. They are maximums for costs and minimums for rates. Zero means no limit. An
// absolute time or rate holds only for the host on which it was set, so reports show it without a verdict.
type performanceGoal struct {
	metric        string
	ratio         float64
	absolute      float64
	baselineRatio float64
}

// Names of the baseline targets, minimal servers that measure the cost of the I/O alone.
const (
	streamBaseline  = "bound"
	requestBaseline = "loop"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gb  = 1_000_000_000
)

// secondaryRuns is the run count for workloads that have no goal, unless -full is set.
const secondaryRuns = 3

func allWorkloads() []workload {
	return slices.Concat(singleNodeWorkloads(), scalingWorkloads(), clusterWorkloads(), applicationWorkloads(),
		tlsWorkloads())
}

// singleNodeWorkloads returns the single-node workloads in execution order.
func singleNodeWorkloads() []workload {
	return slices.Concat(throughputWorkloads(), requestWorkloads(), coldReadWorkloads(), footprintWorkloads())
}

func throughputWorkloads() []workload {
	return []workload{
		{
			name:     "raw produce, 1 MB batches",
			bytes:    2 * gb,
			baseline: streamBaseline,
			run:      rawProduce(1000, 1024, 2*gb, 5),
			goals:    []performanceGoal{{cpuPerGB, 0.5, 0.55, 1.8}, {throughput, 1.5, 1400, 0}},
		},
		{
			name:     "raw produce, 16 KB batches",
			bytes:    6 * gb / 10,
			baseline: requestBaseline,
			run:      rawProduce(16, 1000, 6*gb/10, 5),
			goals:    []performanceGoal{{cpuPerRequest, 0.25, 25, 0}},
		},
		{name: "raw fetch, 4 MB", bytes: gb, baseline: streamBaseline, run: rawFetch(4*mib, 4*gb),
			goals: []performanceGoal{{cpuPerGB, 0.5, 0.13, 1.5}, {throughput, 2, 4500, 0}}},
		{
			name:  "franz-go produce 1 KB, acks=all, idempotent",
			bytes: 12 * gb / 10,
			run:   franzProduce(1024, 1_200_000),
			goals: []performanceGoal{{cpuPerGB, 1 / 2.5, 0.6, 0}, {throughput, 1.8, 0, 0}},
		},
		{
			name:    "franz-go produce 100 B, acks=all, idempotent",
			maxRuns: secondaryRuns,
			bytes:   gb / 2,
			run:     franzProduce(100, 4_000_000),
		},
		{name: "franz-go consume 1 KB", bytes: gb, run: franzConsume(1024, 1_000_000),
			goals: []performanceGoal{{cpuPerGB, 0.5, 0, 0}}},
		{
			name:    "librdkafka produce 1 KB, acks=all, idempotent",
			maxRuns: secondaryRuns,
			bytes:   gb,
			rdkafka: true,
			run:     rdkafkaProduce(1024, 1_000_000),
		},
		{
			name:    "librdkafka consume 1 KB",
			maxRuns: secondaryRuns,
			bytes:   gb,
			rdkafka: true,
			run:     rdkafkaConsume(1024, 1_000_000),
		},
		{
			name:    "kafka-producer-perf-test 1 KB",
			maxRuns: secondaryRuns,
			bytes:   gb,
			run:     javaProducerPerfTest(1024, 700_000),
		},
		{
			name:    "kafka-consumer-perf-test 1 KB",
			maxRuns: secondaryRuns,
			bytes:   gb,
			run:     javaConsumerPerfTest(1024, 1_000_000),
		},
	}
}

func requestWorkloads() []workload {
	return []workload{
		{
			name:     "one-record produce, 1 connection",
			bytes:    50_000_000,
			baseline: requestBaseline,
			run:      singleRecordProduce(1, 30_000),
			goals:    []performanceGoal{{cpuPerRequest, 1.0 / 3, 25, 0}},
		},
		{
			name:     "one-record produce, 64 connections",
			bytes:    50_000_000,
			baseline: requestBaseline,
			run:      singleRecordProduce(64, 128_000),
			goals:    []performanceGoal{{cpuPerRequest, 0.5, 12, 0}},
		},
		{
			name:     "Metadata, 1 connection",
			maxRuns:  secondaryRuns,
			baseline: requestBaseline,
			run:      measureMetadataRequests(1, 30_000),
		},
		{
			name:     "Metadata, 64 connections",
			maxRuns:  secondaryRuns,
			baseline: requestBaseline,
			run:      measureMetadataRequests(64, 128_000),
		},
		{name: "end to end at 1,000 records/s", bytes: 50_000_000, run: endToEndLatency(1000),
			goals: []performanceGoal{{p50, 0.7, 0.35, 0}, {p99, 1.0 / 3, 0.8, 0}, {p999, 0.5, 4, 0}}},
		{name: "end to end at 100 records/s", fullOnly: true, maxRuns: 3, run: endToEndLatency(100)},
		{
			name:     "end to end at 10,000 records/s",
			fullOnly: true,
			maxRuns:  3,
			bytes:    200_000_000,
			run:      endToEndLatency(10_000),
		},
	}
}

func footprintWorkloads() []workload {
	return []workload{
		{
			name:  "exec to first Metadata",
			fresh: true,
			run:   measureStartup,
			goals: []performanceGoal{{startupMs, 1.0 / 40, 50, 0}},
		},
		{
			name:  "resident when idle",
			fresh: true,
			run:   measureIdleMemory,
			goals: []performanceGoal{{memoryRSS, 1.0 / 15, 25, 0}},
		},
		{
			name:    "5,000 idle connections",
			fresh:   true,
			maxRuns: 1,
			run:     measureIdleConnections(5000),
			goals:   []performanceGoal{{memoryPerConn, 0, 12, 0}},
		},
		{
			name:    "resident after 10 GB written and read",
			fresh:   true,
			maxRuns: 1,
			bytes:   gb,
			run:     measureMemoryAfterTransfer(10 * gb),
			goals:   []performanceGoal{{memoryRSS, 1.0 / 18, 64, 0}},
		},
		{name: "resident with 10,000 partitions", fresh: true, maxRuns: 1, run: measureMemoryWithPartitions(10_000),
			goals: []performanceGoal{{memoryRSS, 1.0 / 5, 150, 0}}},
	}
}

// rawProduce produces total bytes in batches of count records of size bytes, with up to window
// requests in flight.
func rawProduce(count, size int, total int64, window int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		total := scaled(e, total)
		topic := e.newTopicName()
		if err := c.setUpTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		if err := c.awaitFollowers(topic); err != nil {
			return nil, resourceUsage{}, err
		}
		batch := recordBatch(count, size)
		n := max(1, int(total/int64(len(batch))))
		request := produceFrame(topic, batch)
		u, err := measureUsage(c, func() error {
			return sendRequests(c.addr, 1, n, window, request, func(a []byte) error { return produceError(a, topic) })
		})
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, int64(n)*int64(len(batch)))
		v[cpuPerRequest] = u.brokerCPU / float64(n) * 1e6
		v[requestRate] = float64(n) / u.seconds / 1e3
		return v, u, c.tearDownTopic(topic)
	}
}

// transferMetrics returns the CPU cost and throughput of transferring the given number of bytes.
func transferMetrics(u resourceUsage, bytes int64) metricValues {
	size := float64(bytes) / gb
	return metricValues{
		cpuPerGB:   u.brokerCPU / size,
		throughput: size * 1000 / u.seconds,
		clientCPU:  u.clientCPU / size,
	}
}

// fillTopic creates a topic and produces total bytes in batches of about 64 KiB. It returns the
// size and record count of one batch.
func fillTopic(c *target, topic string, size int, total int64) (batchBytes, records int, err error) {
	if err := c.setUpTopic(topic, 1); err != nil {
		return 0, 0, err
	}
	batch, records := fillBatch(size)
	n := int(total/int64(len(batch))) + 1
	err = sendRequests(c.addr, 1, n, 5, produceFrame(topic, batch), func(a []byte) error {
		return produceError(a, topic)
	})
	return len(batch), records, err
}

// fillBatch returns the batch that fillTopic produces, and its record count.
func fillBatch(recordSize int) (batch []byte, records int) {
	records = max(1, 64*kib/(recordSize+10))
	return recordBatch(records, recordSize), records
}

// rawFetch repeatedly fetches a 1 GB partition until it has read total bytes.
func rawFetch(maxBytes int32, total int64) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		total := scaled(e, total)
		size := max(scaled(e, int64(gb)), 4*int64(maxBytes))
		topic := e.newTopicName()
		batchBytes, records, err := fillTopic(c, topic, 1024, size)
		if err != nil {
			return nil, resourceUsage{}, err
		}
		var n int
		var read int64
		u, err := measureUsage(c, func() error {
			for read < total {
				requests, bytes, err := fetchAll(c.addr, topic, batchBytes, records, maxBytes, size-2*int64(maxBytes))
				if err != nil {
					return err
				}
				n, read = n+requests, read+bytes
			}
			return nil
		})
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, read)
		v[cpuPerRequest] = u.brokerCPU / float64(n) * 1e6
		return v, u, c.tearDownTopic(topic)
	}
}

// singleRecordProduce produces one 100-byte record per request, with one request in flight per
// connection.
func singleRecordProduce(connections, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := max(connections, scaled(e, count))
		topic := e.newTopicName()
		if err := c.setUpTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		request := produceFrame(topic, recordBatch(1, 100))
		check := func(a []byte) error { return produceError(a, topic) }
		// Exclude the cost of the topic's first appends from the measurement.
		if err := sendRequests(c.addr, connections, count/20, 1, request, check); err != nil {
			return nil, resourceUsage{}, err
		}
		v, u, err := measureRequests(c, connections, count, request, check)
		if err != nil {
			return nil, u, err
		}
		return v, u, c.tearDownTopic(topic)
	}
}

func measureMetadataRequests(connections, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := max(connections, scaled(e, count))
		topic := e.newTopicName()
		if err := c.setUpTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		v, u, err := measureRequests(c, connections, count, metadataFrame(topic), func(a []byte) error {
			if len(a) < 30 {
				return fmt.Errorf("truncated Metadata response: got %d bytes, want at least 30", len(a))
			}
			return nil
		})
		if err != nil {
			return nil, u, err
		}
		return v, u, c.tearDownTopic(topic)
	}
}

func measureRequests(
	c *target, connections, count int, request []byte, check func([]byte) error,
) (metricValues, resourceUsage, error) {
	u, err := measureUsage(c, func() error { return sendRequests(c.addr, connections, count, 1, request, check) })
	if err != nil {
		return nil, u, err
	}
	count = count / connections * connections
	return metricValues{
		cpuPerRequest: u.brokerCPU / float64(count) * 1e6,
		requestRate:   float64(count) / u.seconds / 1e3,
	}, u, nil
}
