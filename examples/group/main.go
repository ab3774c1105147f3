// Command group consumes the topic "jobs" as a member of a consumer group. Start two instances and
// kill one: the group rebalances, and every job is processed at least once.
//
//	go run ./group
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	broker := flag.String("broker", "localhost:9092", "bootstrap server (host:port)")
	session := flag.Duration("session", 10*time.Second, "consumer group session timeout")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(*broker),
		kgo.ConsumerGroup("workers"),
		kgo.ConsumeTopics("jobs"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(*session),
		kgo.HeartbeatInterval(*session/3),
		kgo.DisableAutoCommit(),    // Commit only after processing.
		kgo.BlockRebalanceOnPoll(), // Keep the partitions until their offsets are committed.
		kgo.OnPartitionsAssigned(printPartitions("assigned")),
		kgo.OnPartitionsRevoked(printPartitions("revoked")),
	)
	if err != nil {
		log.Fatal(err)
	}
	// Leaving the group triggers a rebalance without waiting for the session timeout.
	defer client.CloseAllowingRebalance()
	for ctx.Err() == nil {
		if err := processJobs(ctx, client); err != nil && ctx.Err() == nil {
			log.Print(err)
		}
	}
}

// processJobs processes one poll and then commits its offsets. After a crash between the two steps,
// the jobs are redelivered.
func processJobs(ctx context.Context, client *kgo.Client) error {
	defer client.AllowRebalance()
	fetches := client.PollRecords(ctx, 100)
	if err := fetches.Err(); err != nil {
		return err
	}
	fetches.EachRecord(func(job *kgo.Record) { fmt.Printf("done: %s\n", job.Value) })
	return client.CommitUncommittedOffsets(ctx)
}

// printPartitions returns a rebalance callback that prints the event and its partitions.
func printPartitions(event string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		if jobs := partitions["jobs"]; len(jobs) > 0 {
			fmt.Println(event, "partitions", jobs)
		}
	}
}
