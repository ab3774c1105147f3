package network

import (
	"net"

	"minikafka/config"
	"minikafka/internal/lib/vfs"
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

// apply does not fail: the OS caps the sizes, and a closed socket fails on first use.
func (b socketBuffers) apply(nc net.Conn, fallbacks *vfs.FallbackLog) {
	const fallback = "the operating system sizes the buffer"
	tcp, ok := nc.(*net.TCPConn)
	if ok && b.send > 0 {
		fallbacks.Check("setsockopt(SO_SNDBUF)", tcp.SetWriteBuffer(b.send), fallback)
	}
	if ok && b.receive > 0 {
		fallbacks.Check("setsockopt(SO_RCVBUF)", tcp.SetReadBuffer(b.receive), fallback)
	}
}
