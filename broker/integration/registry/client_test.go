package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/brokermetrics"
	"minikafka/broker/brokerregistry"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testcluster"
)

const (
	enabled = "minikafka.schema.registry.listeners=127.0.0.1:0"
	// hangTimeout only detects hangs.
	hangTimeout = 2 * time.Minute
	pollPeriod  = 20 * time.Millisecond
)

func starter() testcluster.Starter {
	s := testcluster.WithoutTasksOrFsync()
	s.SchemaRegistry, s.Metrics = brokerregistry.New, brokermetrics.New
	s.InternalPartitions = 3
	return s
}

// client sends requests to one registry.
type client struct {
	t    testing.TB
	url  string
	http *http.Client
	// prepare, if not nil, modifies each request.
	prepare func(*http.Request)
}

func newClient(t testing.TB, b *testcluster.Broker) client {
	transport := &http.Transport{MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	return client{t: t, url: b.SchemaRegistryURL(), http: &http.Client{Transport: transport}}
}

// overKafka returns a client that sends its requests over the Kafka protocol.
func overKafka(t testing.TB, to kmsg.Requestor) client {
	return client{t: t, url: registryspec.BaseURL, http: &http.Client{Transport: kclient.RegistryTransport{Client: to}}}
}

type response struct {
	status int // 0 if there was no response.
	body   string
}

// code returns the error code of the response, or its status if it has none.
func (r response) code() int {
	var e struct {
		Code int `json:"error_code"`
	}
	if r.status == http.StatusOK || json.Unmarshal([]byte(r.body), &e) != nil {
		return r.status
	}
	return e.Code
}

func (r response) isOutage() bool { return r.status == 0 || r.status >= http.StatusInternalServerError }

// try sends a request such as "GET /subjects" once. Any goroutine may call it.
func (c client) try(request, body string) response {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(context.Background(), method, c.url+path, strings.NewReader(body))
	if err != nil {
		return response{body: err.Error()}
	}
	req.Header.Set("Content-Type", registryspec.ContentType)
	req.Header.Set(registryspec.AcceptUnknownHeader, "true")
	if c.prepare != nil {
		c.prepare(req)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return response{body: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{resp.StatusCode, string(data)}
}

// do is like try, but waits for the end of an outage, as clients do.
func (c client) do(request, body string) response {
	r := c.try(request, body)
	for deadline := time.Now().Add(hangTimeout); r.isOutage() && time.Now().Before(deadline); {
		time.Sleep(pollPeriod)
		r = c.try(request, body)
	}
	return r
}

// ok returns the body of a request that must succeed.
func (c client) ok(request, body string) string {
	c.t.Helper()
	r := c.do(request, body)
	require.Equal(c.t, http.StatusOK, r.status, "%s: %s", request, r.body)
	return r.body
}

// fails returns the body of a request that must fail with a code below 500 or 50000.
func (c client) fails(code int, request, body string) string {
	c.t.Helper()
	r := c.do(request, body)
	require.Equal(c.t, code, r.code(), "%s: %s", request, r.body)
	require.Equal(c.t, fmt.Sprint(code)[:3], fmt.Sprint(r.status))
	return r.body
}

func (c client) expect(request, body, want string) {
	c.t.Helper()
	require.JSONEq(c.t, want, c.ok(request, body), request)
}

func (c client) register(subject, body string) int {
	c.t.Helper()
	return decodeVersion(c.ok("POST /subjects/"+subject+"/versions", body)).ID
}

// purge deletes a subject permanently.
func (c client) purge(subject string) {
	c.t.Helper()
	c.ok("DELETE /subjects/"+subject, "")
	c.ok("DELETE /subjects/"+subject+"?permanent=true", "")
}

type versionBody struct {
	ID, Version           int
	Subject, Schema, GUID string
	SchemaType            string
	Metadata              json.RawMessage
}

func decodeVersion(body string) (v versionBody) {
	_ = json.Unmarshal([]byte(body), &v)
	return v
}

func quote(s string) string {
	data, _ := json.Marshal(s)
	return string(data)
}

// request returns a request body with a schema and further members, such as `"id":1`.
func request(schema string, members ...string) string {
	return "{" + strings.Join(append(members, `"schema":`+quote(schema)), ",") + "}"
}

// record returns the printed form of an Avro record with the given fields.
func record(name string, fields ...string) string {
	return `{"type":"record","name":"` + name + `","fields":[` + strings.Join(fields, ",") + `]}`
}

// numbered returns a request for a schema that differs for each n.
func numbered(n int) string { return request(record(fmt.Sprint("R", n))) }

func newKafkaClient(t testing.TB, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.MetadataMinAge(10*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func eventually(t *testing.T, check func(c *assert.CollectT)) {
	t.Helper()
	require.EventuallyWithT(t, check, hangTimeout, pollPeriod)
}

// describeTopic returns the registry's topic as the broker at addr knows it. Its Err is set if it does not exist.
func describeTopic(t testing.TB, addr string) (topic kmsg.MetadataResponseTopic) {
	t.Helper()
	c := newKafkaClient(t, addr)
	defer c.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(topics.Schemas)}}
	resp, err := req.RequestWith(t.Context(), c.SeedBrokers()[0])
	require.NoError(t, err)
	return resp.Topics[0]
}

func setTopicConfigs(t *testing.T, c *kgo.Client, configs ...string) error {
	t.Helper()
	var changes []kadm.AlterConfig
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	resp, err := kadm.NewClient(c).AlterTopicConfigs(t.Context(), changes, topics.Schemas)
	require.NoError(t, err)
	return resp[0].Err
}

// registryProblems returns the messages of the registry's problems that a broker reports, by code.
func registryProblems(t *testing.T, c *kgo.Client) map[health.Code]string {
	t.Helper()
	snapshot, ok, err := kclient.CallExtension(
		t.Context(), c.SeedBrokers()[0], privatetag.HealthSnapshot, health.LocalSnapshot)
	require.NoError(t, err)
	require.True(t, ok)
	problems := map[health.Code]string{}
	for _, p := range health.Evaluate(snapshot).Problems {
		if p.Code == health.RegistryDegraded || p.Code == health.RegistryUnavailable {
			problems[p.Code] += p.Message
		}
	}
	return problems
}
