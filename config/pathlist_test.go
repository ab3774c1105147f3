package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDevDefaultsDataDirIsOpaque(t *testing.T) {
	for _, dir := range []string{"Doe, Jane/data", "a,", ",", " a ", "100%2c, b", "${env:HOME}", `C:\data`, "数据,1"} {
		v, _, err := Load(Sources{
			Defaults: DevDefaults(dir),
			File:     []byte(envProviderLines),
			Environ:  []string{"HOME=/home"},
		})
		require.NoError(t, err, dir)
		require.Equal(t, []string{dir}, Get(v, LogDirs))
		require.Equal(t, dir, LogDirs.def.Canonical(EscapePath(dir)))
	}
}

func TestLogDirsKeepsKafkaSyntax(t *testing.T) {
	v, _, err := Load(Sources{Defaults: DevDefaults("a, b"), Overrides: []string{"log.dirs=a, b%2c"}})
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b%2c"}, Get(v, LogDirs))
}
