package testapi

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
	"unicode/utf8"

	"minikafka/broker/internal/httpserver"
	"minikafka/config"
	"minikafka/internal/lib/textfile"
)

// operations returns the endpoints of k by their http.ServeMux patterns.
func (k *Kit) operations() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		// Share a broker between tests.
		"/reset": serveAction(k, func(ctx context.Context, _ struct{}) error { return k.Reset(ctx) }),

		// Arrange and observe records.
		"/create-topic":    serveAction(k, k.CreateTopic),
		"/seed":            serveRecords(k, k.Seed),
		"/records":         serveRecords(k, k.Records),
		"/await-records":   serveRecords(k, k.AwaitRecords),
		"/await-caught-up": serveAction(k, k.AwaitCaughtUp),
		"/compact":         serveAction(k, k.Compact),

		// Observe and disturb groups.
		"/await-assigned": serveAction(k, k.AwaitAssigned),
		"/rebalance":      serveRule(k, k.Rebalance),
		"/evict":          serveQuery(k, k.Evict),
		"/fail-commit":    serveRule(k, k.FailCommit),
		"/replay":         serveRule(k, k.Replay),

		// Test a running application.
		"/group-test/input": serveQuery(k, k.ChooseInput),
		"POST /group-test":  k.serveGroupTest,

		// Disturb requests, partitions and the clock.
		"/faults":             k.serveFaults,
		"DELETE /faults/{id}": k.serveRemoveFault,
		"/lose-ack":           serveRule(k, k.LoseAck),
		"/reject":             serveRule(k, k.Reject),
		"/await-fault":        serveQuery(k, k.AwaitFault),
		"/check-faults":       serveQuery(k, k.CheckFaults),
		"/move-leader":        serveQuery(k, k.MoveLeader),
		"/clock":              k.serveClock,

		// Describe the brokers and their clients.
		"/findings": k.serveFindings,
		"/info":     k.serveInfo,
	}
}

// Mount registers the endpoints of k on mux. If k is nil, they respond with 403 Forbidden.
func (k *Kit) Mount(mux *http.ServeMux) {
	for pattern, serve := range k.operations() {
		if k == nil {
			serve = serveDisabled
		}
		mux.HandleFunc(pattern, serve)
	}
	mux.HandleFunc("POST /nodes/{id}/{action}", rejectNodeAction)
}

// rejectNodeAction responds where nothing could start a node again. The development mode serves the path
// itself.
func rejectNodeAction(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "a node cannot be killed, stopped or started through its own HTTP port; "+
		"use the control port of minikafka dev (8079 by default)", http.StatusConflict)
}

// Handler returns the endpoints of k for a caller in the same process. It checks no access.
func (k *Kit) Handler() http.Handler {
	mux := http.NewServeMux()
	k.Mount(mux)
	return mux
}

func serveDisabled(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "test API is disabled on this port; restart the broker with --override "+
		config.HTTPTestAPIEnable.Name()+"=true (in a container: -e KAFKA_MINIKAFKA_HTTP_TEST_API_ENABLE=true). "+
		"Without that, only minikafka dev serves it: on its control port (8079 by default), "+
		"unless it is secured or runs in a container", http.StatusForbidden)
}

const (
	// defaultTimeout limits an operation whose request has no timeoutMs.
	defaultTimeout    = 30 * time.Second
	maxTimeout        = time.Hour
	maxBodyBytes      = 64 << 20
	maxDiscardedBytes = 4 * maxBodyBytes
	bodyName          = "the body"
	// controllerTimeout is the timeout of one request to the controller.
	controllerTimeout = 10 * time.Second
)

// serveQuery returns the endpoint of an operation with a result.
func serveQuery[Request, Response any](k *Kit, do func(context.Context, Request) (Response, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var response Response
		succeeded := runOperation(k, w, r, func(ctx context.Context, req Request) (err error) {
			response, err = do(ctx, req)
			return err
		})
		if succeeded {
			httpserver.WriteJSON(w, http.StatusOK, response)
		}
	}
}

