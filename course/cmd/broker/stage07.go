package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/ops"
	"minikafka/course/wire"
)

func init() {
	path := flag.String("config", "", "stage 7: serve metrics and status with this properties file; needs -offsets")
	extensions[7] = func(_ context.Context, a *app) error {
		if *path == "" {
			return nil
		}
		if coordinator == nil {
			return errors.New("-config needs -offsets")
		}
		properties, err := os.ReadFile(*path)
		if err != nil {
			return err
		}
		config, err := ops.LoadConfig(string(properties), os.Getenv)
		if err != nil {
			return err
		}
		listener, err := net.Listen("tcp", config.HTTPAddress)
		if err != nil {
			return err
		}
		self := wire.NewConn(a.address)
		monitor := &ops.Monitor{
			Broker:      a.broker,
			Coordinator: coordinator,
			Metrics:     &ops.Metrics{},
			Tracker:     ops.LagTracker{StuckAfter: config.StuckAfter},
			Probes: map[string]ops.Probe{"kafka": func(ctx context.Context) error {
				_, err := self.RoundTrip(ctx, &kmsg.MetadataRequest{Version: 1})
				return err
			}},
		}
		logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: config.LogLevel}))
		a.router.Middleware = ops.Instrument(monitor.Metrics, logger)
		go func() { log.Fatal(http.Serve(listener, monitor.Handler())) }()
		return nil
	}
}
