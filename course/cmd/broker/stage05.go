package main

import (
	"context"
	"errors"
	"flag"

	"minikafka/course/group"
)

// coordinator is nil in a standalone broker without -offsets.
//
// 单机 Broker 没有指定 -offsets 时，coordinator 为 nil。
var coordinator *group.Coordinator

func init() {
	path := flag.String("offsets", "", "stage 5: serve consumer groups and store their offsets in this file")
	extensions[5] = func(ctx context.Context, a *app) error {
		if *path == "" {
			return nil
		}
		if a.broker == nil {
			return errors.New("a cluster stores offsets in a topic; remove -offsets")
		}
		store, err := group.OpenOffsetStore(*path)
		if err != nil {
			return err
		}
		coordinator = group.NewSingleCoordinator(a.address, store)
		coordinator.Register(a.router)
		go coordinator.Run(ctx)
		return nil
	}
}
