// Package faultproxy is a Kafka protocol proxy that injects network faults into individual
// requests, selected by API key and version. It can delay a request beyond the client's timeout,
// deliver it twice, or disconnect before the request or its response. It can also rewrite requests
// to simulate broker bugs.
//
// The broker must advertise the proxy's address. Produce with acks=0 is not supported, because the
// proxy expects one response per request.
package faultproxy
