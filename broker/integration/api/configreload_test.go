package api

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/config/provider"
	"minikafka/internal/testutil/testclient"
)

// configMap is a directory that is updated like a Kubernetes ConfigMap volume, by a symlink swap.
type configMap struct {
	t   *testing.T
	dir string
}

// update replaces all files with the given name and content pairs.
func (m configMap) update(pairs ...string) {
	if runtime.GOOS == "windows" {
		m.t.Skip("Windows cannot replace a symbolic link to a directory by a rename")
	}
	version, err := os.MkdirTemp(m.dir, "..v")
	require.NoError(m.t, err)
	for i := 0; i < len(pairs); i += 2 {
		require.NoError(m.t, os.WriteFile(filepath.Join(version, pairs[i]), []byte(pairs[i+1]), 0o600))
		_ = os.Symlink("..data/"+pairs[i], filepath.Join(m.dir, pairs[i])) // It exists after the first update.
	}
	require.NoError(m.t, os.Symlink(version, m.dir+"/..tmp"))
	require.NoError(m.t, os.Rename(m.dir+"/..tmp", m.dir+"/..data"))
}

// properties declares the providers "file" and "dir", and replaces DIR in extra with the directory.
func (m configMap) properties(extra ...string) []string {
	all := []string{
		"minikafka.http.listeners=127.0.0.1:0", "minikafka.config.reload.ms=20", "config.providers=file,dir",
		"config.providers.file.class=" + provider.FileClass, "config.providers.dir.class=" + provider.DirectoryClass,
	}
	for _, p := range extra {
		all = append(all, strings.ReplaceAll(p, "DIR", m.dir))
	}
	return all
}

func awaitLogCount(t *testing.T, log *lockedBuffer, text string, n int) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Count(log.String(), text) >= n }, time.Minute,
		10*time.Millisecond, "%s\n%s", text, log)
}

func awaitMetricAtLeast(t *testing.T, b *broker.Broker, name string, minimum float64) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for ; scrapeMetrics(t, b)[name] < minimum; time.Sleep(20 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "%s stays below %v", name, minimum)
	}
}

const reloadApplied, reloadFailed = "applied changed values from config providers", "failed to reload config providers"

func TestReloadReachesPartitionsAndControllerButNotReadOnlyConfigs(t *testing.T) {
	t.Parallel()
	m, log := configMap{t, t.TempDir()}, &lockedBuffer{}
	m.update("p", "size=100000\nrack=a")
	b := startHTTPBroker(t, broker.Options{Logger: slog.New(slog.NewTextHandler(log, nil))},
		m.properties("message.max.bytes=${file:DIR/p:size}", "broker.rack=${file:DIR/p:rack}")...)
	c := testclient.New(t, b.Endpoints()[0].Address())
	testclient.CreateTopic(t, c, "t", 1)
	produce := func() error {
		p, err := kgo.NewClient(
			kgo.SeedBrokers(b.Endpoints()[0].Address()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		)
		require.NoError(t, err)
		defer p.Close()
		return p.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 5000)}).FirstErr()
	}
	require.NoError(t, produce())

	m.update("p", "size=1000\nrack=b")
	awaitMetricAtLeast(t, b, "minikafka_config_restart_required", 1)
	require.ErrorIs(t, produce(), kerr.MessageTooLarge)
	created, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, nil, "u")
	require.NoError(t, err)
	require.Equal(t, "1000", *created.Configs["max.message.bytes"].Value,
		"the controller describes a new topic's configs")
	described, err := kadm.NewClient(c).DescribeBrokerConfigs(t.Context(), 1)
	require.NoError(t, err)
	require.Contains(t, described[0].Configs,
		kadm.Config{Key: "broker.rack", Value: new("a"), Source: kmsg.ConfigSourceStaticBrokerConfig,
			Synonyms: []kadm.ConfigSynonym{{
				Key:    "broker.rack",
				Value:  new("a"),
				Source: kmsg.ConfigSourceStaticBrokerConfig,
			}}})

	require.Empty(t, setBrokerConfigs(t, c, "message.max.bytes", "50000"))
	m.update("p", "size=2000\nrack=b")
	awaitLogCount(t, log, reloadApplied, 2)
	require.Eventually(t, func() bool { return produce() == nil }, time.Minute, 20*time.Millisecond,
		"a dynamic config takes precedence")
	require.Equal(t, 1, strings.Count(log.String(), "restart the node to apply them"))
	require.Regexp(t, `WARN msg="dynamic configs override .* names=\[message.max.bytes\]`, log.String())
}

