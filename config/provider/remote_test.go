package provider

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The suite in compat-tests/features/configcenters covers the real servers. These tests cover the faults that
// are hard to cause there.

func serve(t *testing.T, handler http.HandlerFunc) string {
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	return s.URL
}

func writeFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// newRemote returns a provider with the given name=value parameters.
func newRemote(class string, params ...string) (Provider, error) {
	opts := Options{Params: map[string]string{timeoutParam: "60000"}, ParseProperties: parseSingleProperty}
	for _, param := range params {
		name, value, _ := strings.Cut(param, "=")
		opts.Params[name] = value
	}
	return New(class, opts)
}

func mustRemote(t *testing.T, class string, params ...string) Provider {
	p, err := newRemote(class, params...)
	require.NoError(t, err)
	return p
}

func requireValue(t *testing.T, want string, p Provider, path string) {
	t.Helper()
	got, err := get(t, p, path, "key")
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestRemoteProvidersSendPathAndCredentials(t *testing.T) {
	secret := writeFile(t, "s3cret\n")
	for _, tc := range []struct {
		class, path, wantURI, response string
		params                         []string
		wantHeader                     map[string]string
	}{
		{
			HTTPClass, "/a b?id=1", "/base/a%20b?id=1", "key=7", []string{"token.file=" + secret},
			map[string]string{"Authorization": "Bearer s3cret"},
		},
		{
			HTTPClass, "", "/base", "key=7", []string{"username=u", "password.file=" + secret},
			map[string]string{"Authorization": "Basic dTpzM2NyZXQ="},
		},
		{
			ConsulClass, "a/b?recurse", "/base/v1/kv/a/b%3Frecurse?raw&consistent", "key=7",
			[]string{"token.file=" + secret, "namespace=n"},
			map[string]string{"X-Consul-Token": "s3cret", "X-Consul-Namespace": "n"},
		},
		{
			VaultClass, "secret/a/b", "/base/v1/secret/data/a/b", `{"data":{"data":{"key":"7"}}}`,
			[]string{"token.file=" + secret, "namespace=n"},
			map[string]string{"X-Vault-Token": "s3cret", "X-Vault-Namespace": "n"},
		},
		{VaultClass, "a", "/base/v1/team/kv/data/a", `{"data":{"data":{"key":7}}}`, []string{"mount=team/kv"}, nil},
	} {
		requests := make(chan *http.Request, 1)
		address := serve(t, func(w http.ResponseWriter, r *http.Request) {
			requests <- r
			_, _ = io.WriteString(w, tc.response)
		})
		requireValue(t, "7", mustRemote(t, tc.class, append(tc.params, "url="+address+"/base")...), tc.path)
		r := <-requests
		require.Equal(t, tc.wantURI, r.RequestURI)
		for name, want := range tc.wantHeader {
			require.Equal(t, want, r.Header.Get(name))
		}
	}
}

func TestEtcdProviderReusesTokenUntilItExpires(t *testing.T) {
	var logins, validToken atomic.Int32
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		var req struct {
			Password string
			Key      []byte
		}
		_ = json.NewDecoder(r.Body).Decode(&req)
		switch {
		case r.URL.Path == "/v3/auth/authenticate" && req.Password == "s3cret":
			validToken.Store(logins.Add(1))
			_, _ = fmt.Fprintf(w, `{"token":"%d"}`, validToken.Load())
		case r.Header.Get("Authorization") != fmt.Sprint(validToken.Load()):
			w.WriteHeader(http.StatusUnauthorized)
		case string(req.Key) == "/kafka":
			_, _ = io.WriteString(w, `{"header":{},"kvs":[{"value":"a2V5PTc="}]}`)
		default:
			_, _ = io.WriteString(w, `{"header":{}}`)
		}
	})
	p := mustRemote(t, EtcdClass, "url="+address, "username=u", "password.file="+writeFile(t, "s3cret"))
	requireValue(t, "7", p, "/kafka")
	_, err := p.Document(t.Context(), "/missing")
	require.ErrorIs(t, err, errNotFound)
	require.EqualValues(t, 1, logins.Load())
	validToken.Store(-1)
	requireValue(t, "7", p, "/kafka")
	require.EqualValues(t, 2, logins.Load())
}

