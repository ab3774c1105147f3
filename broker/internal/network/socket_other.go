//go:build !linux

package network

import (
	"errors"
	"net"
	"syscall"

	"minikafka/internal/lib/vfs"
)

// On systems other than Linux, connections use package net and records are copied through memory.
// rawTCPConn returns nil, so the stubs of the socket calls are never called.

// refuseConnections does nothing outside Linux, so clients wait in the accept backlog during
// startup.
func refuseConnections(net.Listener, *vfs.FallbackLog) func() error { return nil }

func logMissingSocketCalls(net.Conn, *vfs.FallbackLog) {}
func sysWrite(int, []byte) (int, error)                { return 0, errors.ErrUnsupported }
func rawTCPConn(net.Conn) syscall.RawConn              { return nil }
func sysRead(int, []byte) (int, error)                 { return 0, errors.ErrUnsupported }
func sysSend(int, []byte, bool) (int, error)           { return 0, errors.ErrUnsupported }
func sysSendfile(int, int, *int64, int) (int, error)   { return 0, errors.ErrUnsupported }
func threadIOWaits() int                               { return 0 }
func sendQueueBytes(int) int                           { return -1 }
func pollPeerState(int) peerState                      { return peerOpen }