func TestReloadRejectsDataLossThatAwaitsRestart(t *testing.T) {
	t.Parallel()
	m, log := configMap{t, t.TempDir()}, &lockedBuffer{}
	m.update("p", "hours=72")
	b := startHTTPBroker(
		t,
		broker.Options{Logger: slog.New(slog.NewTextHandler(log, nil))},
		m.properties("log.retention.hours=${file:DIR/p:hours}")...,
	)
	m.update("p", "hours=1")
	awaitMetricAtLeast(t, b, "minikafka_health_problems{code=config_reload_failing}", 1)
	require.NotContains(t, log.String(), "restart the node to apply them")
	_, body := httpRequest(t, b, http.MethodGet, "/restartz")
	require.Contains(t, body, "changing the default of retention.ms from 259200000 to 3600000 can delete records")

	require.Empty(t, setBrokerConfigs(t, testclient.New(t, b.Endpoints()[0].Address()), "log.retention.ms", "3600000"))
	awaitLogCount(t, log, "config providers recovered", 1)
}

func TestReloadRejectsDataLossAndLogsEachNewError(t *testing.T) {
	t.Parallel()
	m, log := configMap{t, t.TempDir()}, &lockedBuffer{}
	m.update("p", "ms=259200000")
	b := startHTTPBroker(
		t,
		broker.Options{Logger: slog.New(slog.NewTextHandler(log, nil))},
		m.properties("log.retention.ms=${file:DIR/p:ms}")...,
	)
	m.update("p", "ms=2592")
	const rejection = "changing the default of retention.ms from 259200000 to 2592 can delete records"
	awaitLogCount(t, log, "can delete records", 1)
	require.NotContains(t, log.String(), reloadApplied)
	awaitMetricAtLeast(t, b, "minikafka_health_problems{code=config_reload_failing}", 1)
	c := testclient.New(t, b.Endpoints()[0].Address())
	created, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, nil, "t")
	require.NoError(t, err)
	require.Equal(t, "259200000", *created.Configs["retention.ms"].Value)
	_, body := httpRequest(t, b, http.MethodGet, "/restartz")
	require.Contains(t, body, rejection)

	require.Empty(t, setBrokerConfigs(t, c, "log.retention.ms", "2592"))
	awaitLogCount(t, log, "config providers recovered", 1)

	m.update("p", "ms=invalid")
	awaitLogCount(t, log, "does not resolve to a valid LONG", 1)
	m.update("p", "other=1")
	// The first of these reloads may have read the previous file.
	const errorsTotal = "minikafka_config_reload_errors_total"
	awaitMetricAtLeast(t, b, errorsTotal, scrapeMetrics(t, b)[errorsTotal]+3)
	require.Contains(t, log.String(), "key not found")
}

func TestReloadRotatesCertificatesAndKeepsLastGoodConfiguration(t *testing.T) {
	t.Parallel()
	m, log, ca := configMap{t, t.TempDir()}, &lockedBuffer{}, newTestCA(t)
	issue := func(name string) (key, chain, serial string) {
		path, cert := ca.issueCert("node.pem", name, "localhost")
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		i := bytes.Index(text, []byte("-----BEGIN CERTIFICATE"))
		return string(text[:i]), string(text[i:]), cert.Leaf.SerialNumber.String()
	}
	key, chain, serial := issue("node")
	m.update("key", key, "chain", chain)
	b := startHTTPBroker(t, broker.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, m.properties(
		"listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "ssl.keystore.type=PEM",
		"ssl.keystore.key=${dir:DIR:key}", "ssl.keystore.certificate.chain=${dir:DIR:chain}")...)
	address := b.BoundAddress("SSL").String()
	const failing = "minikafka_health_problems{code=config_reload_failing}"

	otherKey, renamedChain, _ := issue("other")
	ca.validity = -time.Hour
	expiredKey, expiredChain, _ := issue("node")
	ca.validity = time.Hour
	for i, invalid := range [][]string{
		{"key", otherKey, "chain", chain},
		{"key", expiredKey, "chain", expiredChain},
		{"key", "", "chain", chain},
		{"chain", chain},
	} {
		m.update(invalid...)
		awaitMetricAtLeast(t, b, failing, 1)
		awaitMetricAtLeast(
			t, b, "minikafka_config_reload_errors_total", scrapeMetrics(t, b)["minikafka_config_reload_errors_total"]+2,
		)
		require.Equal(t, serial, serverCertSerial(t, ca, address), "case %d", i)
		require.Equal(t, i+1, strings.Count(log.String(), reloadFailed), "repeated failures are rate-limited")

		key, chain, serial = issue("node")
		m.update("key", key, "chain", chain)
		awaitLogCount(t, log, "config providers recovered", i+1)
		require.Equal(t, serial, serverCertSerial(t, ca, address))
		require.Eventually(t, func() bool { return scrapeMetrics(t, b)[failing] == 0 }, time.Minute,
			20*time.Millisecond)
	}

	// As with a keystore file, another name needs a restart, so it must not make a restart unsafe.
	m.update("key", otherKey, "chain", renamedChain)
	awaitLogCount(t, log, "distinguished name changed", 1)
	require.NotRegexp(t, reloadFailed+".*distinguished name changed", log.String())
	awaitMetricAtLeast(t, b, "minikafka_config_restart_required", 2)
	require.Equal(t, serial, serverCertSerial(t, ca, address))
	require.NotContains(t, log.String(), strings.Split(otherKey, "\n")[1])
}

