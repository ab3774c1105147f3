package provider

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/certs"
	"minikafka/internal/lib/neterr"
)

// Parameters of the remote providers.
const (
	urlParam          = "url"
	timeoutParam      = "timeout.ms"
	caParam           = "ssl.ca.location"
	certificateParam  = "ssl.certificate.location"
	keyParam          = "ssl.key.location"
	tokenFileParam    = "token.file"
	usernameParam     = "username"
	passwordFileParam = "password.file"
	namespaceParam    = "namespace"
	mountParam        = "mount"
)

const (
	defaultTimeout = 5 * time.Second
	// maxDocumentBytes is the size limit for a remote document.
	maxDocumentBytes = 1 << 20
	// maxResponseBytes allows for the base64 or JSON encoding of a document.
	maxResponseBytes = 2 * maxDocumentBytes
	maxRedirects     = 5
)

// ErrRemote matches the errors that depend on the state of a remote store, including a missing
// document or key. A later attempt may succeed.
var ErrRemote = errors.New("remote config provider failed")

type remoteError struct{ error }

func (remoteError) Is(target error) bool { return target == ErrRemote }
func (e remoteError) Unwrap() error      { return e.error }

var (
	errNotFound = errors.New("document not found; create it or correct the path")
	errDenied   = errors.New("access denied; check the provider's credentials and their permissions")
	errTooLarge = fmt.Errorf("document is larger than %d bytes", maxDocumentBytes)
	// errMalformed replaces decoding errors, which may quote the response.
	errMalformed = errors.New("malformed response; check the provider's url and class")
	errUnframed  = errors.New("response has neither Content-Length nor chunked encoding, so it may be truncated; configure the server to send one")
)

// store implements the HTTP API of one kind of configuration center.
type store interface {
	// fetch returns the document at path from one server.
	fetch(ctx context.Context, s server, path string) ([]byte, error)
}

// remoteProvider reads documents from the first responsive server of a configuration center. It
// keeps no connection between calls, and reads its credential files on each call so that they can
// be rotated.
type remoteProvider struct {
	store           store
	urls            []*url.URL
	params          map[string]string
	timeout         time.Duration
	parseProperties func([]byte) (map[string]string, error)
	// preferred is the index of the URL that responded last.
	preferred atomic.Int32
}

// newRemoteProvider validates the parameters. storeParams lists the parameters that s supports in
// addition to the common ones.
func newRemoteProvider(s store, opts Options, storeParams ...string) (*remoteProvider, error) {
	params := opts.Params
	if err := rejectUnknownParams(params, append(
		storeParams, urlParam, timeoutParam, caParam, certificateParam, keyParam,
	)...); err != nil {
		return nil, err
	}
	for name, value := range params {
		if value == "" || strings.Contains(value, "${") {
			return nil, fmt.Errorf("invalid %s: a parameter cannot be empty or contain a ${...} reference", name)
		}
	}
	p := &remoteProvider{store: s, params: params, timeout: defaultTimeout, parseProperties: opts.ParseProperties}
	var err error
	p.urls, err = parseURLs(params[urlParam])
	if err != nil {
		return nil, err
	}
	if text, ok := params[timeoutParam]; ok {
		ms, err := strconv.ParseInt(text, 10, 32)
		if err != nil || ms < 1 {
			return nil, fmt.Errorf("invalid %s %q: must be a positive number of milliseconds", timeoutParam, text)
		}
		p.timeout = time.Duration(ms) * time.Millisecond
	}
	for _, pair := range [][2]string{{usernameParam, passwordFileParam}, {certificateParam, keyParam}} {
		if (params[pair[0]] == "") != (params[pair[1]] == "") {
			return nil, fmt.Errorf("%s and %s must be set together", pair[0], pair[1])
		}
	}
	switch {
	case params[tokenFileParam] != "" && params[usernameParam] != "":
		return nil, fmt.Errorf("set either %s or %s, not both", tokenFileParam, usernameParam)
	case p.urls[0].Scheme != "https" && params[caParam]+params[certificateParam] != "":
		return nil, errors.New("the ssl.* parameters require an https url")
	}
	return p, nil
}

