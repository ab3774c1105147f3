package brokerconsole

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestConsoleRegistrySettingsAreAppliedOrRejected(t *testing.T) {
	url, userInfo := config.HTTPConsoleRegistryURL.Name(), config.HTTPConsoleRegistryUserInfo.Name()
	registry, err := consoleRegistry(config.New(map[string]string{url: "https://a,https://b", userInfo: "u:secret"}))
	require.NoError(t, err)
	require.Equal(t, "the schema registry at https://a,https://b", registry.String())
	for want, settings := range map[string]map[string]string{
		"require " + url:               {userInfo: "u:secret"},
		"must not contain credentials": {url: "https://u:secret@a"},
		"must be http://HOST:PORT":     {url: "a:8081"},
		"must be USER:PASSWORD":        {url: "https://a", userInfo: "secret"},
		syscall.ENOENT.Error():         {url: "https://a", config.HTTPConsoleRegistryConfig.Name(): "/nonexistent"},
	} {
		_, err := consoleRegistry(config.New(settings))
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}
