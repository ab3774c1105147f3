package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/group"
	"minikafka/course/ops"
)

func init() {
	path := flag.String("config", "", "stage 7: properties file for metrics and the web page; needs -offsets or -id")
	extensions[7] = func(_ context.Context, a *app) error {
		if *path == "" {
			return nil
		}
		if coordinator == nil {
			return errors.New("-config needs -offsets or -id")
		}
		properties, err := os.ReadFile(*path)
		if err != nil {
			return err
		}
		config, err := ops.LoadConfig(string(properties), os.Getenv)
		if err != nil {
			return err
		}
		listener, err := listen(config.HTTPAddress)
		if err != nil {
			return err
		}
		monitor := &ops.Monitor{
			Cluster:     a.handlers.Cluster,
			Client:      a.client,
			Coordinator: coordinator,
			Metrics:     &ops.Metrics{},
			Tracker:     ops.LagTracker{StuckAfter: config.StuckAfter},
			Probes: map[string]ops.Probe{"kafka": func(ctx context.Context) error {
				_, err := a.client.RoundTrip(ctx, &kmsg.MetadataRequest{Version: 1})
				return err
			}},
		}
		logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: config.LogLevel}))
		a.router.Middleware = ops.Instrument(monitor.Metrics, logger)
		monitor.Actions = map[string]ops.Action{
			"create-topic": {Usage: "NAME", Run: a.handlers.Cluster.AutoCreateTopic},
			"reset-offset": {Usage: "GROUP TOPIC PARTITION OFFSET (stop the group first)", Run: a.resetOffset},
		}
		go func() { log.Fatal(http.Serve(listener, monitor.Handler())) }()
		return nil
	}
}

func (a *app) resetOffset(ctx context.Context, argument string) error {
	s := &group.Session{Client: a.client}
	var partition int32
	var offset int64
	_, err := fmt.Sscan(argument, &s.Group, &s.Topic, &partition, &offset)
	if err != nil || a.handlers.Cluster.Describe().Topics[s.Topic] == nil {
		return fmt.Errorf("want GROUP TOPIC PARTITION OFFSET with an existing topic, not %q", argument)
	}
	return ops.ResetOffset(ctx, s, partition, offset)
}
