package main

import (
	"flag"

	"minikafka/course/replica"
)

func init() {
	flag.BoolFunc("replicate", "stage 9: replicate partitions and the controller", func(string) error {
		runNode = replica.Run
		return nil
	})
}
