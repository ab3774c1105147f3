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

// brokerSession is broker.session.timeout.ms. For so long a leader may not know that another has taken its place.
const brokerSession = 3 * time.Second

// A prober is a consumer that comes to each node with a high watermark from another. No node may say that this offset is out of range: a
// consumer would begin anew. The copiers meet a deposed leader once in hours, and this one after each fault.
type prober struct {
	mu      sync.Mutex
	seen    map[int32][]watermark // by partition, rising
	served  int                   // partitions that were read at such an offset
	denials []string
}

type watermark struct {
	offset int64
	at     time.Time
}

// The busiest topic of txncheck.
const probedTopic, probedPartitions = "plain", 3

func (p *prober) run(ctx context.Context, x *node) {
	byName := kversion.Stable()
	byName.SetMaxKeyVersion(kmsg.Fetch.Int16(), 12)
	client, err := kgo.NewClient(kgo.SeedBrokers(x.Addr), kgo.MaxVersions(byName))
	if err != nil {
		panic(err)
	}
	defer client.Close()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		req := p.request()
		if resp, err := req.RequestWith(ctx, client.SeedBrokers()[0]); err == nil && len(resp.Topics) == 1 {
			p.take(x, req.Topics[0].Partitions, resp.Topics[0].Partitions)
		}
	}
}

// request asks for the highest offsets that are older than a session.
func (p *prober) request() *kmsg.FetchRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.SessionEpoch, req.Topics = 1, -1, []kmsg.FetchRequestTopic{{Topic: probedTopic}}
	for index := range int32(probedPartitions) {
		asked := kmsg.NewFetchRequestTopicPartition()
		asked.Partition = index
		for seen := p.seen[index]; len(seen) > 0 && time.Since(seen[0].at) > brokerSession; seen = seen[1:] {
			asked.FetchOffset, p.seen[index] = seen[0].offset, seen
		}
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, asked)
	}
	return req
}

func (p *prober) take(x *node, asked []kmsg.FetchRequestTopicPartition, answers []kmsg.FetchResponseTopicPartition) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range answers {
		seen := p.seen[a.Partition]
		if a.ErrorCode == 0 && asked[a.Partition].FetchOffset > 0 {
			p.served++
		}
		switch {
		case a.ErrorCode == kerr.OffsetOutOfRange.Code:
			p.denials = append(p.denials, fmt.Sprintf("%s: node %d: offset %d of %s-%d",
				time.Now().UTC().Format("15:04:05.000"), x.id, asked[a.Partition].FetchOffset, probedTopic, a.Partition))
		case a.ErrorCode == 0 && (len(seen) == 0 || a.HighWatermark > seen[len(seen)-1].offset):
			p.seen[a.Partition] = append(seen, watermark{a.HighWatermark, time.Now()})
		}
	}
}
