package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
)

// answer is what a request to the API does: it returns what is written as JSON.
type answer func(ctx context.Context, c *clusterClient, r *http.Request) (any, error)

// routes is the table of the API.
func (c *Console) routes() map[string]answer {
	return map[string]answer{
		"GET /api/v1/cluster":                 overview,
		"GET /api/v1/brokers/{broker}":        describeBroker,
		"GET /api/v1/topics":                  listTopics,
		"GET /api/v1/topics/{topic}":          describeTopic,
		"GET /api/v1/topics/{topic}/messages": readMessages,
		"GET /api/v1/topics/{topic}/why":      whyTopic,
		"GET /api/v1/groups/{group}/why":      whyGroup,
		"GET /api/v1/groups":                  listGroups,
		"GET /api/v1/groups/{group}":          describeGroup,
		"GET /api/v1/connections":             c.listConnections,
		"GET /api/v1/users":                   listUsers,
		"GET /api/v1/acls":                    listRules,
		"GET /api/v1/quotas":                  listQuotas,
	}
}

// problem is an error with the HTTP status that it has.
type problem struct {
	status int
	text   string
}

func (p *problem) Error() string { return p.text }

func problemf(status int, format string, args ...any) error {
	return &problem{status, fmt.Sprintf(format, args...)}
}

// api checks who asks, and gives him his client for a time.
func (c *Console) api(do answer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, err := c.visitor(r)
		if err != nil {
			fail(w, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestTime)
		defer cancel()
		over, err := c.asking.Acquire(ctx, who.name(r))
		if err != nil {
			fail(w, problemf(http.StatusServiceUnavailable, "the console is busy with other requests, or with %d of yours: try again", requestsOfOne))
			return
		}
		defer over()
		// A client that reads slowly holds up others, so it is cut off. An error: there is no connection, as in some tests.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(requestTime + answerTime))
		client, done, err := c.connect(who)
		if err != nil {
			fail(w, err)
			return
		}
		defer done()
		result, err := do(ctx, client, r)
		if who.user != "" && errors.Is(err, kerr.SaslAuthenticationFailed) { // the client had to connect anew
			c.logOut(w, r, problemf(http.StatusUnauthorized, "%s has another password now, or none: log in again", who.user))
			return
		}
		if err != nil {
			fail(w, err)
			return
		}
		write(w, http.StatusOK, result)
	})
}

func write(w http.ResponseWriter, status int, body any) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false) // no browser takes this for HTML, and people read it
	_ = encoder.Encode(body)     // an error is the peer's: he has gone
}

func fail(w http.ResponseWriter, err error) {
	write(w, httpStatus(err), struct {
		Error string `json:"error"`
	}{admin.ErrorMessage(err)})
}

// httpStatus returns the HTTP status code for err.
func httpStatus(err error) int {
	switch httpErr := new(problem); {
	case errors.As(err, &httpErr):
		return httpErr.status
	case errors.Is(err, admin.ErrInvalidArgument):
		return http.StatusBadRequest
	case admin.IsAuthorizationError(err):
		return http.StatusForbidden
	case admin.IsNotFound(err):
		return http.StatusNotFound
	case errors.Is(err, admin.ErrRejected):
		return http.StatusConflict
	case errors.Is(err, admin.ErrUnavailable):
		return http.StatusServiceUnavailable
	case errors.Is(err, context.DeadlineExceeded) && !errors.As(err, new(*kerr.Error)):
		return http.StatusGatewayTimeout
	}
	return http.StatusBadGateway
}