func TestReloadRotatesHTTPSCertificate(t *testing.T) {
	t.Parallel()
	m, log, ca := configMap{t, t.TempDir()}, &lockedBuffer{}, newTestCA(t)
	rotate := func() string {
		path, cert := ca.issueCert("node.pem", "node", "localhost")
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		key, chain, _ := strings.Cut(string(text), "-----BEGIN CERTIFICATE")
		m.update("key", key, "chain", "-----BEGIN CERTIFICATE"+chain)
		return cert.Leaf.SerialNumber.String()
	}
	rotate()
	b := startHTTPBroker(t, broker.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, m.properties(
		"minikafka.http.listeners=https://127.0.0.1:0", "ssl.keystore.type=PEM",
		"ssl.keystore.key=${dir:DIR:key}", "ssl.keystore.certificate.chain=${dir:DIR:chain}")...)
	serial := rotate()
	awaitLogCount(t, log, reloadApplied, 1)
	require.Equal(t, serial, serverCertSerial(t, ca, b.HTTPAddress()))
	m.update("key", "invalid", "chain", "invalid")
	awaitLogCount(t, log, reloadFailed, 1)
}

// It is not parallel, because it inspects all goroutines.
func TestReloadGoroutineRunsOnlyIfAValueCanChange(t *testing.T) {
	m := configMap{t, "testdata"}
	t.Setenv("RELOAD_TEST", "3")
	isRunning := func() bool {
		var stacks strings.Builder
		require.NoError(t, pprof.Lookup("goroutine").WriteTo(&stacks, 2))
		return strings.Contains(stacks.String(), "dynamicconfig.(*Reloader)")
	}
	for properties, want := range map[string]bool{
		"num.partitions=3":                     false,
		"num.partitions=${dir:DIR:partitions}": true,
		"num.partitions=${dir:DIR:partitions} minikafka.config.reload.ms=0": false,
		"num.partitions=${env:RELOAD_TEST} config.providers=file,dir,env config.providers.env.class=" +
			provider.EnvVarClass: false,
	} {
		b := startHTTPBroker(t, broker.Options{}, m.properties(strings.Fields(properties)...)...)
		require.Equal(t, want, isRunning(), properties)
		require.Equal(t, want,
			strings.Contains(fmt.Sprint(scrapeMetrics(t, b)), "minikafka_config_last_success_seconds"))
		require.NoError(t, b.Stop(t.Context()))
		require.Eventually(t, func() bool { return !isRunning() }, time.Minute, 10*time.Millisecond)
	}
}

func TestReloadFailsIfNodeCouldNotRestartWithNewValue(t *testing.T) {
	t.Parallel()
	m, log := configMap{t, t.TempDir()}, &lockedBuffer{}
	m.update("p", "password=first")
	startHTTPBroker(t, broker.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, m.properties(
		"listeners=PLAINTEXT://127.0.0.1:0,APP://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APP:SASL_PLAINTEXT",
		"listener.name.app.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule "+
			`required user_app="${file:DIR/p:password}";`,
	)...)
	const restartAdvice = "restart the node to apply them"
	m.update("p", `password=hun"ter2`)
	awaitLogCount(t, log, reloadFailed, 1)
	require.NotContains(t, log.String(), restartAdvice)
	require.NotContains(t, log.String(), "ter2")
	m.update("p", "password=second")
	awaitLogCount(t, log, restartAdvice, 1)
}

func TestHealthReportsRejectedTLSFiles(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	b := startHTTPBroker(t, broker.Options{}, ca.brokerTLSProperties("minikafka.http.listeners=127.0.0.1:0",
		"listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL")...)
	// No client connects, so the health check itself must notice the files.
	await := func(failing, notApplied float64) {
		t.Helper()
		require.Eventually(t, func() bool {
			metrics := scrapeMetrics(t, b)
			return metrics["minikafka_health_problems{code=config_reload_failing}"] == failing &&
				metrics["minikafka_health_problems{code=config_not_applied}"] == notApplied
		}, 30*time.Second, 100*time.Millisecond)
	}
	restartCheck := func() string {
		_, body := httpRequest(t, b, http.MethodGet, "/restartz")
		return body
	}
	untrusted, _ := newTestCA(t).issueCert("node.pem", "renamed", "localhost")
	text, err := os.ReadFile(untrusted)
	require.NoError(t, err)
	ca.writeFile("node.pem", text)
	await(1, 0)
	require.Contains(t, restartCheck(), "TLS files of listener SSL")

	ca.issueCert("node.pem", "renamed", "localhost")
	await(0, 1)
	require.NotContains(t, restartCheck(), "TLS files", "only a restart loads a certificate with another name")

	ca.issueCert("node.pem", "node", "localhost")
	await(0, 0)
}
