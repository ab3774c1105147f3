package main

import (
	"context"
	"errors"
	"flag"

	"minikafka/course/perf"
)

func init() {
	fast := flag.Bool("fast", false, "stage 6: accept compressed batches and fetch with zero copy; needs -data")
	extensions[6] = func(_ context.Context, a *app) error {
		if !*fast {
			return nil
		}
		if flag.Lookup("data").Value.String() == "" {
			return errors.New("-fast needs -data")
		}
		a.handlers.Decompress = perf.Decompress
		perf.RegisterZeroCopyFetch(a.router, a.broker)
		return nil
	}
}
