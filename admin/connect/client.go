// Package connect is the Kafka Connect client of the CLI and the console. It reads the state of connectors, and
// restarts, pauses and resumes them. It uses only the part of the REST API that Apache Kafka 2.8 has.
//
// A worker returns the passwords of its connectors in cleartext. No exported value and no error of this package
// has them; see secrets.go. Errors unwrap to a category of package admin.
package connect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"minikafka/admin"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
)

// The client properties for Kafka Connect. TLS is configured by the ssl.* properties with PropertyPrefix.
const (
	PropertyPrefix   = "connect."
	URLProperty      = PropertyPrefix + "url"
	UserInfoProperty = PropertyPrefix + "basic.auth.user.info" // USER:PASSWORD.
)

const (
	// ReadTimeout bounds the reading of connectors, which a worker serves from its memory.
	ReadTimeout           = 5 * time.Second
	maxResponseBytes      = 32 << 20
	maxConcurrentRequests = 8
)

// Client sends requests to one worker, which responds for its whole Connect cluster. It caches nothing and is safe
// for concurrent use.
type Client struct {
	http       *http.Client
	url        string
	user       *url.Userinfo // Nil without basic authentication.
	isReadOnly bool
}

// New returns a Client for the worker at URLProperty. It uses neither the credentials nor the TLS settings of the
// Kafka connection. It sends no request.
func New(props properties.Properties) (*Client, error) {
	urls, user, err := properties.ParseURLs(props[URLProperty])
	if err != nil {
		return nil, fmt.Errorf("invalid Kafka Connect URL: %w", err)
	}
	if len(urls) > 1 {
		return nil, errors.New("invalid Kafka Connect URL: name one worker, which responds for its whole cluster")
	}
	if userInfo := props[UserInfoProperty]; user == nil && userInfo != "" {
		name, password, ok := strings.Cut(userInfo, ":")
		if !ok {
			return nil, fmt.Errorf("invalid %s: must be USER:PASSWORD", UserInfoProperty)
		}
		user = url.UserPassword(name, password)
	}
	transport, err := props.HTTPTransport(PropertyPrefix, maxConcurrentRequests)
	if err != nil {
		return nil, err
	}
	client := &http.Client{
		Transport: transport,
		// A redirect could lead the credentials to another port or to a cleartext connection.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &Client{http: client, url: urls[0], user: user, isReadOnly: props.IsReadOnly()}, nil
}

// IsProperty reports whether a client property configures Kafka Connect.
func IsProperty(name string) bool { return strings.HasPrefix(name, PropertyPrefix) }

// String returns a phrase such as "Kafka Connect at URL". It has no credentials.
func (c *Client) String() string { return "Kafka Connect at " + c.url }

// Pause asks the workers to pause a connector and its tasks. It returns before they have paused.
func (c *Client) Pause(ctx context.Context, of *Connector) error {
	return c.call(ctx, http.MethodPut, of, "/pause", nil)
}

// Resume asks the workers to resume a paused or stopped connector. It returns before it runs.
func (c *Client) Resume(ctx context.Context, of *Connector) error {
	return c.call(ctx, http.MethodPut, of, "/resume", nil)
}

// RestartTask restarts one task of a connector.
func (c *Client) RestartTask(ctx context.Context, of *Connector, task int) error {
	return c.call(ctx, http.MethodPost, of, "/tasks/"+strconv.Itoa(task)+"/restart", nil)
}

// Restart restarts a connector and its failed tasks. It does not use the parameter includeTasks (KIP-745), which
// workers before 3.0 ignore.
func (c *Client) Restart(ctx context.Context, of *Connector) error {
	// The tasks come first. A restarted connector can cause a rebalance, during which workers reject requests.
	var restarts errgroup.Group
	restarts.SetLimit(maxConcurrentRequests)
	for _, t := range of.Tasks {
		if t.State == Failed {
			restarts.Go(func() error { return c.RestartTask(ctx, of, t.ID) })
		}
	}
	if err := restarts.Wait(); err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, of, "/restart", nil)
}

// call sends a request for path, below the URL of a connector or, if of is nil, of the worker. It decodes the JSON
// response into result, which may be nil.
func (c *Client) call(ctx context.Context, method string, of *Connector, path string, result any) error {
	if c.isReadOnly && method != http.MethodGet {
		return admin.Errorf(admin.ErrRejected, "%v", properties.ErrReadOnly)
	}
	if of != nil {
		if of.Name == "" || of.Name == "." || of.Name == ".." { // Such a segment would select another endpoint.
			return admin.Errorf(admin.ErrInvalidArgument, "Kafka Connect has no URL for a connector named %q", of.Name)
		}
		path = "/connectors/" + url.PathEscape(of.Name) + path
	}
	req, err := http.NewRequestWithContext(ctx, method, c.url+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json")
	if c.user != nil {
		password, _ := c.user.Password()
		req.SetBasicAuth(c.user.Username(), password)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return c.transportError(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxResponseBytes))
	switch {
	case err != nil:
		return c.transportError(err)
	case resp.StatusCode >= http.StatusMultipleChoices:
		return c.statusError(resp.StatusCode, body, of)
	case result != nil && json.Unmarshal(body, result) != nil: // The decoder's error can quote the body.
		return c.notWorkerError()
	}
	return nil
}

func (c *Client) notWorkerError() error {
	return admin.Errorf(admin.ErrUnavailable, "%s does not respond like a Kafka Connect worker; check the URL", c.url)
}

func (c *Client) transportError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return admin.Errorf(admin.ErrUnavailable, "%s did not respond in time", c)
	}
	if errors.As(err, new(*http.MaxBytesError)) {
		return admin.Errorf(admin.ErrUnavailable, "the response of %s exceeds %s", c, humanize.Bytes(maxResponseBytes))
	}
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		err = urlErr.Err
	}
	return admin.Errorf(admin.ErrUnavailable, "failed to reach %s: %v", c, err)
}

// statusError describes an error response. It quotes the worker's message only if it knows the secrets that the
// message may have, which are those of the connector of.
func (c *Client) statusError(status int, body []byte, of *Connector) error {
	message := http.StatusText(status)
	var response struct{ Message string }
	if of != nil && json.Unmarshal(body, &response) == nil && response.Message != "" {
		message = summarize(newRedactor(of.config).redact(response.Message))
	}
	switch {
	case status == http.StatusUnauthorized:
		return admin.Errorf(admin.ErrRejected, "authentication to %s failed; check %s", c, UserInfoProperty)
	case status >= http.StatusInternalServerError:
		return admin.Errorf(admin.ErrUnavailable, "%s failed (status %d): %s", c, status, message)
	case of == nil && (status == http.StatusNotFound || status < http.StatusBadRequest):
		return c.notWorkerError()
	case of != nil && status == http.StatusBadRequest && strings.Contains(of.Name, "/"):
		return admin.Errorf(admin.ErrRejected, "%s rejected the request: %s; newer workers accept no URL for a name "+
			"with a slash, so create the connector under another name", c, message)
	case status == http.StatusNotFound:
		return admin.Errorf(admin.ErrNotFound, "%s: %s", c, message)
	}
	return admin.Errorf(admin.ErrRejected, "%s rejected the request (status %d): %s", c, status, message)
}
