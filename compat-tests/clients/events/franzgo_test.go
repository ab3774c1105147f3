package events

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// runFranzGoDriver is the driver of franz-go. It runs in the test's process until commands ends.
func runFranzGoDriver(commands io.Reader, reports io.Writer) {
	report := func(words ...any) { _, _ = fmt.Fprintln(reports, words...) }
	for lines := bufio.NewScanner(commands); lines.Scan(); {
		args := strings.Fields(lines.Text())[1:]
		ctx, cancel := context.WithCancel(context.Background())
		go func() {
			lines.Scan()
			cancel()
		}()
		if err := runFranzGoPipeline(ctx, args, report); err != nil {
			report("exited", err)
		}
		<-ctx.Done()
		report("stopped")
	}
}

// runFranzGoPipeline only logs the errors of a poll, because the client retries them all.
func runFranzGoPipeline(ctx context.Context, args []string, report func(...any)) error {
	bootstrap, protocol, group, input, output, reset := args[0], args[1], args[2], args[3], args[4], args[5]
	commitInterval, err := time.ParseDuration(args[6] + "ms")
	if err != nil {
		return err
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(input), kgo.DefaultProduceTopic(output),
		kgo.AutoCommitInterval(commitInterval), kgo.HeartbeatInterval(200 * time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			if len(added) > 0 {
				report("assigned")
			}
		}),
		kgo.OnPartitionsRevoked(func(ctx context.Context, client *kgo.Client, revoked map[string][]int32) {
			_ = client.CommitUncommittedOffsets(ctx) // As the default callback, which this one replaces.
			if len(revoked) > 0 {
				report("revoked")
			}
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
			if len(lost) > 0 {
				report("lost")
			}
		}),
	}
	if protocol == consumer {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	if reset == "latest" {
		opts = append(opts, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer client.Close()

	for ctx.Err() == nil {
		records := client.PollFetches(ctx).Records()
		for _, r := range records {
			report("received", string(r.Value))
			client.Produce(ctx, &kgo.Record{Value: r.Value}, func(r *kgo.Record, err error) {
				if err != nil {
					report("failed", string(r.Value))
				} else {
					report("sent", string(r.Value))
				}
			})
		}
		if len(records) > 0 {
			report("consumed")
		}
	}
	return nil
}
