package cli

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin/schema"
	"minikafka/internal/kclient"
	"minikafka/internal/kclient/properties"
)

func useEmptyProfileDirectory(t *testing.T) {
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, t.TempDir())
	}
}

// startConsole runs the console command until the test ends. The result sends a request, and returns the status line
// and the body.
func (t testCLI) startConsole(args ...string) func(method, path, body string, header ...string) string {
	ctx, cancel := context.WithCancel(t.Context())
	output, stdout := io.Pipe()
	root := t.newRootCommand()
	root.SetOut(stdout)
	root.SetErr(io.Discard)
	root.SetArgs(append([]string{"console", "--listen", "127.0.0.1:0"}, args...))
	done := make(chan error, 1)
	go func() {
		err := root.ExecuteContext(ctx)
		_ = stdout.CloseWithError(err)
		done <- err
	}()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
	})
	line, err := bufio.NewReader(output).ReadString('\n')
	require.NoError(t, err)
	_, base, _ := strings.Cut(strings.TrimSpace(line), "): ")
	return func(method, path, body string, header ...string) string {
		req, err := http.NewRequestWithContext(ctx, method, base+"/api/v1/"+path, strings.NewReader(body))
		require.NoError(t, err)
		req.Header.Set("Content-Type", "application/json")
		if len(header) > 0 {
			req.Header.Set(header[0], header[1])
			req.Host = req.Header.Get("Host")
		}
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.Status + " " + string(text)
	}
}

func TestConsoleUsesProfileAndWritesOnlyIfAsked(t *testing.T) {
	useEmptyProfileDirectory(t)
	b := startBroker(t,
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512")
	s := newTestCLIFromEnv(t, "")
	s.run("secret", "user", "create", "alice", "-b", b.BoundAddress("PLAINTEXT").String())
	s.run("", "profile", "create", "prod", "-b", b.BoundAddress("SASL_PLAINTEXT").String(),
		"-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=SCRAM-SHA-512",
		"-X", "sasl.username=alice", "-X", "sasl.password=secret")
	reading, writing := s.startConsole("--profile", "prod"), s.startConsole("--profile", "prod", "--allow-writes")

	const topic = `{"name":"orders"}`
	require.Regexp(t, "^403 .*start it with --allow-writes", reading(http.MethodPost, "topics", topic))
	require.Regexp(t, "^200 ", writing(http.MethodPost, "topics", topic))
	require.Regexp(t, "^200 ", writing(http.MethodPost, "topics/orders/messages", `{"value":"tea"}`))
	require.Equal(t, "200 OK tea", reading(http.MethodGet, "topics/orders/export?format=values", ""))
	require.Contains(t, reading(http.MethodGet, "session", ""), `"cluster":"prod","absent":["connections"]`)
	require.Regexp(t, "^404 ", reading(http.MethodGet, "connections", ""))

	require.Regexp(t, "^403 ", reading(http.MethodGet, "topics", "", "Host", "other.example"))
	require.Regexp(t, "^403 ", reading(http.MethodGet, "topics", "", "Sec-Fetch-Site", "cross-site"))
	require.Contains(t, s.run("", "console", "--profile", "prod", "--listen", ":0"), "must be a loopback address")
}

// writeKeyStore writes the key and the certificate of a test server, which is valid for 127.0.0.1, as PEM files.
func writeKeyStore(t *testing.T, server *httptest.Server) (keyStore, trustStore string) {
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	require.NoError(t, err)
	keyPEM := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	certPEM := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	keyStore, trustStore = filepath.Join(t.TempDir(), "key.pem"), filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, writePrivateFile(keyStore, keyPEM+certPEM))
	require.NoError(t, writePrivateFile(trustStore, certPEM))
	return keyStore, trustStore
}