// serveAction returns the endpoint of an operation without a result.
func serveAction[Request any](k *Kit, do func(context.Context, Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if runOperation(k, w, r, do) {
			w.WriteHeader(http.StatusNoContent)
		}
	}
}

// runOperation calls do with the decoded body of a POST request, and reports whether it succeeded. If not,
// it has written the error, with the findings after a timeout.
func runOperation[Request any](
	k *Kit, w http.ResponseWriter, r *http.Request, do func(context.Context, Request) error,
) bool {
	if r.Method != http.MethodPost {
		http.Error(w, "method must be POST", http.StatusMethodNotAllowed)
		return false
	}
	var req Request
	timeout, err := readRequest(r, &req)
	if err != nil {
		http.Error(w, "invalid request: "+err.Error(), http.StatusBadRequest)
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	err = do(ctx, req)
	if err == nil {
		return true
	}

	message := err.Error()
	if errors.As(err, new(timeoutError)) {
		if report, err := k.Findings(time.Time{}); err == nil {
			message += "\n\n" + report
		}
	}
	http.Error(w, message, httpStatus(err))
	return false
}

// readRequest decodes a body that is empty or a JSON object, and returns its field timeoutMs or the
// default. It rejects unknown fields, so that a typo cannot make a test pass.
func readRequest[Request any](r *http.Request, into *Request) (timeout time.Duration, err error) {
	// Most clients read the response only after they have sent the whole body, and would see a broken connection.
	defer func() { _, _ = io.CopyN(io.Discard, r.Body, maxDiscardedBytes) }()
	// The body is read first, because the time to parse it would count against the read deadline.
	body, err := readBody(r)
	if err != nil || len(bytes.TrimSpace(body)) == 0 {
		return defaultTimeout, err
	}
	var fields struct {
		Request   Request        `json:",embed"`
		TimeoutMs jsontext.Value `json:"timeoutMs"`
	}
	err = json.Unmarshal(body, &fields,
		jsontext.AllowDuplicateNames(true), json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true))
	semantic, isSemantic := errors.AsType[*json.SemanticError](err)
	switch invalid, isInvalid := errors.AsType[invalidError](err); {
	case isInvalid:
		return 0, invalid
	case isSemantic && errors.Is(err, json.ErrUnknownName):
		return 0, fmt.Errorf("unknown field %q", semantic.JSONPointer.LastToken())
	case isSemantic && semantic.JSONPointer != "":
		return 0, fmt.Errorf("field %q must be of the type %v", semantic.JSONPointer[1:], semantic.GoType)
	case err != nil:
		return 0, fmt.Errorf("the body must be a JSON object: %w", err)
	}
	*into = fields.Request
	return parseTimeout(fields.TimeoutMs)
}

// readBody returns the text of a request. It does not copy the usual body, which may have many megabytes.
func readBody(r *http.Request) (body []byte, err error) {
	switch {
	case r.ContentLength > maxBodyBytes:
		err = textfile.TooLarge(bodyName, maxBodyBytes)
	case r.ContentLength <= 0: // The body is chunked, or the request is from within the process.
		body, err = textfile.ReadAllBytes(bodyName, r.Body, maxBodyBytes)
	default:
		body = make([]byte, r.ContentLength)
		_, err = io.ReadFull(r.Body, body)
	}
	if err != nil {
		return nil, err
	}
	if bytes.HasPrefix(body, []byte(`{"`)) && utf8.Valid(body) {
		return body, nil
	}
	return textfile.Decode(bodyName, body)
}

// parseTimeout converts the JSON of timeoutMs, which is nil if the field is absent.
func parseTimeout(text []byte) (time.Duration, error) {
	if text == nil || string(text) == "null" {
		return defaultTimeout, nil
	}
	var millis int64
	if json.Unmarshal(text, &millis) != nil || millis <= 0 || millis > maxTimeout.Milliseconds() {
		return 0, fmt.Errorf("timeoutMs must be an integer from 1 to %d", maxTimeout.Milliseconds())
	}
	return time.Duration(millis) * time.Millisecond, nil
}
