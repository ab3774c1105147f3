package network

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyRejectedHandshakeIsTrustError(t *testing.T) {
	received := func(alert tls.AlertError) error {
		return fmt.Errorf("request: %w", &net.OpError{Op: "remote error", Err: alert})
	}
	require.ErrorContains(t, trustError(received(48)), "unknown certificate authority")
	for _, err := range []error{nil, io.EOF, os.ErrDeadlineExceeded, received(80), received(90)} {
		require.NoError(t, trustError(err))
	}
}
