package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// codecs lists the codecs of the compression workloads. The first is the uncompressed control.
var codecs = []string{noCompression, "gzip", "snappy", "lz4", "zstd"}

func producerCompressionOption(name string) kgo.Opt {
	codecs := map[string]kgo.CompressionCodec{
		noCompression: kgo.NoCompression(),
		"gzip":        kgo.GzipCompression(),
		"snappy":      kgo.SnappyCompression(),
		"lz4":         kgo.Lz4Compression(),
		"zstd":        kgo.ZstdCompression(),
	}
	return kgo.ProducerBatchCompression(codecs[name])
}

// compressionTraffic returns the traffic of an unthrottled application on one node.
func compressionTraffic(codec string) traffic {
	const partitions = 6
	return applicationTraffic(partitions, unthrottled, codec, false /* durable */)
}

// compressionWorkload measures the broker's CPU time per record that is produced and consumed.
func compressionWorkload(codec string) workload {
	w := workload{
		name:           "compression: " + codec,
		fullOnly:       true,
		bytes:          50_000_000,
		bytesPerSecond: 150_000_000,
		run:            compressionTraffic(codec).run,
	}
	switch codec {
	case noCompression:
		w.bytesPerSecond = 400_000_000
	case "gzip":
		w.goals = []performanceGoal{{metric: cpuPerRecord, ratio: 1}}
	default:
		w.goals = []performanceGoal{{metric: cpuPerRecord, ratio: 0.7}}
	}
	return w
}

func compressionWorkloads() (list []workload) {
	for _, codec := range codecs {
		list = append(list, compressionWorkload(codec))
	}
	return list
}

// warmUpCodecs divides e.duration among the codecs, and returns their mean CPU time per record. The
// codecs share most of the broker's code, so a separate warm-up for each would only take longer.
func warmUpCodecs(c *target, e *environment) (v metricValues, u resourceUsage, err error) {
	period := e.duration / time.Duration(len(codecs))
	total := e.duration
	e.duration = period
	defer func() { e.duration = total }()
	topic, err := compressionTraffic(noCompression).prepareTopic(c, e)
	if err != nil {
		return nil, u, err
	}
	mean := 0.0
	for _, codec := range codecs {
		v, u, err = compressionTraffic(codec).measure(c, e, topic, func() error { return sleep(period) })
		if err != nil {
			return nil, u, err
		}
		mean += v[cpuPerRecord] / float64(len(codecs))
	}
	return metricValues{cpuPerRecord: mean}, u, c.deleteReusedTopic()
}
