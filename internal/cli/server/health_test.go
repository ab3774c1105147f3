package server

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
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

func TestOnlyServerDependsOnUnavailableStore(t *testing.T) {
	var requests atomic.Int32
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer store.Close()
	dir := t.TempDir()
	s := serverFlags{dataDir: dir, config: writeFile(t, dir, "server.properties", `
config.providers=web,env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.web.class=http
config.providers.web.param.timeout.ms=60000
config.providers.web.param.url=`+store.URL+`
listeners=SSL://127.0.0.1:${env:PORT}
advertised.listeners=${web:/a:advertised}
log.dirs=${web:/a:dirs}
max.connections=${web:/a:limit}
ssl.keystore.key=${web:/a:key}`), environ: []string{"PORT=1234"}}
	v, err := s.readHealthConfig()
	require.NoError(t, err)
	l, err := healthCheckListener(v)
	require.NoError(t, err)
	require.Equal(t, []any{int32(1234), config.SSL}, []any{l.Port, l.Protocol})
	require.Zero(t, requests.Load())

	s.overrides = []string{"listeners=${web:/a:listeners}"}
	_, err = s.readHealthConfig()
	require.ErrorContains(t, err, "listeners: cannot resolve")
	_, err = s.loadStorageConfig(healthCommand())
	require.ErrorIs(t, err, config.ErrRemoteProvider)
	require.EqualValues(t, 2, requests.Load(), "neither command retries")
}

func TestHealthNamesLogDirectoryThatLacksApplyStatus(t *testing.T) {
	dir := t.TempDir()
	v := config.New(map[string]string{
		"process.roles":           "broker",
		"log.dirs":                dir,
		config.ApplySource.Name(): "state.yaml",
	})
	require.ErrorContains(t, checkAppliedInLogDirs(v), "found no log directory at "+dir+"; use the broker's --data-dir")
	writeFile(t, dir, "meta.properties", "version=1")
	require.ErrorContains(t, checkAppliedInLogDirs(v), "has not been applied yet")
	writeFile(t, dir, applyStatusFile, "applied\n")
	require.NoError(t, checkAppliedInLogDirs(v))
}