// parseURLs parses the url parameter. Errors omit the text, which may contain a password.
func parseURLs(list string) (urls []*url.URL, err error) {
	for text := range strings.SplitSeq(list, ",") {
		u, err := url.Parse(strings.TrimSpace(text))
		switch {
		case err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "https"}, u.Scheme):
			return nil, errors.New("missing or invalid url: expected a comma-separated list such as https://host:port")
		case u.User != nil || u.RawQuery != "" || u.Fragment != "":
			return nil, errors.New("invalid url: it cannot contain credentials, a query or a fragment")
		case len(urls) > 0 && u.Scheme != urls[0].Scheme:
			return nil, errors.New("invalid url: mixing http and https would allow a failover to disable TLS")
		}
		urls = append(urls, u)
	}
	return urls, nil
}

func (p *remoteProvider) Load(ctx context.Context, path string) (Lookup, error) {
	data, err := p.Document(ctx, path)
	if err != nil {
		return nil, err
	}
	props, err := p.parseProperties(data)
	if err != nil {
		return nil, remoteError{fmt.Errorf("invalid properties document: %w", err)}
	}
	return func(key string) (string, error) {
		if value, ok := props[key]; ok {
			return value, nil
		}
		return "", remoteError{errKeyNotFound}
	}, nil
}

func (p *remoteProvider) Document(ctx context.Context, path string) ([]byte, error) {
	_, isHTTP := p.store.(httpStore)
	if path == "" && !isHTTP {
		return nil, errors.New("missing path; use ${ALIAS:PATH:KEY}")
	}
	if hasParentSegment(path, isHTTP) {
		return nil, errors.New(`invalid path: it cannot contain ".." or an invalid %-escape`)
	}
	data, err := p.fetchWithFailover(ctx, path)
	if err == nil && len(data) > maxDocumentBytes {
		err = errTooLarge
	}
	data, err = rejectEmpty(data, err)
	if err != nil {
		return nil, remoteError{err}
	}
	return data, nil
}

// hasParentSegment reports whether path could make a request, and its credentials, leave the base
// URL. allowsQuery is true if "?" ends the path.
func hasParentSegment(path string, allowsQuery bool) bool {
	if allowsQuery {
		path, _, _ = strings.Cut(path, "?")
	}
	path, err := url.PathUnescape(path)
	return err != nil || slices.Contains(strings.Split(path, "/"), "..")
}

// fetchWithFailover tries each URL once. A missing document is a definitive response: another
// server could only have a stale copy.
func (p *remoteProvider) fetchWithFailover(ctx context.Context, path string) ([]byte, error) {
	client, err := p.newClient()
	if err != nil {
		return nil, err
	}
	// A dial and its TLS handshake outlive a canceled request unless they are aborted here.
	defer client.CloseIdleConnections()
	var failures []string
	first := int(p.preferred.Load())
	for i := range p.urls {
		index := (first + i) % len(p.urls)
		attempt, cancel := context.WithTimeout(ctx, p.timeout)
		data, err := p.store.fetch(attempt, server{client, p.urls[index], p.params}, path)
		cancel()
		switch {
		case err == nil, errors.Is(err, errNotFound):
			p.preferred.Store(int32(index))
			return data, err
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, context.DeadlineExceeded):
			err = fmt.Errorf("no response within %v", p.timeout)
		}
		failures = append(failures, p.urls[index].Host+": "+err.Error())
	}
	return nil, errors.New(strings.Join(failures, "; "))
}

