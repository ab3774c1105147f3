package provider

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func parseSingleProperty(data []byte) (map[string]string, error) {
	key, value, _ := strings.Cut(string(data), "=")
	return map[string]string{key: value}, nil
}

func get(t *testing.T, p Provider, path, key string) (string, error) {
	lookup, err := p.Load(t.Context(), path)
	if err != nil {
		return "", err
	}
	return lookup(key)
}

func TestAllowedFileStaysAllowedAfterSymlinkSwap(t *testing.T) {
	dir := t.TempDir()
	swap := func(version string) {
		require.NoError(t, os.WriteFile(dir+"/"+version, []byte("key="+version), 0o600))
		require.NoError(t, os.Symlink(version, dir+"/tmp"))
		require.NoError(t, os.Rename(dir+"/tmp", dir+"/file"))
	}
	swap("v1")
	p, err := New(FileClass, Options{
		Params:          map[string]string{allowedPathsParam: dir + "/file"},
		ParseProperties: parseSingleProperty,
	})
	require.NoError(t, err)
	swap("v2")
	got, err := get(t, p, dir+"/file", "key")
	require.NoError(t, err)
	require.Equal(t, "v2", got)
	_, err = p.Document(t.Context(), dir+"/v1")
	require.ErrorContains(t, err, "not allowed")
}

func TestFileAndDirectoryProvidersEnforceAllowedPaths(t *testing.T) {
	allowed := filepath.Join(t.TempDir(), "secrets")
	outside := allowed + "-other"
	for _, dir := range []string{allowed + "/..data", outside} {
		require.NoError(t, os.MkdirAll(dir, 0o700))
		require.NoError(t, os.WriteFile(dir+"/file", []byte("key=value"), 0o600))
	}
	// Kubernetes Secret volume layout.
	require.NoError(t, os.Symlink("..data/file", allowed+"/file"))
	require.NoError(t, os.Symlink(outside+"/file", allowed+"/escape"))
	for _, tc := range []struct{ class, path, key, want, wantErr string }{
		{FileClass, allowed + "/file", "key", "value", ""},
		{FileClass, allowed + "/file", "missing", "", "key not found"},
		{FileClass, allowed + "/escape", "key", "", "not allowed"},
		{FileClass, allowed + "/../secrets-other/file", "key", "", "not allowed"},
		{FileClass, allowed, "key", "", "regular file"},
		{FileClass, "", "key", "", "missing file path"},
		{DirectoryClass, allowed, "file", "key=value", ""},
		{DirectoryClass, allowed, "missing", "", "file exists"},
		{DirectoryClass, allowed, "escape", "", "not allowed"},
		{DirectoryClass, outside, "file", "", "not allowed"},
		{DirectoryClass, allowed, "../secrets-other/file", "", "invalid directory reference"},
	} {
		p, err := New(tc.class, Options{
			Params:          map[string]string{allowedPathsParam: allowed},
			ParseProperties: parseSingleProperty,
		})
		require.NoError(t, err)
		got, err := get(t, p, tc.path, tc.key)
		require.Equal(t, tc.want, got, "%+v: %v", tc, err)
		if tc.wantErr != "" {
			require.ErrorContains(t, err, tc.wantErr)
		}
	}
}

func TestEnvProviderAllowlistMatchesFullName(t *testing.T) {
	p, err := New(EnvVarClass, Options{
		Params:  map[string]string{allowlistPatternParam: "A|B"},
		Environ: []string{"A=1", "A=2", "AB=3"},
	})
	require.NoError(t, err)
	got, err := get(t, p, "", "A")
	require.NoError(t, err)
	require.Equal(t, "2", got)
	_, err = get(t, p, "", "AB")
	require.ErrorContains(t, err, "not allowed")
}

func TestNewRejectsInvalidProviderParams(t *testing.T) {
	for _, tc := range []struct{ class, name, value string }{
		{FileClass, allowedPathsParam, "relative"},
		{FileClass, allowedPathsParam, "/does/not/exist"},
		{DirectoryClass, "allowed.path", "/"},
		{EnvVarClass, allowlistPatternParam, "("},
		{EnvVarClass, allowedPathsParam, "/"},
	} {
		_, err := New(tc.class, Options{Params: map[string]string{tc.name: tc.value}})
		require.ErrorContains(t, err, tc.name)
	}
}
