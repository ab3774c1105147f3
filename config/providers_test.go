package config

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	envProviderClass = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
	envProviderLines = "config.providers=env\nconfig.providers.env.class=" + envProviderClass + "\n"
	plainJAASName    = "listener.name.ext.plain.sasl.jaas.config"
)

func loadWithEnvProvider(file string, environ ...string) (*Values, Warnings, error) {
	return Load(Sources{Defaults: DevDefaults("data"), File: []byte(envProviderLines + file), Environ: environ})
}

func TestLoadResolvesReferencesFromEverySource(t *testing.T) {
	defaults := DevDefaults("data")
	// JAAS files are loaded as defaults.
	defaults[plainJAASName] = `M required user_admin="${env:PW}";`
	v, warnings, err := Load(Sources{
		Defaults:  defaults,
		File:      []byte("config.providers=env\nnum.partitions=${env:NP}\nbroker.rack=${undeclared:x}"),
		Overrides: []string{"ssl.key.password=${env:NESTED}"},
		Environ: []string{
			"PW=s3cret", "NP=7", "HOST=kafka", "NESTED=${env:PW}",
			"KAFKA_CONFIG_PROVIDERS_ENV_CLASS=" + envProviderClass,
			"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://${env:HOST}:9092",
		},
	})
	require.NoError(t, err)
	require.Equal(t, Warnings{UndeclaredAliases: []string{
		`broker.rack: alias "undeclared" is not declared in config.providers, so the reference stays literal`,
	}}, warnings)
	for name, want := range map[string]string{
		plainJAASName:          `M required user_admin="s3cret";`,
		"num.partitions":       "7",
		"broker.rack":          "${undeclared:x}",
		"ssl.key.password":     "${env:PW}", // Resolved values are not expanded again.
		"advertised.listeners": "PLAINTEXT://kafka:9092",
		"listeners":            "PLAINTEXT://0.0.0.0:9092",
	} {
		got, _ := v.Raw(name)
		require.Equal(t, want, got, name)
	}
	require.NoError(t, v.ValidateBroker(map[string]string{"log.retention.ms": "5"}, false))
	described, err := json.Marshal(v.DescribeBroker())
	require.NoError(t, err)
	require.NotContains(t, string(described), "s3cret")
}

func TestLoadRejectsUnresolvableReferences(t *testing.T) {
	for file, want := range map[string]string{
		"broker.rack=${env:MISSING}":                         "broker.rack: cannot resolve ${env:MISSING}",
		"num.partitions=${env:PW}":                           "num.partitions: ${env:PW} does not resolve to a valid INT",
		"log.retention.ms=${ectd:/a:b}":                      `log.retention.ms: alias "ectd" is not declared`,
		"listeners=${ectd:/a:b}":                             `listeners: alias "ectd" is not declared`,
		"ssl.key.password=${vault:a:b}":                      "ssl.key.password: unresolved placeholder ${vault:a:b}",
		"ssl.key.password=${PW:-s3cret}":                     "ssl.key.password: unresolved placeholder ${...}",
		plainJAASName + `=M required a="s3cret" b="${PW}";`:  "unresolved placeholder ${PW}",
		plainJAASName + `=M required a="${env:PW" b=s3cret;`: "unresolved placeholder ${...}",
		"ssl.key.password=${env:PW:-s3cret}":                 "ssl.key.password: cannot resolve ${...}",
		"config.providers=env,other":                         "config.providers.other.class",
		"config.providers.env.class=com.example.Vault":       "com.example.Vault",

		plainJAASName + `=M required a="${env:PW" b="s3cret" c="${env:PW}";`:    "unresolved placeholder",
		"config.providers.env.param.allowlist.pattern=P\nbroker.rack=${env:PW}": "allowlist.pattern",
	} {
		_, _, err := loadWithEnvProvider(file, "PW=s3cret")
		require.ErrorContains(t, err, want, file)
		require.NotContains(t, err.Error(), "s3cret")
	}
}

