package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config/provider"
)

// referenceDir changes to a new directory and returns its path without a drive letter, whose colon would end
// the path in a reference.
func referenceDir(t *testing.T) string {
	dir := t.TempDir()
	t.Chdir(dir)
	return strings.TrimPrefix(dir, filepath.VolumeName(dir))
}

// reloadChange loads a TLS node whose config name refers to a file, changes the file from before to
// after, and reloads it.
func reloadChange(t *testing.T, name, before, after string) (StaticChange, error) {
	dir := referenceDir(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "value"), []byte(before), 0o600))
	v, _, err := Load(Sources{Defaults: DevDefaults("data"), Overrides: []string{
		"listeners=SSL://localhost:1,SASL_SSL://localhost:2", "security.inter.broker.protocol=SSL",
		"config.providers=dir", "config.providers.dir.class=" + provider.DirectoryClass,
		name + "=${dir:" + dir + ":value}",
	}})
	require.NoError(t, err)
	require.True(t, v.IsReloadable())
	v = v.WithDynamic(nil, map[string]string{"log.retention.bytes": "7"})
	require.NoError(t, os.WriteFile(filepath.Join(dir, "value"), []byte(after), 0o600))
	reloaded, err := v.Reload(t.Context())
	if err != nil {
		return StaticChange{}, err
	}
	return v.WithReloaded(reloaded)
}

func TestReloadSeparatesDynamicFromRestartRequiredConfigs(t *testing.T) {
	for _, tc := range []struct {
		name, before, after string
		restart             bool
	}{
		{"max.connections", "100", "200", false},
		{"ssl.keystore.password", "first", "second", false},
		{"listener.name.sasl_ssl.ssl.enabled.protocols", "TLSv1.2", "TLSv1.3", false},
		{"listener.name.ssl.ssl.enabled.protocols", "TLSv1.2", "TLSv1.3", true}, // Other nodes use this listener.
		{"listener.name.sasl_ssl.plain.sasl.jaas.config", `M required a="1";`, `M required a="2";`, true},
		{"listeners", "SSL://localhost:1", "SSL://localhost:3", true},
		{"super.users", "User:a", "User:b", true},
		{"node.id", "1", "2", true},
	} {
		change, err := reloadChange(t, tc.name, tc.before, tc.after)
		require.NoError(t, err, tc.name)
		want, names := tc.after, change.Changed
		if tc.restart {
			want, names = tc.before, change.RestartRequired
		}
		require.Contains(t, names, tc.name)
		require.Equal(t, want, change.Next.static[tc.name])
		require.Equal(t, "7", change.Next.cluster["log.retention.bytes"])
		require.True(t, change.Next.FromProvider(tc.name))
	}
}

func TestReloadRejectsInvalidValuesWithoutQuotingThem(t *testing.T) {
	for _, tc := range []struct{ name, before, after, want string }{
		{"max.connections", "100", "s3cret", "does not resolve to a valid INT"},
		{"num.partitions", "1", "s3cret", "does not resolve to a valid INT"},
		{"max.connections.per.ip.overrides", "a:1", "s3cret", "max.connections.per.ip.overrides"},
		{"max.connections.per.ip.overrides", "a:1", "\n", "content is empty"},
		{"log.cleaner.threads", "1", "3", "more than double"},
		{"ssl.provider", "SunJSSE", "s3cret", "Unsupported value"},
	} {
		_, err := reloadChange(t, tc.name, tc.before, tc.after)
		require.ErrorContains(t, err, tc.want, tc.name)
		require.NotContains(t, strings.ToLower(err.Error()), "s3cret")
	}
}

// An empty truststore would make the listener accept client certificates from any public CA.
func TestReloadRejectsEmptyKeyOnlyForSecurityConfigs(t *testing.T) {
	for name, rejected := range map[string]bool{
		"ssl.truststore.certificates": true, "listener.name.ssl.ssl.truststore.location": true,
		"ssl.endpoint.identification.algorithm": true, "max.connections.per.ip.overrides": false,
	} {
		file := filepath.Join(referenceDir(t), "p")
		require.NoError(t, os.WriteFile(file, []byte("key=a:1"), 0o600))
		v, err := FromProperties(mergeProperties(DevDefaults("data"), map[string]string{
			"config.providers": "file", "config.providers.file.class": provider.FileClass, name: "${file:" + file + ":key}",
		}))
		require.NoError(t, err, name)
		require.NoError(t, os.WriteFile(file, []byte("key="), 0o600))
		if _, err = v.Reload(t.Context()); rejected {
			require.ErrorContains(t, err, "content is empty", name)
		} else {
			require.NoError(t, err, name)
		}
	}
}

func TestEmptyTruststoreFromProviderStopsStart(t *testing.T) {
	t.Setenv("EMPTY", "")
	for _, name := range []string{"ssl.truststore.certificates", "listener.name.ssl.ssl.truststore.location"} {
		_, err := FromProperties(mergeProperties(DevDefaults("data"), map[string]string{
			"config.providers": "env", "config.providers.env.class": provider.EnvVarClass, name: "${env:EMPTY}",
		}))
		require.ErrorContains(t, err, name+": cannot resolve ${env:EMPTY}: content is empty")
	}
}

func TestRedactErrorHidesFreeFormProviderValues(t *testing.T) {
	change, err := reloadChange(t, "ssl.keystore.location", "/a", "/s3cret\n")
	require.NoError(t, err)
	require.EqualError(t, change.Next.RedactError(errors.New("open /s3cret: denied")),
		"open [value of ssl.keystore.location]: denied")
}
