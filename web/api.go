package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// answer is what a request to the API does: it returns what is written as JSON.
type answer func(ctx context.Context, c *Cluster, r *http.Request) (any, error)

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
		over, ok := c.asking.await(ctx, map[string]int{"all": requestsAtOnce, who.name(r): requestsOfOne})
		if !ok {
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
	p := asProblem(err)
	write(w, p.status, struct {
		Error string `json:"error"`
	}{p.text})
}

func asProblem(err error) *problem {
	if p := new(problem); errors.As(err, &p) {
		return p
	}
	code := new(kerr.Error)
	switch known := errors.As(err, &code); {
	case known && isRefusal(code):
		return &problem{http.StatusForbidden, code.Message + ": no ACL allows it for this user"}
	case known && (code.Code == kerr.UnknownTopicOrPartition.Code || code.Code == kerr.GroupIDNotFound.Code):
		return &problem{http.StatusNotFound, code.Message + ": " + code.Description}
	case known:
		return &problem{http.StatusBadGateway, code.Message + ": " + code.Description}
	case errors.Is(err, context.DeadlineExceeded):
		return &problem{http.StatusGatewayTimeout, "no answer from the brokers in time: one may be starting or away"}
	}
	return &problem{http.StatusBadGateway, err.Error()}
}

// IsMissing says that an error is about something that does not exist.
func IsMissing(err error) bool { return err != nil && asProblem(err).status == http.StatusNotFound }

func isRefusal(err *kerr.Error) bool {
	switch err.Code {
	case kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code,
		kerr.TransactionalIDAuthorizationFailed.Code:
		return true
	}
	return false
}

// whole is err, unless some brokers have answered: their part is shown.
func whole(err error) error {
	if shards := new(kadm.ShardErrors); errors.As(err, &shards) && !shards.AllFailed {
		return nil
	}
	return err
}

// message is the text of a part's own error; "" for none.
func message(err error) string {
	if err == nil {
		return ""
	}
	return asProblem(err).text
}

// page is a part of a list: ?offset=0&limit=50.
type page struct{ offset, limit int }

const (
	defaultPage = 50
	maxPage     = 500
)

func pageOf(q url.Values) (page, error) {
	offset, err := number(q, "offset", 0, 0, 1<<31-1)
	if err != nil {
		return page{}, err
	}
	limit, err := number(q, "limit", defaultPage, 1, maxPage)
	return page{int(offset), int(limit)}, err
}

// cut is the page of a list, never nil: that would be null in JSON.
func cut[T any](p page, all []T) []T {
	from := min(p.offset, len(all))
	return append([]T{}, all[from:min(from+p.limit, len(all))]...)
}

// number is a query's parameter between two bounds.
func number(q url.Values, name string, otherwise, least, most int64) (int64, error) {
	if !q.Has(name) {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(q.Get(name), 10, 64)
	if err != nil || n < least || n > most {
		return 0, problemf(http.StatusBadRequest, "%s=%s: it has to be a number from %d to %d", name, q.Get(name), least, most)
	}
	return n, nil
}