func TestDynamicConfigsRejectProviderReferences(t *testing.T) {
	v, _, err := loadWithEnvProvider("", "PW=s3cret")
	require.NoError(t, err)
	for name, value := range map[string]string{
		plainJAASName: `M required user_admin="${other:PW}";`,
		"listener.name.ext.ssl.keystore.location": "${env:PW}",
		"config.providers":                        "file",
		"config.providers.file.class":             "x",
	} {
		require.ErrorContains(t, v.ValidateBroker(map[string]string{name: value}, false), "static configuration", name)
	}
}

func TestStoredDynamicPlaceholderIsNotUsedAsPassword(t *testing.T) {
	v, _, err := loadWithEnvProvider("ssl.key.password=static", "PW=s3cret")
	require.NoError(t, err)
	v = v.WithDynamic(map[string]string{"listener.name.ext.ssl.key.password": "${env:PW}"}, nil)
	require.Equal(t, "static", string(Get(v.Listener("EXT", ""), SSLKeyPassword)))
}

func TestLoadRejectsUnknownProviderKeys(t *testing.T) {
	for _, name := range []string{
		"config.providers.env.params.allowlist.pattern", "config.providers.other.param.allowlist.pattern",
	} {
		_, _, err := loadWithEnvProvider(name + "=P")
		require.ErrorContains(t, err, name+": unknown config provider key")
	}
	_, _, err := loadWithEnvProvider("", "KAFKA_CONFIG_PROVIDERS_ENV_PARAMS_ALLOWLIST_PATTERN=P")
	require.ErrorContains(t, err, "unknown config provider key")
}

// serveDocuments declares the HTTP provider "web", whose nth response is document(n).
func serveDocuments(t *testing.T, document func(n int32) string) string {
	var requests atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, document(requests.Add(1)))
	}))
	t.Cleanup(s.Close)
	return "config.providers=web\nconfig.providers.web.class=http\nconfig.providers.web.param.timeout.ms=60000\nconfig.providers.web.param.url=" +
		s.URL + "\n"
}

func TestLoadRetriesRemoteProviderAndUsesOneDocumentVersion(t *testing.T) {
	file := serveDocuments(t, func(n int32) string {
		if n == 1 {
			return "a=1"
		}
		return fmt.Sprintf("a=%d\nb=%[1]d", n)
	}) + "max.connections=${web:/doc:a}\nnum.partitions=${web:/doc:b}"
	var retried []error
	v, _, err := Load(Sources{
		Defaults: DevDefaults("data"),
		File:     []byte(file),
		OnRetry:  func(err error, _ time.Duration) { retried = append(retried, err) },
	})
	require.NoError(t, err)
	require.Len(t, retried, 1)
	require.ErrorContains(t, retried[0], "num.partitions: cannot resolve ${web:/doc:b}: key not found")
	require.Equal(t, []string{"2", "2"}, []string{v.static["max.connections"], v.static["num.partitions"]})
}

func TestLoadNamesReferenceAfterRetryTimeout(t *testing.T) {
	file := serveDocuments(t, func(int32) string { return "" }) +
		"minikafka.config.retry.timeout.ms=20\nnum.partitions=${web:/doc?id=1:b}"
	_, _, err := Load(Sources{
		Defaults: DevDefaults("data"),
		File:     []byte(file),
		OnRetry:  func(error, time.Duration) {},
	})
	require.ErrorContains(t, err,
		"num.partitions: cannot resolve ${web:/doc?id=1:b}: content is empty (retried for 20ms")
}

func TestProvidersReadDocumentsAndResolveStrings(t *testing.T) {
	props, err := ParseProperties([]byte(serveDocuments(t, func(int32) string { return "a=${web:/doc:a}" })))
	require.NoError(t, err)
	p, err := NewProviders(props)
	require.NoError(t, err)
	require.False(t, p.IsSource(`C:\state.yaml`))
	document, err := p.Document(t.Context(), "web:/doc")
	require.NoError(t, err)
	require.Equal(t, "a=${web:/doc:a}", string(document))
	resolved, err := p.NewResolver().Resolve(t.Context(), "<${web:/doc:a}>")
	require.NoError(t, err)
	require.Equal(t, "<${web:/doc:a}>", resolved)
	_, err = (*Providers)(nil).NewResolver().Resolve(t.Context(), "${web:/doc:a}")
	require.ErrorContains(t, err, "unresolved placeholder ${web:/doc:a}")
}
