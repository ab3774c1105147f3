package main

import (
	"fmt"
	"net"
	"sync"
	"time"
)

// A delay proxy holds at most proxyChunks reads of proxyChunkBytes per direction. This acts as the
// TCP window.
const proxyChunkBytes, proxyChunks = 256 << 10, 256

// startDelayProxy forwards the connections to port to serverPort, until the process exits.
func startDelayProxy(port, serverPort int, roundTrip time.Duration) error {
	ln, err := net.Listen("tcp", localAddress(port))
	if err != nil {
		return fmt.Errorf("starting the delay proxy: %w", err)
	}
	chunks := &sync.Pool{New: func() any { return new([proxyChunkBytes]byte) }}
	delay := roundTrip / 2
	go func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", localAddress(serverPort))
			if err != nil {
				_ = client.Close()
				continue
			}
			go copyDelayed(server, client, delay, chunks)
			go copyDelayed(client, server, delay, chunks)
		}
	}()
	return nil
}

// copyDelayed writes each byte to dst delay after it was read from src, and then closes dst.
func copyDelayed(dst, src net.Conn, delay time.Duration, chunks *sync.Pool) {
	type chunk struct {
		buf *[proxyChunkBytes]byte
		n   int
		due time.Time
	}
	inFlight := make(chan chunk, proxyChunks)
	go func() {
		defer close(inFlight)
		for {
			buf := chunks.Get().(*[proxyChunkBytes]byte)
			n, err := src.Read(buf[:])
			if err != nil {
				return
			}
			inFlight <- chunk{buf, n, time.Now().Add(delay)}
		}
	}()
	for c := range inFlight {
		time.Sleep(time.Until(c.due))
		if _, err := dst.Write(c.buf[:c.n]); err != nil {
			_ = src.Close()
		}
		chunks.Put(c.buf)
	}
	_ = dst.Close()
}
