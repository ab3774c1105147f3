package main

import (
	"context"
	"flag"
	"log"
	"sync"
	"time"

	"minikafka/course/api"
	"minikafka/course/coord"
	"minikafka/course/group"
	"minikafka/course/queue"
)

func init() {
	sticky := flag.Bool("sticky", false, "stage 10: with -group, move few partitions in a rebalance")
	scale := flag.Bool("autoscale", false, "stage 10: with -group, run one member for every 100 messages of lag")
	runGroup = func(ctx context.Context, partitions int32) {
		if *sticky {
			// Kafka's "sticky" encodes the owned partitions differently, so this one needs another name.
			// Kafka 的 "sticky" 用另一种方式编码原有的分区，所以这里要换个名字。
			assignor = &group.Assignor{Name: "course-sticky", Assign: coord.AssignSticky}
		}
		if *scale {
			autoscale(ctx, partitions)
		} else {
			runMember(ctx, partitions)
		}
	}
}

// autoscale runs members as goroutines. A production autoscaler starts processes or containers.
//
// autoscale 用 goroutine 运行各成员。生产环境里启动的会是进程或容器。
func autoscale(ctx context.Context, partitions int32) {
	scaler := coord.Scaler{LagPerMember: 100, Cooldown: 10 * time.Second}
	session := &group.Session{Client: newClient(), Group: groupName, Topic: *topic}
	var stops []context.CancelFunc
	var wg sync.WaitGroup
	defer wg.Wait()
	for queue.Sleep(ctx, 500*time.Millisecond) {
		committed, err := session.Committed(ctx)
		var lag, end int64
		for p := int32(0); p < partitions && err == nil; p++ {
			end, err = session.Client.ListOffset(ctx, queue.TopicPartition{Topic: *topic, Partition: p}, api.Latest)
			lag += max(0, end-committed[p])
		}
		if stopped(ctx, err) {
			return
		}
		want := scaler.Members(time.Now(), lag, partitions)
		if want != len(stops) {
			log.Printf("lag is %d; running %d members", lag, want)
		}
		for len(stops) < want {
			member, stop := context.WithCancel(ctx)
			stops = append(stops, stop)
			wg.Go(func() { runMember(member, partitions) })
		}
		for _, stop := range stops[want:] {
			stop()
		}
		stops = stops[:want]
	}
}