func TestRemoteProviderFailsOverAndKeepsTheResponsiveServer(t *testing.T) {
	var failures atomic.Int32
	unavailable := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		failures.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	healthy := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "key=7") })
	p := mustRemote(t, HTTPClass, "url=http://127.0.0.1:1, "+unavailable+","+healthy)
	requireValue(t, "7", p, "/a")
	requireValue(t, "7", p, "/a")
	require.EqualValues(t, 1, failures.Load())
}

func TestRemoteProviderErrorsAreRetriableAndOmitSecrets(t *testing.T) {
	var leaked atomic.Bool
	other := serve(t, func(http.ResponseWriter, *http.Request) { leaked.Store(true) })
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch filepath.Base(r.URL.Path) {
		case "other-host":
			http.Redirect(w, r, other, http.StatusTemporaryRedirect)
		case "loop":
			http.Redirect(w, r, "/loop", http.StatusTemporaryRedirect)
		case "denied":
			http.Error(w, "bad token s3cret", http.StatusForbidden)
		case "failed":
			http.Error(w, "s3cret", http.StatusInternalServerError)
		case "missing":
			http.NotFound(w, r)
		case "empty":
			_, _ = io.WriteString(w, " \n")
		case "endless":
			for _, err := w.Write(nil); err == nil; {
				_, err = w.Write(make([]byte, 1<<16))
			}
		case "truncated":
			w.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(w, "key=s3cret")
		case "not-http":
			conn, _, _ := http.NewResponseController(w).Hijack()
			_, _ = io.WriteString(conn, "s3cret\r\n\r\n")
			_ = conn.Close()
		case "stalled":
			<-r.Context().Done()
		default:
			_, _ = io.WriteString(w, "other=s3cret")
		}
	})
	for _, tc := range []struct{ class, path, want, param string }{
		{HTTPClass, "other-host", "only redirects within one server", ""},
		{VaultClass, "secret/other-host", "only redirects within one server", ""},
		{HTTPClass, "loop", "307", ""},
		{HTTPClass, "denied", "access denied", ""},
		{HTTPClass, "failed", "500", ""},
		{HTTPClass, "missing", "document not found", ""},
		{HTTPClass, "empty", "empty", ""},
		{HTTPClass, "endless", "larger than", ""},
		{HTTPClass, "truncated", "unexpected EOF", ""},
		{HTTPClass, "not-http", "malformed response", ""},
		{HTTPClass, "stalled", "no response within 50ms", "timeout.ms=50"},
		{HTTPClass, "text", "key not found", ""},
		{VaultClass, "secret/text", "malformed response", ""},
		{HTTPClass, "text", "token.file", "token.file=/does/not/exist"},
	} {
		params := []string{"url=" + address, "token.file=" + writeFile(t, "s3cret")}
		if tc.param != "" {
			params = append(params, tc.param)
		}
		_, err := get(t, mustRemote(t, tc.class, params...), tc.path, "key")
		require.ErrorIs(t, err, ErrRemote, tc.path)
		require.ErrorContains(t, err, tc.want)
		require.NotContains(t, err.Error(), "s3cret")
	}
	require.False(t, leaked.Load())
	for _, path := range []string{"../a", "a/%2e%2e/b"} {
		_, err := mustRemote(t, HTTPClass, "url="+address).Document(t.Context(), path)
		require.ErrorContains(t, err, "invalid path")
	}
	// Only the http provider treats "?" as the start of a query.
	for _, class := range []string{ConsulClass, VaultClass} {
		_, err := mustRemote(t, class, "url="+address).Document(t.Context(), "a/b?/../../c")
		require.ErrorContains(t, err, "invalid path")
	}
}

// A frozen server accepts connections but never completes a TLS handshake.
func TestRemoteProviderClosesConnectionOfAbandonedHandshake(t *testing.T) {
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	p := mustRemote(t, HTTPClass, "url=https://"+ln.Addr().String())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _, _ = p.Document(ctx, "") }()
	conn, err := ln.Accept()
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	cancel()
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(30*time.Second)))
	_, err = io.Copy(io.Discard, conn)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
}

