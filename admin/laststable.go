package admin

import (
	"context"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
)

// alignLastStableOffsets changes stable so that an offset is below its high watermark in ends only if a transaction
// is open there, and is never above it. The two are separate requests, between which a busy partition grows. An offset
// that is lower is therefore read again, now that its high watermark is known, and is removed if that fails.
func (c *Cluster) alignLastStableOffsets(
	ctx context.Context, topics kadm.TopicDetails, stable, ends map[partitionKey]int64,
) {
	lower := kadm.TopicDetails{}
	for key, offset := range stable {
		if offset >= ends[key] {
			continue
		}
		if !lower.Has(key.topic) {
			lower[key.topic] = kadm.TopicDetail{Topic: key.topic, Partitions: kadm.PartitionDetails{}}
		}
		lower[key.topic].Partitions[key.partition] = topics[key.topic].Partitions[key.partition]
		delete(stable, key)
	}
	maps.Copy(stable, c.listOffsets(ctx, lower, latestTimestamp, true))
	for key, offset := range stable {
		if end, isKnown := ends[key]; isKnown {
			stable[key] = min(offset, end)
		}
	}
}
