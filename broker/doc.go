// Package broker is the embeddable Kafka broker: it wires logs, metadata quorum, partitions and
// handlers together and serves the Kafka protocol on its listeners.
//
//	b, err := broker.New(broker.Options{Config: values}) // config.Load makes the values
//	if err := b.Start(ctx); err != nil { … }
//	defer b.Stop(ctx)
//
// A connection is one goroutine. It takes every complete request out of what one read returned,
// answers in the order of the requests, and holds no buffer while it is idle.
//
// A tour of the code begins here. The documentation of each package ends with the next one to read. `go doc` shows it:
// `go doc minikafka/handlers`. If Kafka is new to you, begin with docs/learn/en.
//
// Next: [minikafka/handlers], which answers the requests.
package broker
