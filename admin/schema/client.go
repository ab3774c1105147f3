// Package schema is the schema registry client of the CLI, the console and state files (see
// docs/guides/schema-registry.md). It uses only Confluent's REST API, so it works with the built-in
// registry and with external ones. It also frames, encodes and decodes records.
//
// Errors unwrap to a category of package admin, or to one of this package.
// admin.ErrNotFound always means that the registry said so: any other failure is admin.ErrUnavailable.
package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"minikafka/admin"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/bearer"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/registryspec"
)

const (
	// requestTimeout bounds one HTTP request, unless its context expires first.
	requestTimeout = 30 * time.Second
	// maxResponseBytes bounds the body of a response.
	maxResponseBytes = 32 << 20
	// maxMessageBytes bounds the part of a response that an error quotes.
	maxMessageBytes = 8 << 10
	// maxConcurrentReads bounds the requests of one operation that reads many subjects.
	maxConcurrentReads = 8
	// maxConcurrentRequests applies instead if each subject takes one request, and its response is not kept.
	maxConcurrentRequests = 32
)

// Error categories, for use with errors.Is.
var (
	ErrDenied        = errors.New("access to the schema registry denied")
	ErrIncompatible  = errors.New("incompatible schema")
	ErrNoRegistry    = registryspec.ErrDisabled
	ErrMisconfigured = errors.New("invalid settings for the schema registry") // See Misconfigured.
)

// Client sends requests to one registry. It caches nothing and is safe for concurrent use.
type Client struct {
	rest   *sr.Client
	name   string
	guard  guard // Nil if only the registry authorizes requests.
	budget *Budget
	err    error // If not nil, the result of every request.
	// isReadOnly rejects the requests that write.
	isReadOnly bool
	pacer      *pacer       // Nil for the built-in registry, whose requests are not repeated.
	notify     func(string) // See WithNotices. It may be nil.
}

// Misconfigured returns a Client whose requests fail with ErrMisconfigured and the text of cause. It lets invalid
// settings affect only the operations that need the registry.
func Misconfigured(cause error) *Client {
	return &Client{
		name: "the schema registry",
		err:  admin.Errorf(errors.Join(admin.ErrInvalidArgument, ErrMisconfigured), "%v", cause),
	}
}

// newClient returns a Client for urls, which must not be empty.
func newClient(urls []string, name string, transport http.RoundTripper, opts ...sr.ClientOpt) *Client {
	httpClient := &http.Client{
		Transport: limitedTransport{transport},
		Timeout:   requestTimeout,
		// A redirect could lead the credentials to another port or to a cleartext connection.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	acceptUnknown := func(r *http.Request) error {
		r.Header.Set(registryspec.AcceptUnknownHeader, "true")
		return nil
	}
	opts = append(opts, sr.PreReq(acceptUnknown))
	// NewClient fails only without a URL or an HTTP client.
	rest, _ := sr.NewClient(append(opts, sr.URLs(urls...), sr.HTTPClient(httpClient), sr.UserAgent("minikafka"))...)
	return &Client{rest: rest, name: name}
}

// String returns a phrase such as "the schema registry at URL". It has no credentials.
func (c *Client) String() string { return c.name }

// limitedTransport applies maxResponseBytes.
type limitedTransport struct{ http.RoundTripper }

func (t limitedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	}
	return resp, err
}

// request describes one call of the REST API.
type request struct {
	method string   // Empty means GET.
	path   []string // Unescaped segments.
	query  url.Values
	body   any
}

// onlyReads is also true for the two POST requests that take a schema to look it up or to check it.
func (r *request) onlyReads() bool {
	isLookup := len(r.path) == 2 && r.path[0] == "subjects"
	isCheck := len(r.path) > 0 && r.path[0] == "compatibility"
	return cmp.Or(r.method, http.MethodGet) == http.MethodGet || r.method == http.MethodPost && (isLookup || isCheck)
}

// flags returns a query in which each name is true.
func flags(names ...string) url.Values {
	query := url.Values{}
	for _, name := range names {
		query.Set(name, "true")
	}
	return query
}

