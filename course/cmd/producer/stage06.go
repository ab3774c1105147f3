package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/batch"
	"minikafka/course/client"
	"minikafka/course/perf"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

var codec batch.Codec

func init() {
	flag.Func("batch", "stage 6: send batches, compressed with none, gzip or zstd", func(name string) error {
		var known bool
		codec, known = map[string]batch.Codec{"none": batch.None, "gzip": batch.Gzip, "zstd": batch.Zstd}[name]
		if !known {
			return errors.New("want none, gzip or zstd")
		}
		produce = inBatches
		return nil
	})
}

// inBatches has a Batcher for each partition. The pool lets them send at the same time.
//
// inBatches 给每个分区一个 Batcher。有了连接池，它们就能同时发送。
func inBatches(ctx context.Context, cluster *client.Cluster, partitions int32) {
	pooled := &client.Cluster{Seeds: cluster.Seeds, Connect: func(address string) wire.RoundTripper {
		return perf.NewConnPool(wire.NewConn(address), wire.NewConn(address), wire.NewConn(address))
	}}
	var batchers []*perf.Batcher
	for p := range partitions {
		batchers = append(batchers, perf.NewBatcher(func(messages []queue.Message) (int64, error) {
			records, err := batch.EncodeWith(0, messages, codec, perf.Compress)
			exitOn(err)
			tp := queue.TopicPartition{Topic: *topic, Partition: p}
			resp, err := pooled.RoundTrip(ctx, client.ProduceRequest(tp, records))
			if err != nil {
				return 0, err
			}
			return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].BaseOffset, nil
		}, 100, 10*time.Millisecond))
	}
	var partitioner queue.KeyHash
	var wg sync.WaitGroup
	for m := range lines {
		m.Timestamp = time.Now().UnixMilli()
		p := partitioner.Partition(m.Key, partitions)
		result := batchers[p].Add(m)
		wg.Go(func() {
			r := <-result
			exitOn(r.Err)
			fmt.Println(p, r.Offset, string(m.Value))
		})
	}
	wg.Wait() // The last batches leave after their linger; 最后几批会在 linger 到期后发出
}
