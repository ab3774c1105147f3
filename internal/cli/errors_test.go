package cli

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConnectionAdviceNamesActualCause(t *testing.T) {
	t.Parallel()
	super, asAlice := startWithACLs(t)
	// Docker's proxy closes connections while the container does not listen.
	proxy := httptest.NewUnstartedServer(nil)
	proxy.Config.ConnState = func(c net.Conn, _ http.ConnState) { _ = c.Close() }
	proxy.Start()
	defer proxy.Close()
	secureWeb := httptest.NewTLSServer(http.NotFoundHandler())
	defer secureWeb.Close()
	for flags, want := range map[string]string{
		"-X sasl.password=wrong":                   "Correct the user name and password",
		"-X sasl.mechanism=PLAIN":                  "Set sasl.mechanism to",
		"-X security.protocol=SASL_SSL":            "The listener does not use TLS",
		"-b " + super.broker:                       "The listener does not use SASL",
		"-b " + proxy.Listener.Addr().String():     "No Kafka listener responds",
		"-b " + secureWeb.Listener.Addr().String(): "The listener uses TLS",
	} {
		require.Contains(t, asAlice("topic list "+flags), want, flags)
	}
	for cause, want := range map[error]string{
		&net.OpError{Op: "dial", Err: &net.DNSError{IsNotFound: true}}:    "Correct the host name",
		&net.OpError{Op: "dial", Err: syscall.EHOSTUNREACH}:               "The host is unreachable",
		x509.HostnameError{Certificate: new(x509.Certificate), Host: "h"}: "a name that the certificate lists",
	} {
		require.Contains(t, new(session).bootstrapRemedy(fmt.Errorf("unable to dial: %w", cause)), want)
	}
	large := strings.Repeat("x", 2e6)
	require.Contains(t, super.run(large, "produce", "a"), "-c max.message.bytes=SIZE")
	require.Contains(t, super.run(large, "produce", "a", "-X", "max.request.size=1000"), "client's max.request.size")
}
