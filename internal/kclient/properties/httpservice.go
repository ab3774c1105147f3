package properties

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// This file configures the connections to the HTTP services beside a cluster: a schema registry and Kafka Connect.

const (
	httpDialTimeout = 5 * time.Second
	httpIdleTimeout = 30 * time.Second
)

// HTTPTransport returns a transport that the ssl.* properties with prefix configure. It never uses the TLS settings
// of the Kafka connection. It keeps up to maxIdle connections open.
func (p Properties) HTTPTransport(prefix string, maxIdle int) (*http.Transport, error) {
	transport := &http.Transport{
		DialContext:         (&net.Dialer{Timeout: httpDialTimeout}).DialContext,
		TLSHandshakeTimeout: httpDialTimeout,
		IdleConnTimeout:     httpIdleTimeout,
		MaxIdleConnsPerHost: maxIdle,
	}
	ssl := Properties{}
	for name, value := range p {
		if strings.HasPrefix(name, prefix+"ssl.") {
			ssl[strings.TrimPrefix(name, prefix)] = value
		}
	}
	if len(ssl) == 0 { // A connection through a proxy would ignore DialTLSContext.
		transport.Proxy = http.ProxyFromEnvironment
		return transport, nil
	}
	dialer, err := ssl.TLSDialer()
	if err != nil {
		return nil, fmt.Errorf("invalid %sssl.* properties: %w", prefix, err)
	}
	transport.DialTLSContext = dialer.DialContext
	return transport, nil
}

// RedactURLs returns a list of URLs without their credentials.
func RedactURLs(list string) string {
	urls, _, err := ParseURLs(list)
	if err != nil {
		return "[hidden]"
	}
	return strings.Join(urls, ",")
}

// IsSameURL reports whether two lists of URLs differ at most in their credentials. A list that does not parse,
// such as an unresolved reference to a config provider, equals only itself.
func IsSameURL(a, b string) bool {
	x, _, errA := ParseURLs(a)
	y, _, errB := ParseURLs(b)
	isEquivalent := errA == nil && errB == nil && slices.Equal(x, y)
	return a == b || isEquivalent
}

// ErrMixedCredentials is the error of ParseURLs for URLs whose credentials differ.
var ErrMixedCredentials = errors.New("the URLs have different credentials")

// ParseURLs returns the HTTP URLs in a comma-separated list without their credentials, which must be the same in
// all. An error does not quote the list, which can contain a password.
func ParseURLs(list string) (urls []string, user *url.Userinfo, err error) {
	for text := range strings.SplitSeq(list, ",") {
		u, err := url.Parse(strings.TrimSpace(text))
		isHTTP := err == nil && slices.Contains([]string{"http", "https"}, u.Scheme)
		if !isHTTP || u.Hostname() == "" || u.RawQuery != "" {
			return nil, nil, errors.New("must be http://HOST:PORT or https://HOST:PORT")
		}
		if strings.Contains(u.Path+u.Fragment, "@") { // The host and the path would be parts of the credentials.
			return nil, nil, errors.New("write / in a password as %2F, and # as %23")
		}
		if len(urls) > 0 && u.User.String() != user.String() {
			return nil, nil, ErrMixedCredentials
		}
		user, u.User = u.User, nil
		urls = append(urls, strings.TrimSuffix(u.String(), "/"))
	}
	return urls, user, nil
}
