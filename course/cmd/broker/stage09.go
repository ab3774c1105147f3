package main

import (
	"context"
	"errors"
	"flag"

	"minikafka/course/cluster"
	"minikafka/course/replica"
)

func init() {
	replicate := flag.Bool("replicate", false, "stage 9: replicate partitions and the controller; needs -id")
	runNode = func(ctx context.Context, o cluster.Options) error {
		if *replicate {
			return replica.Run(ctx, o)
		}
		return cluster.Run(ctx, o)
	}
	extensions[9] = func(_ context.Context, a *app) error {
		if *replicate && a.broker != nil {
			return errors.New("-replicate needs -id")
		}
		return nil
	}
}
