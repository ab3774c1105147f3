package main

import (
	"context"
	"errors"
	"flag"

	"minikafka/course/perf"
)

func init() {
	fast := flag.Bool("fast", false, "stage 6: fetch with zero copy; needs -data")
	extensions[6] = func(_ context.Context, a *app) error {
		if !*fast {
			return nil
		}
		if *dataDir == "" {
			return errors.New("-fast needs -data")
		}
		perf.RegisterFetch(a.router, a.handlers.Partitions)
		return nil
	}
}
