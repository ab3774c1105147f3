package network

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"time"

	"minikafka/config"
	"minikafka/security"
)

const (
	// keysWithin is how long an identity provider has to answer: somebody waits to be let in, and a stop waits for him.
	keysWithin = 5 * time.Second
	mostOfKeys = 1 << 20 // bytes
)

// fetchKeys is a security.Fetch.
func fetchKeys(address *url.URL, trust *config.Values) ([]byte, error) {
	if address.Scheme == "file" {
		return os.ReadFile(address.Path)
	}
	secure, err := security.ClientTLS(trust, address.Hostname(), os.ReadFile)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure, DisableKeepAlives: true}
	client := &http.Client{Timeout: keysWithin, Transport: transport, CheckRedirect: func(next *http.Request, asked []*http.Request) error {
		if next.URL.Scheme != address.Scheme || len(asked) > 5 {
			return errors.New("it is sent on to another protocol, or in circles")
		}
		return nil
	}}
	resp, err := client.Get(address.String())
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", address.Redacted(), resp.Status)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, mostOfKeys+1))
	if len(text) > mostOfKeys {
		err = fmt.Errorf("%s answers with more than %d bytes", address.Redacted(), mostOfKeys)
	}
	return text, err
}
