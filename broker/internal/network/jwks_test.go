package network

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestFetchJWKSReadsFileURL(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	require.NoError(t, os.WriteFile(file, []byte("{}"), 0o600))
	urlPath := "/" + strings.TrimPrefix(filepath.ToSlash(file), "/")
	text, err := fetchJWKS(&url.URL{Scheme: "file", Path: urlPath}, config.New(nil))
	require.NoError(t, err)
	require.Equal(t, "{}", string(text))
}

func TestFetchJWKSLimitsSizeAndRedirects(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) })
	mux.HandleFunc("/flood", func(w http.ResponseWriter, _ *http.Request) {
		for chunk := bytes.Repeat([]byte(" "), 64<<10); ; {
			if _, err := w.Write(chunk); err != nil {
				return
			}
		}
	})
	mux.Handle("/moved", http.RedirectHandler("/keys", http.StatusFound))
	mux.Handle("/circle", http.RedirectHandler("/circle", http.StatusFound))
	mux.Handle("/file", http.RedirectHandler("file:///etc/passwd", http.StatusFound))
	provider := httptest.NewServer(mux)
	t.Cleanup(provider.Close)
	for path, wantErr := range map[string]string{
		"/keys": "", "/moved": "", "/flood": "more than 1048576 bytes", "/circle": "too many redirects", "/file": "different URL scheme", "/none": "404",
	} {
		address, err := url.Parse(provider.URL + path)
		require.NoError(t, err)
		address.User = url.UserPassword("broker", "hunter2")
		text, err := fetchJWKS(address, config.New(nil))
		if wantErr == "" {
			require.NoError(t, err)
			require.Equal(t, "{}", string(text))
			continue
		}
		require.ErrorContains(t, err, wantErr)
		require.NotContains(t, err.Error(), "hunter2")
	}
}