// newClient returns a client that uses no proxy and follows only same-origin redirects, so that
// credentials reach only the configured servers.
func (p *remoteProvider) newClient() (*http.Client, error) {
	var c certs.Client
	for param, text := range map[string]*string{caParam: &c.CA, certificateParam: &c.Certificate, keyParam: &c.Key} {
		if file := p.params[param]; file != "" {
			data, err := rejectEmpty(readFile(file)) // An empty CA would select those of the system.
			if err != nil {
				return nil, fmt.Errorf("%s: %w", param, err)
			}
			*text = string(data)
		}
	}
	if _, err := c.Config(""); err != nil {
		return nil, fmt.Errorf("%w; check the provider's ssl.* parameters", err)
	}
	return &http.Client{
		Transport: &http.Transport{
			DialTLSContext: certs.Dialer(c.Config).DialContext, DisableKeepAlives: true,
			MaxResponseHeaderBytes: 64 << 10,
		},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			origin := via[0].URL
			if next.URL.Scheme != origin.Scheme || next.URL.Host != origin.Host || len(via) > maxRedirects {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}, nil
}

// server sends requests to one URL of a provider.
type server struct {
	client *http.Client
	base   *url.URL
	params map[string]string
}

// request describes an HTTP request to a server.
type request struct {
	path, query string            // path is unescaped and relative to the base URL.
	header      map[string]string // Empty values are omitted.
	body        []byte            // The method is POST if body is not nil, and GET otherwise.
	// isRaw is true if the response body is the document itself. Unlike JSON, it can be valid after
	// truncation.
	isRaw bool
	// rejection, if not nil, is the error for an unexpected status whose body contains rejectionText.
	rejection     error
	rejectionText string
}

// statusError is an unexpected HTTP status. The response body is not reported, because it may echo
// a credential or a document.
type statusError int

func (e statusError) Error() string {
	text := fmt.Sprintf("HTTP status %d %s", int(e), http.StatusText(int(e)))
	if e/100 == 3 {
		text += "; only redirects within one server are followed, so list every server in url"
	}
	return text
}

// send returns the body of a 200 response.
func (s server) send(ctx context.Context, r request) ([]byte, error) {
	target, method := *s.base, http.MethodGet
	target.RawQuery = r.query
	if r.path != "" {
		target.Path = strings.TrimSuffix(target.Path, "/") + "/" + strings.TrimPrefix(r.path, "/")
		target.RawPath = ""
	}
	if r.body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, target.String(), bytes.NewReader(r.body))
	if err != nil {
		return nil, errors.New("invalid path")
	}
	for name, value := range r.header {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
	resp, err := s.client.Do(req)
	if errors.Is(err, io.EOF) || neterr.IsReset(err) {
		return nil, fmt.Errorf(
			"server closed the connection without a response (%w); check that it serves %s on this port",
			sanitizeTransportError(err), target.Scheme)
	}
	if err != nil {
		return nil, sanitizeTransportError(err)
	}
	defer func() { _ = resp.Body.Close() }()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return nil, errNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		return nil, errDenied
	default:
		start, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // Without it, the status is the error.
		if r.rejection != nil && bytes.Contains(start, []byte(r.rejectionText)) {
			return nil, r.rejection
		}
		return nil, statusError(resp.StatusCode)
	}
	// A body that ends when the connection closes looks complete after a failure. The gzip trailer
	// delimits a compressed body.
	if r.isRaw && resp.ContentLength < 0 && !slices.Contains(resp.TransferEncoding, "chunked") && !resp.Uncompressed {
		return nil, errUnframed
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	switch {
	case err != nil:
		return nil, sanitizeTransportError(err)
	case len(body) > maxResponseBytes:
		return nil, errTooLarge
	}
	return body, nil
}

// sanitizeTransportError removes the request URL and any quoted response text from err.
func sanitizeTransportError(err error) error {
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		err = urlErr.Err
	}
	if strings.Contains(err.Error(), "malformed") {
		return errMalformed
	}
	return err
}

// readCredential returns the content of the file that a parameter names, without the final line
// break. It returns "" if the parameter is not set.
func (s server) readCredential(param string) (string, error) {
	file := s.params[param]
	if file == "" {
		return "", nil
	}
	data, err := rejectEmpty(readFile(file))
	if err != nil {
		return "", fmt.Errorf("%s: %w", param, err)
	}
	return strings.TrimRight(string(data), "\r\n"), nil
}
