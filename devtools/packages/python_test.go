package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// compat-tests/clients/fixtures installs the packages, but only with the version of the checkout.
func TestPythonVersionFollowsPEP440(t *testing.T) {
	for version, want := range map[string]string{
		"0.1.0":                               "0.1.0",
		"0.1.0-dev.20270101120000.gabc":       "0.1.0.dev20270101120000+gabc",
		"0.1.0-dev.20270101120000.gabc.dirty": "0.1.0.dev20270101120000+gabc.dirty",
		"0.1.0-dev.unknown":                   "0.1.0.dev0+unknown",
	} {
		require.Equal(t, want, pythonVersion(version))
	}
}
