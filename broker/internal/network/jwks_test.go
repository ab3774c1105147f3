package network

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestKeysOfAnIdentityProviderAreBounded(t *testing.T) {
	answers := http.NewServeMux()
	answers.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) })
	answers.HandleFunc("/flood", func(w http.ResponseWriter, _ *http.Request) {
		for piece := bytes.Repeat([]byte(" "), 64<<10); ; {
			if _, err := w.Write(piece); err != nil {
				return
			}
		}
	})
	answers.Handle("/moved", http.RedirectHandler("/keys", http.StatusFound))
	answers.Handle("/circle", http.RedirectHandler("/circle", http.StatusFound))
	answers.Handle("/file", http.RedirectHandler("file:///etc/passwd", http.StatusFound))
	provider := httptest.NewServer(answers)
	t.Cleanup(provider.Close)
	for path, why := range map[string]string{
		"/keys": "", "/moved": "", "/flood": "more than 1048576 bytes", "/circle": "in circles", "/file": "another protocol", "/none": "404",
	} {
		address, err := url.Parse(provider.URL + path)
		require.NoError(t, err)
		address.User = url.UserPassword("broker", "hunter2")
		text, err := fetchKeys(address, config.New(nil))
		if why == "" {
			require.NoError(t, err)
			require.Equal(t, "{}", string(text))
			continue
		}
		require.ErrorContains(t, err, why)
		require.NotContains(t, err.Error(), "hunter2")
	}
}