func TestConsoleUsesTLSLoginAndRegistryOfProfile(t *testing.T) {
	useEmptyProfileDirectory(t)
	target, err := url.Parse(startBroker(t, "minikafka.schema.registry.listeners=127.0.0.1:0").SchemaRegistryURL())
	require.NoError(t, err)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Header.Del("Authorization")
	}}
	registry := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "reader" || password != "token" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(registry.Close)
	keyStore, trustStore := writeKeyStore(t, registry)
	b := startBroker(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "ssl.keystore.type=PEM", "ssl.keystore.location="+keyStore)
	s := newTestCLIFromEnv(t, "")
	s.run("secret", "user", "create", "alice", "-b", b.BoundAddress("PLAINTEXT").String())
	s.run("", "profile", "create", "prod", "-b", b.BoundAddress("SASL_SSL").String(),
		"-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location="+trustStore,
		"-X", "sasl.mechanism=SCRAM-SHA-512", "-X", "sasl.username=alice", "-X", "sasl.password=secret",
		"--schema-registry", registry.URL, "-X", schema.UserInfoProperty+"=reader:token",
		"-X", schema.PropertyPrefix+"ssl.ca.location="+trustStore)
	reading, writing := s.startConsole("--profile", "prod"), s.startConsole("--profile", "prod", "--allow-writes")

	for _, change := range [][2]string{
		{"topics", `{"name":"orders"}`},
		{"schemas/orders-value/versions", `{"type":"avro","schema":"\"int\""}`},
		{"topics/orders/messages", `{"value":"42","valueSchema":{"subject":"orders-value"}}`},
	} {
		require.Regexp(t, "^200 ", writing(http.MethodPost, change[0], change[1]))
	}
	require.Equal(t, "200 OK 42", reading(http.MethodGet, "topics/orders/export?format=values&decode=true", ""))
	require.Contains(t, reading(http.MethodGet, "schemas", ""), `"subject":"orders-value"`)
	require.Regexp(t, "^403 ", reading(http.MethodDelete, "schemas/orders-value", ""))
}

func TestReadOnlyProfileRefusesCommandsThatWrite(t *testing.T) {
	useEmptyProfileDirectory(t)
	b := startBroker(t)
	b.Seed("orders", "tea")
	s := newTestCLIFromEnv(t, "")
	s.run("", "profile", "create", "prod", "-b", b.Addr, "--read-only")
	s.run("", "profile", "use", "prod")
	require.Equal(t, "tea\n", s.run("", "consume", "orders", "-o", "value"))
	for _, command := range []string{
		"topic list", "topic show orders", "group list", "cluster info", "cluster health", "config show", "export",
	} {
		require.NotRegexp(t, `status \d\n$|unknown request|request key`, s.run("", strings.Fields(command)...), command)
	}
	for _, command := range []string{
		"produce orders milk", "topic delete orders", "consume orders --group billing", "console --allow-writes",
		"schema delete orders-value", "topic create other --profile prod -b " + b.Addr,
	} {
		require.Contains(t, s.run("", strings.Fields(command)...), properties.ErrReadOnly.Error(), command)
	}
	require.False(t, isReadOnly(&cobra.Command{Use: "unheard-of"}))

	lifting := t.TempDir() + "/client.properties"
	require.NoError(t, writePrivateFile(lifting, properties.ReadOnlyProperty+"=false\n"))
	require.Contains(t, s.run("", "produce", "orders", "milk", "--profile", "prod", "--command-config", lifting),
		properties.ErrReadOnly.Error())
}

func TestReadOnlyClientCannotWrite(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Seed("orders", "tea")
	props := properties.Properties{
		"bootstrap.servers": b.Addr, properties.ReadOnlyProperty: "yes", schema.URLProperty: "http://127.0.0.1:1",
	}
	client, err := props.NewClient()
	require.NoError(t, err)
	defer client.Close()
	_, err = kadm.NewClient(client).DeleteTopic(t.Context(), "orders")
	require.Error(t, err)
	_, err = kclient.Send(t.Context(), client, kmsg.NewPtrDeleteACLsRequest())
	require.ErrorContains(t, err, "read-only")
	require.True(t, kclient.IsRejection(err), "a retry cannot help")
	require.Error(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	_, err = props.NewClient(kgo.AllowAutoTopicCreation())
	require.ErrorIs(t, err, properties.ErrReadOnly)
	require.Equal(t, "tea\n", newTestCLI(t, b.Addr).run("", "consume", "orders", "-o", "value"))

	external, err := schema.New(props)
	require.NoError(t, err)
	for _, registry := range []*schema.Client{external, schema.BuiltIn(client)} {
		err := registry.Set(t.Context(), schema.Compatibility(), schema.Global, "NONE", false)
		require.ErrorContains(t, err, properties.ErrReadOnly.Error())
	}
}
