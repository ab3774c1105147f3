package network

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/security"
)

const (
	// jwksFetchTimeout is short because a client's authentication waits for the fetch, and shutdown
	// waits for that client. It equals the broker's drain timeout.
	jwksFetchTimeout = 5 * time.Second
	maxJWKSBytes     = 1 << 20
)

// fetchJWKS reads an OAuth provider's JSON Web Key Set from a file, http or https URL, using the
// TLS configs in trust.
func fetchJWKS(address *url.URL, trust *config.Values) ([]byte, error) {
	if address.Scheme == "file" {
		return readRegularFile(vfs.FromURLPath(address.Path))
	}
	tlsConfig, err := security.ClientTLS(trust, address.Hostname(), readRegularFile)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // Aborts a TLS handshake that outlives the request.
	client := &http.Client{
		Timeout:   jwksFetchTimeout,
		Transport: transport,
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if next.URL.Scheme != address.Scheme || len(via) > 5 {
				return errors.New("too many redirects, or redirect to a different URL scheme")
			}
			return nil
		},
	}
	resp, err := client.Get(address.String())
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("JWKS endpoint %s returned %s", address.Redacted(), resp.Status)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxJWKSBytes+1))
	if len(body) > maxJWKSBytes {
		err = fmt.Errorf("JWKS endpoint %s returned more than %d bytes", address.Redacted(), maxJWKSBytes)
	}
	return body, err
}
