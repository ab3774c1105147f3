// Package broker is the embeddable Kafka broker. It wires together the log store, the metadata
// quorum, replication, the coordinators and the request handlers, and starts and stops them in
// order.
//
//	b, err := broker.New(broker.Options{Config: values}) // values come from config.Load
//	if err := b.Start(ctx); err != nil { … }
//	defer b.Stop(ctx)
//
// Its subpackages are:
//
//	lifecycle             registration, heartbeats and controlled shutdown
//	internal/network      listeners, connections, TLS, SASL and request memory
//	internal/interbroker  WriteTxnMarkers and AddPartitionsToTxn between brokers
//	internal/httpserver   HTTP server, Host and Origin checks, pprof
//	internal/metrics      Prometheus metrics
//	internal/testapi      fault injection, clock, reset and snapshot endpoints
package broker
