package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"minikafka/broker"
)

const (
	defaultTimeout = time.Minute
	// maxOperationTimeout is the highest timeoutMs that the test API accepts.
	maxOperationTimeout = time.Hour
	// responseGrace is the time that the test API gets to report its own timeout.
	responseGrace = 10 * time.Second
)

// Fields is the JSON object of a request to the test API. A nil value means that the field is absent.
type Fields = map[string]any

// testAPI is the address of a test kit, in this process or in another one.
type testAPI struct {
	url  string
	send func(*http.Request) (*http.Response, error)
}

// newLocalTestAPI returns the API of a kit in this process. It needs no HTTP listener.
func newLocalTestAPI(kit *broker.TestKit) testAPI {
	handler := sync.OnceValue(kit.Handler)
	return testAPI{send: func(r *http.Request) (*http.Response, error) {
		recorder := httptest.NewRecorder()
		handler().ServeHTTP(recorder, r)
		return recorder.Result(), nil
	}}
}

// Attach returns the fixtures of the test API at a base URL. A timeout of 0 means the default.
func Attach(t testing.TB, url string, timeout time.Duration) Fixtures {
	// The broker may stop before the process, and a proxy would not count as a local client.
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	api := testAPI{url: strings.TrimSuffix(url, "/"), send: client.Do}
	return Fixtures{T: t, api: api, timeout: cmp.Or(timeout, defaultTimeout)}
}

// Call runs the operation POST path of the test kit within the fixtures' timeout, and decodes its result
// into response, which may be nil. It fails the test on error.
func (f Fixtures) Call(path string, request Fields, response any) {
	f.T.Helper()
	body := Fields{"timeoutMs": max(1, min(f.timeout, maxOperationTimeout).Milliseconds())}
	maps.Copy(body, request)
	if err := f.Send(http.MethodPost, path, body, response); err != nil {
		// The findings follow an empty line. A failed test logs them in any case.
		message, _, _ := strings.Cut(err.Error(), "\n\n")
		f.T.Fatalf("brokertest: %s", message)
	}
}

// Send sends any request to the test API. request and response may be nil. A response of type *string
// receives the body as it is. If the API rejects the request, the error has its message.
func (f Fixtures) Send(method, path string, request, response any) (err error) {
	var body []byte
	if request != nil {
		body, err = json.Marshal(request)
		if err != nil {
			return fmt.Errorf("invalid request to %s: %w", path, err)
		}
	}
	// The test's context is already canceled when its cleanup functions run.
	ctx, cancel := context.WithTimeout(context.Background(), f.timeout+responseGrace)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, f.api.url+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	packed, isPacked := response.(*packedRecords)
	if isPacked {
		req.Header.Set("Accept", packedMediaType)
	}
	resp, err := f.api.send(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()

	body, err = io.ReadAll(resp.Body)
	text, isText := response.(*string)
	switch {
	case err != nil:
		return err
	case resp.StatusCode >= http.StatusMultipleChoices:
		return errors.New(strings.TrimSpace(string(body)))
	case isPacked:
		return packed.parse(body)
	case isText:
		*text = string(body)
	case response != nil:
		return json.Unmarshal(body, response)
	}
	return nil
}
