package brokerconsole

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/config"
)

// spoofingListener makes its connections appear to come from the IP address in host.
type spoofingListener struct {
	net.Listener
	host *atomic.Value
}

type spoofedConn struct {
	net.Conn
	remote net.Addr
}

func (c spoofedConn) RemoteAddr() net.Addr { return c.remote }

func (l spoofingListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return spoofedConn{nc, &net.TCPAddr{IP: net.ParseIP(l.host.Load().(string))}}, err
}

// newTestKeystore returns the path and content of a PEM file with a new self-signed certificate.
func newTestKeystore(t *testing.T) (string, tls.Certificate) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		DNSNames:     []string{"localhost"},
		NotAfter:     time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "keystore.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	require.NoError(t, os.WriteFile(path, text, 0o600))
	return path, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func TestRemoteConsoleEnforcesListenerSecurity(t *testing.T) {
	store, trusted := newTestKeystore(t)
	_, untrusted := newTestKeystore(t)
	const httpAddress = "[::ffff:127.0.0.1]:0" // This spelling of 127.0.0.1 identifies the HTTP listener.
	v, _, err := config.Load(config.Sources{Defaults: config.DevDefaults(t.TempDir()), Overrides: []string{
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
		"advertised.listeners=PLAINTEXT://localhost:0,SASL_SSL://localhost:0",
		"minikafka.http.listeners=https://" + httpAddress, "minikafka.http.remote.console.enable=true",
		"listener.name.sasl_ssl.ssl.client.auth=required",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + store, "ssl.truststore.type=PEM",
		"ssl.truststore.location=" + store,
		"sasl.enabled.mechanisms=SCRAM-SHA-256",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin;User:ANONYMOUS",
	}})
	require.NoError(t, err)
	var from atomic.Value
	from.Store("192.0.2.1")
	logFile, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	log := slog.New(slog.NewTextHandler(logFile, nil))
	b, err := broker.New(broker.Options{Config: v, Logger: log, HTTP: consoleHandler(v, log, services{}, false),
		Users: []string{"SCRAM-SHA-256=[name=admin,password=pw]", "SCRAM-SHA-256=[name=bob,password=pw]"},
		Listen: func(network, address string) (net.Listener, error) {
			ln, err := net.Listen(network, address)
			if address == httpAddress {
				ln = spoofingListener{ln, &from}
			}
			return ln, err
		}})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, errors.Join(b.Stop(context.WithoutCancel(t.Context())), logFile.Close())) })
	newBrowser := func(certs ...tls.Certificate) func(host, method, path, body string) string {
		jar, _ := cookiejar.New(nil)
		client := &http.Client{
			Jar: jar,
			Transport: &http.Transport{
				DisableKeepAlives: true,
				TLSClientConfig:   &tls.Config{InsecureSkipVerify: true, Certificates: certs},
			},
		}
		return func(host, method, path, body string) string {
			from.Store(host)
			req, err := http.NewRequestWithContext(
				t.Context(), method, "https://"+b.HTTPAddress()+path, strings.NewReader(body),
			)
			require.NoError(t, err)
			req.Header.Set("Content-Type", "application/json")
			resp, err := client.Do(req)
			require.NoError(t, err)
			defer func() { _ = resp.Body.Close() }()
			text, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			return strconv.Itoa(resp.StatusCode) + " " + string(text)
		}
	}
	const office, denied, post, session, bobLogin = "192.0.2.1", "192.0.2.66", http.MethodPost, "/api/v1/session",
		`{"user":"bob","password":"pw"}`
	require.Contains(t, newBrowser()(office, http.MethodGet, "/livez", ""), "200 ")
	require.Contains(t, newBrowser()(office, post, session, bobLogin), "requires a client certificate")
	require.Contains(t, newBrowser(untrusted)(office, post, session, bobLogin), "requires a client certificate")

	admin, bob := newBrowser(trusted), newBrowser(trusted)
	require.Contains(t, admin(office, post, session, `{"user":"admin","password":"pw"}`), "200 ")
	for _, acl := range []string{`"allow","host":"*"`, `"deny","host":"` + denied + `"`} {
		require.Contains(t,
			admin(
				office, post, "/api/v1/acls",
				`{"principal":"User:bob","operation":"create","resourceType":"topic","resourceName":"t","permissionType":`+
					acl+`}`,
			),
			"200 ")
	}
	require.Contains(t, bob(denied, post, session, bobLogin), "200 ")
	require.Contains(t, bob(denied, post, "/api/v1/topics", `{"name":"t"}`), "403 ")
	text, err := os.ReadFile(logFile.Name())
	require.NoError(t, err)
	require.Contains(t, string(text), "principal=User:bob host="+denied+" operation=CREATE")
	require.Contains(t, bob(office, http.MethodGet, session, ""), `"user":""`, "a session is bound to its address")
	require.Contains(t, bob(office, post, session, bobLogin), "200 ")
	require.Contains(t, bob(office, post, "/api/v1/topics", `{"name":"t"}`), "200 ")

	require.Contains(t, admin(office, http.MethodDelete, "/api/v1/users/admin", ""), "logged in as this user")
	require.Contains(t, admin(office, http.MethodDelete, "/api/v1/users/bob", ""), "200 ")
	require.Contains(t, bob(office, http.MethodGet, session, ""), "were changed or deleted")
}