func TestRemoteProviderVerifiesServerAndPresentsClientCertificate(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "key=7")
	}))
	s.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS12}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	der, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	require.NoError(t, err)
	key := writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	cert := writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	params := []string{
		"url=" + s.URL, "ssl.ca.location=" + cert, "ssl.certificate.location=" + cert, "ssl.key.location=" + key,
	}
	requireValue(t, "7", mustRemote(t, HTTPClass, params...), "")
	_, err = mustRemote(t, HTTPClass, params[:2]...).Document(t.Context(), "")
	require.ErrorIs(t, err, ErrRemote)
	_, err = mustRemote(t, HTTPClass, params[0], "ssl.certificate.location="+cert, "ssl.key.location="+key).
		Document(t.Context(), "")
	require.ErrorContains(t, err, "failed to verify certificate")
}

func TestRemoteProviderRejectsInvalidParams(t *testing.T) {
	for _, tc := range []struct{ class, params, want string }{
		{EtcdClass, "timeout.ms=1", "missing or invalid url"},
		{EtcdClass, "url=host:2379", "invalid url"},
		{EtcdClass, "url=http://u:s3cret@h", "credentials"},
		{EtcdClass, "url=https://a,http://b", "mixing"},
		{EtcdClass, "url=http://h token.file=/t", `unknown parameter "token.file"`},
		{EtcdClass, "url=http://h username=u", "must be set together"},
		{VaultClass, "url=http://h token=s3cret", `unknown parameter "token"`},
		{VaultClass, "url=http://h token.file=${env:T}", "reference"},
		{ConsulClass, "url=http://h ssl.ca.location=/ca", "https"},
		{ConsulClass, "url=http://h timeout.ms=0", "timeout.ms"},
		{HTTPClass, "url=http://h token.file=/t username=u password.file=/p", "not both"},
	} {
		_, err := newRemote(tc.class, strings.Fields(tc.params)...)
		require.ErrorContains(t, err, tc.want)
		require.NotContains(t, err.Error(), "s3cret")
	}
}

func TestRawDocumentRequiresDelimitedResponse(t *testing.T) {
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if filepath.Base(r.URL.Path) == "unframed" {
			w.Header().Set("Transfer-Encoding", "identity") // The server then closes the connection.
		}
		_, _ = io.WriteString(w, "key=7")
		_ = http.NewResponseController(w).Flush()
	})
	for _, class := range []string{HTTPClass, ConsulClass} {
		p := mustRemote(t, class, "url="+address)
		requireValue(t, "7", p, "chunked")
		_, err := p.Document(t.Context(), "unframed")
		require.ErrorContains(t, err, errUnframed.Error())
	}
}

func TestRemoteProviderSuggestsSchemeIfServerClosesConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = c.Read(make([]byte, 64<<10))
			_ = c.Close()
		}
	}()
	_, err = mustRemote(t, EtcdClass, "url=https://"+l.Addr().String()).Document(t.Context(), "/a")
	require.ErrorContains(t, err, "check that it serves https on this port")
}

func TestEtcdProviderBlamesCredentialsOnlyIfEtcdRejectsThem(t *testing.T) {
	respond := func(status int) string {
		return serve(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
	}
	for address, isRejection := range map[string]bool{
		"http://127.0.0.1:1":                   false,
		respond(http.StatusServiceUnavailable): false,
		respond(http.StatusNotFound):           false,
		respond(http.StatusOK):                 false, // The body is malformed.
		respond(http.StatusBadRequest):         true,
		respond(http.StatusUnauthorized):       true,
		respond(http.StatusPreconditionFailed): true,
	} {
		p := mustRemote(t, EtcdClass, "url="+address, "username=u", "password.file="+writeFile(t, "s3cret"))
		_, err := p.Document(t.Context(), "/kafka")
		require.Error(t, err)
		require.Equal(t, isRejection, strings.Contains(err.Error(), "authentication failed"), err.Error())
	}
}

func TestEtcdProviderBlamesCommonNameOfCertificate(t *testing.T) {
	address := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "CommonName of client sending a request against gateway will be ignored", http.StatusBadRequest)
	})
	for _, login := range [][]string{nil, {"username=u", "password.file=" + writeFile(t, "s3cret")}} {
		_, err := mustRemote(t, EtcdClass, append(login, "url="+address)...).Document(t.Context(), "/kafka")
		require.ErrorContains(t, err, "common name (CN)")
		require.NotContains(t, err.Error(), "authentication failed")
	}
}
