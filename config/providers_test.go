package config

import (
	"encoding/json"
	"testing"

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
	require.Zero(t, warnings)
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
	for _, name := range []string{"config.providers.env.params.allowlist.pattern", "config.providers.other.param.allowlist.pattern"} {
		_, _, err := loadWithEnvProvider(name + "=P")
		require.ErrorContains(t, err, name+": unknown config provider key")
	}
	_, _, err := loadWithEnvProvider("", "KAFKA_CONFIG_PROVIDERS_ENV_PARAMS_ALLOWLIST_PATTERN=P")
	require.ErrorContains(t, err, "unknown config provider key")
}
