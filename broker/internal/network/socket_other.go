//go:build !linux

package network

import (
	"errors"
	"net"
	"syscall"
)

// Elsewhere than on Linux connections are read and written through package net, and records go through memory. direct
// says so, and nobody calls the others but refuseConnections.

func refuseConnections(net.Listener) func() error    { return nil } // they wait until the listener accepts
func direct(net.Conn) syscall.RawConn                { return nil }
func readNow(int, []byte) (int, error)               { return 0, errors.ErrUnsupported }
func sendNow(int, []byte, bool) (int, error)         { return 0, errors.ErrUnsupported }
func sendFileNow(int, int, *int64, int) (int, error) { return 0, errors.ErrUnsupported }
func unsentNow(int) int                              { return -1 }
func peerNow(int) peerState                          { return peerSends }
