package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/kclient"
)

// handlerFunc handles an API request and returns the value to encode as the JSON response.
type handlerFunc func(ctx context.Context, c *clusterClient, r *http.Request) (any, error)

// queryRoute is the handler of a read-only request, with the query parameters that it reads.
type queryRoute struct {
	handle     handlerFunc
	parameters parameters
}

func (q queryRoute) run(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	if err := q.parameters.prepare(r); err != nil {
		return nil, err
	}
	return q.handle(ctx, c, r)
}

// queryRoutes returns the read-only API handlers by URL pattern.
func (c *Console) queryRoutes() map[string]queryRoute {
	return map[string]queryRoute{
		"GET /api/v1/cluster":                    {handleOverview, noParameters},
		"GET /api/v1/quorum":                     {handleDescribeQuorum, listParameters},
		"GET /api/v1/losses":                     {handleListLosses, listParameters},
		"GET /api/v1/brokers/{broker}":           {handleDescribeBroker, noParameters},
		"GET /api/v1/brokers/{broker}/configs":   {handleBrokerConfigs, noParameters},
		"GET /api/v1/topic-configs":              {handleTopicConfigDefinitions, noParameters},
		"GET /api/v1/topics/{topic}/configs":     {handleTopicConfigs, noParameters},
		"GET /api/v1/transactions":               {handleListTransactions, listParameters + "state "},
		"GET /api/v1/transactions/hanging":       {handleListHangingTransactions, listParameters + "minAgeMs "},
		"GET /api/v1/topics":                     {handleListTopics, listParameters + "internal idle lastWrite "},
		"GET /api/v1/topic-groups":               {handleTopicGroups, noParameters},
		"GET /api/v1/topics/{topic}":             {handleDescribeTopic, noParameters},
		"GET /api/v1/topics/{topic}/consumers":   {handleListTopicConsumers, listParameters},
		"GET /api/v1/topics/{topic}/messages":    {handleListMessages, pageParameters},
		"GET /api/v1/topics/{topic}/cells":       {handleReadCells, "at select paths decode schemaContext "},
		"GET /api/v1/topics/{topic}/diagnostics": {handleTopicDiagnostics, noParameters},
		"GET /api/v1/topics/{topic}/sample":      {handleTopicSample, listParameters},
		"GET /api/v1/topics/{topic}/trace":       {handleRecordTrace, "partition offset "},
		"GET /api/v1/groups/{group}/timeline":    {handleGroupTimeline, "limit windowMs traffic "},
		"GET /api/v1/groups/{group}/diagnostics": {handleGroupDiagnostics, noParameters},
		"GET /api/v1/groups/{group}/forecast":    {c.handleGroupForecast, noParameters},
		"GET /api/v1/groups/{group}/delivery":    {handleShareDelivery, noParameters},
		"GET /api/v1/groups":                     {handleListGroups, listParameters + "state "},
		"GET /api/v1/groups/{group}":             {handleDescribeGroup, noParameters},
		"GET /api/v1/flow":                       {handleFlow, "filter offset limit "},
		"GET /api/v1/history":                    {handleHistory, "broker topic group "},
		"GET /api/v1/events":                     {handleEvents, noParameters},
		"GET /api/v1/schemas":                    {handleListSchemas, subjectListParameters},
		"GET /api/v1/schemas/{subject}":          {handleDescribeSubject, "version compare "},
		"GET /api/v1/schemas/{subject}/example":  {handleSchemaExample, "message topic isKey "},
		"GET /api/v1/schema-config":              {handleDefaultCompatibility, noParameters},
		"GET /api/v1/connectors":                 {c.handleListConnectors, listParameters + "failed group "},
		"GET /api/v1/connectors/{connector}":     {c.handleDescribeConnector, noParameters},
		"GET /api/v1/mirrors":                    {handleListMirrors, listParameters},
		"GET /api/v1/mirrors/{mirror}":           {handleDescribeMirror, noParameters},
		"GET /api/v1/balance":                    {handleBalanceStatus, noParameters},
		"GET /api/v1/balance/plan":               {handleBalancePlan, "decommission "},
		"GET /api/v1/backups":                    {handleBackups, noParameters},
		"GET /api/v1/locks":                      {handleListLocks, listParameters},
		"GET /api/v1/connections":                {c.handleListConnections, listParameters},
		"GET /api/v1/users":                      {handleListUsers, listParameters},
		"GET /api/v1/acls":                       {handleListACLs, listParameters},
		"GET /api/v1/acls/default":               {handleGetDefaultAccess, noParameters},
		"GET /api/v1/quotas":                     {handleListQuotas, listParameters},
	}
}

// httpError is an error with an HTTP status code.
type httpError struct {
	status  int
	message string
}

func (p *httpError) Error() string { return p.message }

func httpErrorf(status int, format string, args ...any) error {
	return &httpError{status, fmt.Sprintf(format, args...)}
}

