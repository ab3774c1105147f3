package main

import "github.com/twmb/franz-go/pkg/kgo"

// codecs lists the codecs of the compression workloads. The first is the uncompressed control.
var codecs = []string{noCompression, "gzip", "snappy", "lz4", "zstd"}

func producerCompressionOption(name string) kgo.Opt {
	byName := map[string]kgo.CompressionCodec{
		noCompression: kgo.NoCompression(),
		"gzip":        kgo.GzipCompression(),
		"snappy":      kgo.SnappyCompression(),
		"lz4":         kgo.Lz4Compression(),
		"zstd":        kgo.ZstdCompression(),
	}
	return kgo.ProducerBatchCompression(byName[name])
}

// compressionTraffic returns the traffic of an unthrottled application on one node.
func compressionTraffic(codec string) traffic {
	const partitions = 6
	return applicationTraffic(partitions, unthrottled, codec)
}

// compressionWorkload measures the broker's CPU time per acknowledged record.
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
