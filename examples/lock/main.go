// Command lock does three steps of work while it holds a distributed lock.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/lock"
)

func main() {
	broker := flag.String("broker", "localhost:9092", "bootstrap server")
	flag.Parse()
	options := lock.Options{Name: "nightly", TTL: 30 * time.Second, ClientOptions: []kgo.Opt{kgo.SeedBrokers(*broker)}}
	held, err := lock.Acquire(context.Background(), options)
	if err != nil {
		log.Fatal(err)
	}
	for step := range 3 {
		fmt.Printf("token %d: step %d\n", held.Token(), step) // Pass the token to the protected resource.
		select {
		case <-held.Context().Done():
			log.Fatal(context.Cause(held.Context()))
		case <-time.After(500 * time.Millisecond):
		}
	}
	if err := held.Release(); err != nil {
		log.Fatal(err)
	}
}
