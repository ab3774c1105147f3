package server

import (
	"crypto/tls"
	"net"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestProbeListenerAcceptsClientCertificateRequiredAlert(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		server := httptest.NewUnstartedServer(nil)
		server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS12}
		server.TLS.MaxVersion = version
		server.StartTLS()
		address := server.Listener.Addr().(*net.TCPAddr)
		listener := config.Listener{Host: address.IP.String(), Port: int32(address.Port), Protocol: config.SSL}
		err := probeListener(t.Context(), listener)
		server.Close()
		require.NoError(t, err, tls.VersionName(version))
		require.Error(t, probeListener(t.Context(), listener), "a closed listener must be unhealthy")
	}
}