// apiHandler wraps handle with caller identification, concurrency limits and timeouts, and passes
// it the caller's Kafka client.
func (c *Console) apiHandler(handle handlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := c.identifyCaller(r)
		if err != nil {
			writeError(w, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		releasePermit, err := c.limiterFor(r).Acquire(ctx, caller.limiterKey(r))
		if err != nil {
			writeError(w, httpErrorf(http.StatusServiceUnavailable,
				"too many concurrent console requests (limit %d per caller); retry later",
				maxRequestsPerCaller))
			return
		}
		defer releasePermit()
		// Set a write deadline, because a client that reads slowly counts toward the concurrent
		// request limit and delays other requests. SetWriteDeadline fails only without a
		// connection, as in some tests.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(requestTimeout + responseWriteTimeout))
		client, release, err := c.acquireClient(caller)
		if err != nil {
			writeError(w, err)
			return
		}
		defer release()
		var result any
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			result, err = handleQuery(ctx, handle, client, r)
		} else {
			result, err = handle(ctx, client, r)
			// Another broker may have handled the Kafka request, and audited it with this node's address.
			if !isSet(r, "check") {
				c.audit(
					clientHost(r), caller.user, "Console request", "method", r.Method, "path", r.URL.Path, "error",
					admin.ErrorMessage(err),
				)
			}
		}
		// The Kafka client reconnected with an outdated password.
		if caller.user != "" && errors.Is(err, kerr.SaslAuthenticationFailed) {
			c.closeSessionOf(r, reasonRevoked)
			writeError(w, credentialsChangedError(caller.user))
			return
		}
		if err != nil {
			writeError(w, err)
			return
		}
		writeResult(w, http.StatusOK, result, client.Gaps())
	})
}

// handleQuery calls the handler of a read-only request, and repeats the call if a connection failed.
//
// The Kafka client sends a request that any broker can serve to the next broker of a rotation, which
// concurrent requests share. If a broker is down and is selected twice in succession, the client abandons
// the request without trying the other brokers.
func handleQuery(ctx context.Context, handle handlerFunc, c *clusterClient, r *http.Request) (result any, _ error) {
	policy := kclient.Policy{
		RetryIf: func(err error) bool {
			op, ok := errors.AsType[*net.OpError](err)
			return ok && op.Op == "dial" && !op.Timeout()
		},
		MaxAttempts: 3, MaxElapsed: retryTimeout,
	}
	err := kclient.Retry(ctx, policy, func(ctx context.Context) (err error) {
		c.ClearGaps()
		result, err = handle(ctx, c, r)
		return err
	})
	return result, err
}

func writeJSON(w http.ResponseWriter, status int, body any) { writeResult(w, status, body, nil) }

// writeResult writes body with the description of its gaps.
func writeResult(w http.ResponseWriter, status int, body any, gaps admin.Gaps) {
	// Browsers do not parse this response as HTML, so it needs no escaping.
	text, err := gaps.EncodeJSON(body)
	if err != nil {
		writeError(w, httpErrorf(http.StatusInternalServerError, "failed to encode the response: %v", err))
		return
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	// A write error means that the client disconnected.
	_, _ = w.Write(text) //nolint:gosec,nolintlint // Browsers do not render JSON. The finding varies between runs.
}

type errorResponse struct {
	Error string `json:"error"`
	// Effects is set if the change needs the caller's consent.
	Effects admin.Effects `json:"effects,omitempty"`
	// IsOutcomeUnknown is true if the change may have been made.
	IsOutcomeUnknown bool `json:"outcomeUnknown,omitempty"`
}

func writeError(w http.ResponseWriter, err error) {
	if errors.Is(err, admin.ErrNeedsForce) {
		err = fmt.Errorf("%w; only the minikafka command can override this, with --force", err)
	}
	resp := errorResponse{Error: admin.ErrorMessage(err)}
	if refused, ok := errors.AsType[*admin.RefusedError](err); ok {
		resp.Error = describeRefusal(refused.Effects)
		resp.Effects = refused.Effects
	}
	if errors.As(err, new(unknownOutcomeError)) {
		resp.Error = "it is unknown whether the change was made: " + resp.Error
		resp.IsOutcomeUnknown = true
	}
	writeJSON(w, httpStatus(err), resp)
}

// httpStatus returns the HTTP status code for err.
func httpStatus(err error) int {
	switch httpErr := new(httpError); {
	case errors.As(err, &httpErr):
		return httpErr.status
	case errors.Is(err, admin.ErrInvalidArgument):
		return http.StatusBadRequest
	case admin.IsAuthorizationError(err), errors.Is(err, schema.ErrDenied):
		return http.StatusForbidden
	case kclient.IsUnsupported(err):
		return http.StatusNotImplemented
	case admin.IsNotFound(err), errors.Is(err, schema.ErrNoRegistry):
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

// ReadRoutes returns the sorted URL patterns of the API endpoints that read from the cluster.
func ReadRoutes() []string {
	patterns := slices.Collect(maps.Keys(new(Console).queryRoutes()))
	return slices.Sorted(slices.Values(slices.AppendSeq(patterns, maps.Keys(streamRoutes()))))
}
