package chaos

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// brokerSessionTimeout is broker.session.timeout.ms. A replaced partition leader may be unaware of
// its replacement for this long.
const brokerSessionTimeout = 3 * time.Second

// quorumFetchTimeout is controller.quorum.fetch.timeout.ms.
const quorumFetchTimeout = 500 * time.Millisecond

// offsetProber fetches from every node at high watermarks reported by any node. No node may return
// OFFSET_OUT_OF_RANGE, which would make a consumer reset its position. Ordinary consumers rarely
// fetch from a stale leader, whereas the prober reaches every stale leader that a fault creates.
type offsetProber struct {
	mu sync.Mutex
	// watermarks holds the observed high watermarks of each partition, in ascending order.
	watermarks map[int32][]watermarkSample
	// served counts the successful partition fetches at a previously observed high watermark.
	served           int
	outOfRangeErrors []string
}

type watermarkSample struct {
	offset     int64
	observedAt time.Time
}

// The prober reads txncheck's highest-throughput topic.
const probedTopic, probedPartitions = "plain", 3

func (p *offsetProber) run(ctx context.Context, x *node) {
	byName := kversion.Stable()
	byName.SetMaxKeyVersion(kmsg.Fetch.Int16(), 12)
	client, err := kgo.NewClient(kgo.SeedBrokers(x.Addr), kgo.MaxVersions(byName))
	if err != nil {
		panic(err)
	}
	defer client.Close()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		req := p.buildFetchRequest()
		if resp, err := req.RequestWith(ctx, client.SeedBrokers()[0]); err == nil && len(resp.Topics) == 1 {
			p.handleFetchResponse(x, req.Topics[0].Partitions, resp.Topics[0].Partitions)
		}
	}
}

// buildFetchRequest returns a Fetch request for the latest high watermarks that are older than
// brokerSessionTimeout.
func (p *offsetProber) buildFetchRequest() *kmsg.FetchRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = 1
	req.SessionEpoch = -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: probedTopic}}
	for index := range int32(probedPartitions) {
		requested := kmsg.NewFetchRequestTopicPartition()
		requested.Partition = index
		for seen := p.watermarks[index]; len(seen) > 0 &&
			time.Since(seen[0].observedAt) > brokerSessionTimeout; seen = seen[1:] {
			requested.FetchOffset = seen[0].offset
			p.watermarks[index] = seen
		}
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, requested)
	}
	return req
}

func (p *offsetProber) handleFetchResponse(
	x *node, requested []kmsg.FetchRequestTopicPartition, resps []kmsg.FetchResponseTopicPartition,
) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range resps {
		seen := p.watermarks[a.Partition]
		if a.ErrorCode == 0 && requested[a.Partition].FetchOffset > 0 {
			p.served++
		}
		switch {
		case a.ErrorCode == kerr.OffsetOutOfRange.Code:
			p.outOfRangeErrors = append(p.outOfRangeErrors, fmt.Sprintf("%s: node %d: offset %d of %s-%d",
				time.Now().UTC().Format("15:04:05.000"), x.id, requested[a.Partition].FetchOffset, probedTopic,
				a.Partition))
		case a.ErrorCode == 0 && (len(seen) == 0 || a.HighWatermark > seen[len(seen)-1].offset):
			p.watermarks[a.Partition] = append(seen, watermarkSample{a.HighWatermark, time.Now()})
		}
	}
}
