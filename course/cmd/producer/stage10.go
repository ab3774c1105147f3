package main

import (
	"context"
	"flag"

	"minikafka/course/client"
	"minikafka/course/coord"
)

func init() {
	flag.Func("set", "stage 10: publish key=value to brokers with -dynamic", func(change string) error {
		*topic = coord.ConfigTopic
		produce = func(ctx context.Context, cluster *client.Cluster, _ int32) {
			exitOn(coord.BrokerConfig(client.New(cluster)).Set(ctx, change))
		}
		return nil
	})
}
