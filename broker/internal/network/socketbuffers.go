package network

import (
	"net"

	"minikafka/config"
)

// socketBuffers holds the buffer sizes of accepted connections in bytes. Zero or a negative size
// leaves the buffer to the OS, which grows it with the bandwidth-delay product.
type socketBuffers struct{ send, receive int }

// configuredSocketBuffers ignores Kafka's defaults, which would limit a connection with a 30 ms
// round trip to a few MB/s.
func configuredSocketBuffers(v *config.Values) (b socketBuffers) {
	if v.IsSet(config.SocketSendBufferBytes.Name()) {
		b.send = int(config.Get(v, config.SocketSendBufferBytes))
	}
	if v.IsSet(config.SocketReceiveBufferBytes.Name()) {
		b.receive = int(config.Get(v, config.SocketReceiveBufferBytes))
	}
	return b
}

// apply ignores errors: the OS caps the sizes, and a closed socket fails on first use.
func (b socketBuffers) apply(nc net.Conn) {
	tcp, ok := nc.(*net.TCPConn)
	if ok && b.send > 0 {
		_ = tcp.SetWriteBuffer(b.send)
	}
	if ok && b.receive > 0 {
		_ = tcp.SetReadBuffer(b.receive)
	}
}
