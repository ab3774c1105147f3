// Package network serves the Kafka protocol over TCP: listeners, connections, request framing,
// response ordering, request memory limits, and TLS and SASL for both inbound and outbound
// connections. It corresponds to Apache Kafka's SocketServer.
//
// Each connection runs on one goroutine. It handles every complete request that a read returned,
// sends responses in request order, and holds no buffer while idle.
package network