// send decodes the JSON response to r into result, which may be nil.
func (c *Client) send(ctx context.Context, r request, result any) error {
	if c.err != nil {
		return c.err
	}
	if c.isReadOnly && !r.onlyReads() {
		return admin.Errorf(admin.ErrRejected, "%v", properties.ErrReadOnly)
	}
	var path strings.Builder
	for _, segment := range r.path {
		// Such a segment would select another endpoint, such as the global config.
		if segment == "" || segment == "." || segment == ".." {
			return admin.Errorf(admin.ErrInvalidArgument, "invalid subject %q", segment)
		}
		path.WriteString("/" + url.PathEscape(segment))
	}
	ctx = sr.WithParams(ctx, sr.RawParams(r.query))
	return c.categorize(c.retry(ctx, &r, func() error {
		return c.rest.Do(ctx, cmp.Or(r.method, http.MethodGet), path.String(), r.body, result)
	}))
}

// errNoEndpoint accompanies admin.ErrUnavailable if the server does not know the path.
var errNoEndpoint = errors.New("unknown endpoint")

// errStorage accompanies admin.ErrUnavailable for the error code 50001. The built-in registry also returns that in
// place of 404 for what it may have lost.
var errStorage = errors.New("storage error")

// categorize translates an error of package sr.
func (c *Client) categorize(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrNoRegistry) {
		return ErrNoRegistry
	}
	resp, ok := errors.AsType[*sr.ResponseError](err)
	if !ok {
		if urlErr, ok := errors.AsType[*url.Error](err); ok {
			err = urlErr.Err
		}
		switch {
		case errors.Is(err, errPaused):
			return admin.Errorf(errors.Join(admin.ErrUnavailable, errPaused), "%s is unavailable: %v", c, err)
		case errors.Is(err, bearer.ErrUnavailable): // Unlike a denial, an outage leaves the known schemas usable.
			return admin.Errorf(admin.ErrUnavailable, "authentication to %s failed: %v", c, err)
		case errors.Is(err, bearer.ErrNoToken):
			return admin.Errorf(ErrDenied, "authentication to %s failed: %v", c, err)
		}
		return admin.Errorf(admin.ErrUnavailable, "failed to reach %s: %v", c, err)
	}
	message := humanize.Line(cmp.Or(resp.Message, http.StatusText(resp.StatusCode)))
	message = strings.ToValidUTF8(message[:min(len(message), maxMessageBytes)], "")
	switch status := resp.StatusCode; {
	case status == http.StatusUnauthorized:
		return admin.Errorf(ErrDenied, "authentication to %s failed: %s; check %s or bearer.auth.*",
			c, message, UserInfoProperty)
	case status == http.StatusForbidden:
		return admin.Errorf(ErrDenied, "the schema registry denied access: %s", message)
	case status == http.StatusNotFound && resp.ErrorCode/100 == http.StatusNotFound:
		return admin.Errorf(admin.ErrNotFound, "%s", message)
	case status == http.StatusNotFound, status == http.StatusMethodNotAllowed:
		return admin.Errorf(errors.Join(admin.ErrUnavailable, errNoEndpoint),
			"%s %s failed with status %d; check the schema registry's URL", resp.Method, resp.URL, status)
	case status == http.StatusConflict:
		return admin.Errorf(errors.Join(admin.ErrRejected, ErrIncompatible), "%s", message)
	case slices.Contains(
		[]int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity}, status,
	):
		return admin.Errorf(admin.ErrRejected, "the schema registry rejected the request: %s", message)
	}
	category := admin.ErrUnavailable
	if resp.ErrorCode == sr.ErrStoreError.Code {
		category = errors.Join(category, errStorage)
	}
	return admin.Errorf(category, "%s is unavailable (status %d): %s", c, resp.StatusCode, message)
}

// IsLookupFailure reports whether err leaves it unknown if a schema exists: the registry is
// unavailable, has denied access, or was not asked.
func IsLookupFailure(err error) bool {
	return errors.Is(err, admin.ErrUnavailable) || errors.Is(err, ErrDenied) ||
		errors.Is(err, ErrMisconfigured) || errors.Is(err, errTooManyMisses)
}

// MayBeDecodable reports whether data that failed to decode with err may nevertheless be valid, so that the result
// of a filter is unknown. It is false if the registry has no such schema or the data does not match it.
func MayBeDecodable(err error) bool {
	return IsLookupFailure(err) || errors.Is(err, ErrNoRegistry) || errors.Is(err, schemaformat.ErrTooLarge) ||
		errors.Is(err, errIncompleteSample)
}

func ignoreNotFound(err error) error {
	if errors.Is(err, admin.ErrNotFound) {
		return nil
	}
	return err
}

func wrapf(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), err)
}
