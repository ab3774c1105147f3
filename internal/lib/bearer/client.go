package bearer

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"minikafka/internal/lib/certs"
	"minikafka/internal/lib/humanize"
)

const (
	requestTimeout = 10 * time.Second
	// maxRetries and firstBackoff, which doubles with each retry, apply to an overloaded endpoint. The backoff is the
	// default of Kafka's Java client.
	maxRetries   = 4
	firstBackoff = 100 * time.Millisecond
	// maxReasonBytes bounds the part of a response that an error quotes.
	maxReasonBytes = 500
)

// Client obtains tokens with the client credentials grant (RFC 6749, section 4.4).
type Client struct {
	Endpoint, ID, Secret string
	Scope, Audience      string // Optional.
	TLS                  certs.Client
	// EscapesHeader form-encodes ID and Secret in the Authorization header, as the RFC demands. By default, Kafka's
	// clients do not.
	EscapesHeader bool
	// OnlyRemote rejects an endpoint on a loopback or link-local address. Such a service can issue the host's own
	// identity to any local caller. No proxy is used, because it would hide the address.
	OnlyRemote bool
}

// Validate returns an error if c cannot request a token.
func (c Client) Validate() error {
	u, err := url.Parse(c.Endpoint)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return errors.New("invalid token endpoint: must be a URL that starts with https:// or http://")
	case c.ID == "" || c.Secret == "":
		return errors.New("the token endpoint needs a client ID and a client secret")
	}
	_, err = c.TLS.Config(u.Hostname())
	return err
}

// Token returns a current token; see Cached. c must be valid.
func (c Client) Token(ctx context.Context) (string, error) { return Cached(ctx, c, c.fetch) }

func (c Client) fetch(ctx context.Context) (token string, expiry time.Time, _ error) {
	config := clientcredentials.Config{
		ClientID: c.ID, ClientSecret: c.Secret, TokenURL: c.Endpoint, Scopes: strings.Fields(c.Scope),
		AuthStyle: oauth2.AuthStyleInHeader,
	}
	if c.Audience != "" {
		config.EndpointParams = url.Values{"audience": {c.Audience}}
	}
	ctx = context.WithValue(ctx, oauth2.HTTPClient, &http.Client{
		Transport: transport{c}, Timeout: requestTimeout,
		// A redirect could lead the secret to a cleartext connection.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	})
	t, err := config.Token(ctx)
	// A failure to connect is final, so that a wrong address fails quickly.
	for retries := 0; retries < maxRetries && isOverload(err); retries++ {
		time.Sleep(firstBackoff << retries)
		t, err = config.Token(ctx)
	}
	if err == nil && !IsToken(t.AccessToken) {
		err = errors.New("its access_token has invalid characters")
	}
	if err != nil {
		return "", expiry, c.explain(err)
	}
	// A broker goes by the claim, but expires_in does not depend on this host's clock.
	expiry = Expiry(t.AccessToken)
	if !t.Expiry.IsZero() && (t.Expiry.Before(expiry) || time.Until(expiry) <= 0) {
		expiry = t.Expiry
	}
	return t.AccessToken, expiry, nil
}

// isOverload reports whether err is a response of the endpoint that asks for a retry.
func isOverload(err error) bool {
	rejection, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return false
	}
	status := rejection.Response.StatusCode
	return status >= http.StatusInternalServerError || status == http.StatusTooManyRequests
}

// explain returns an error with the reason and the fix for err. It quotes only the error fields of a response.
func (c Client) explain(err error) error {
	category := ErrNoToken
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		err, category = urlErr.Err, ErrUnavailable
	}
	reason, remedy := strings.TrimPrefix(err.Error(), "oauth2: "), "check the URL of the token endpoint"
	if rejection, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		status := rejection.Response.StatusCode
		reason = fmt.Sprint("status ", status, " ", rejection.ErrorCode, " ", rejection.ErrorDescription)
		switch {
		case isOverload(err):
			remedy, category = "try again later", ErrUnavailable
		case rejection.ErrorCode != "", status == http.StatusUnauthorized:
			remedy = "check the client ID, the client secret and the scope"
		}
	} else if errors.As(err, new(*tls.CertificateVerificationError)) {
		category = ErrNoToken
		remedy = "set https.ca.location to the certificate of the CA that signed the endpoint's certificate"
	}
	// An endpoint may repeat the request in its error.
	escaped := url.QueryEscape(c.Secret)
	for _, secret := range []string{
		base64.StdEncoding.EncodeToString([]byte(c.ID + ":" + c.Secret)),
		base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(c.ID) + ":" + escaped)), escaped, c.Secret,
	} {
		reason = strings.ReplaceAll(reason, secret, "[hidden]")
	}
	reason = strings.Join(strings.Fields(reason[:min(len(reason), maxReasonBytes)]), " ")
	u, _ := url.Parse(c.Endpoint) // The user and the query can hold secrets.
	return fmt.Errorf("%w from %s://%s%s: %s; %s",
		category, u.Scheme, u.Host, u.EscapedPath(), humanize.Line(reason), remedy)
}

// transport adapts package oauth2 to the behavior of Kafka's clients, so that their settings work unchanged.
type transport struct{ Client }

func (t transport) RoundTrip(req *http.Request) (*http.Response, error) {
	tlsConfig, err := t.TLS.Config(req.URL.Hostname())
	if err != nil {
		return nil, err
	}
	base := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	if t.OnlyRemote {
		base.Proxy, base.DialContext = nil, (&net.Dialer{Control: rejectLocal}).DialContext
	}
	if !t.EscapesHeader {
		req = req.Clone(req.Context())
		req.SetBasicAuth(t.ID, t.Secret)
	}
	resp, err := base.RoundTrip(req)
	if err == nil {
		resp.Header.Del("Content-Type") // The body is JSON, even if an endpoint calls it text/plain.
	}
	return resp, err
}

func rejectLocal(_, address string, _ syscall.RawConn) error {
	ip, err := netip.ParseAddrPort(address)
	if err == nil && !ip.Addr().Unmap().IsGlobalUnicast() { // Private addresses count as global.
		return errors.New("a token from a loopback or link-local address is not sent to another host")
	}
	return err
}
