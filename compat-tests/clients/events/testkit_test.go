package events

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// testKit holds the ready line of a `minikafka dev --fixture` process.
type testKit struct {
	BootstrapServers string
	ControlURL       string
}

// startTestKit starts a cluster. All groups have the same coordinator, so that a test can move it.
func startTestKit(t *testing.T, nodes int) *testKit {
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	_, stdout := startProcess(t, exec.Command(binary, "dev", "--fixture", "--nodes", strconv.Itoa(nodes),
		"--data-dir", t.TempDir(), "--override", "offsets.topic.num.partitions=1"))
	kit := new(testKit)
	require.NoError(t, json.NewDecoder(stdout).Decode(kit))
	return kit
}

// fields is the body of a request.
type fields map[string]any

// call runs an operation, and decodes its result into response, which may be nil.
func (p *pipeline) call(path string, request fields, response any) {
	p.Helper()
	request["timeoutMs"] = waitTimeout.Milliseconds()
	p.request(http.MethodPost, path, request, response)
}

// request is like call for any method.
func (p *pipeline) request(method, path string, request fields, response any) {
	p.Helper()
	status, body := p.kit.send(p.T, method, path, request)
	require.Less(p, status, http.StatusMultipleChoices, "%s after %q: %s", path, p.history, body)
	if response != nil {
		require.NoError(p, json.Unmarshal(body, response))
	}
}

// send returns the status and the body of the response to a request.
func (k *testKit) send(t *testing.T, method, path string, request fields) (status int, body []byte) {
	t.Helper()
	body, err := json.Marshal(request)
	require.NoError(t, err)
	req, err := http.NewRequestWithContext(t.Context(), method, k.ControlURL+path, bytes.NewReader(body))
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, body
}

func (p *pipeline) countRules() int {
	var rules []struct{}
	p.request(http.MethodGet, "/faults", nil, &rules)
	return len(rules)
}

func (p *pipeline) seed(value string) {
	p.Helper()
	p.call("/seed", fields{"topic": p.input, "records": []fields{{"value": value}}}, nil)
}

// outputValues returns the values in the output topic.
func (p *pipeline) outputValues() (values []string) {
	p.Helper()
	var response struct {
		Records []struct{ Value struct{ Base64 []byte } }
	}
	p.call("/records", fields{"topic": p.output}, &response)
	for _, r := range response.Records {
		values = append(values, string(r.Value.Base64))
	}
	return values
}

// moveLeader moves the leader of a topic with one partition, and returns the new one.
func (p *pipeline) moveLeader(topic string) int {
	p.Helper()
	var response struct{ Leaders []struct{ From, To int } }
	p.call("/move-leader", fields{"topic": topic}, &response)
	require.Len(p, response.Leaders, 1)
	require.NotEqual(p, response.Leaders[0].From, response.Leaders[0].To)
	return response.Leaders[0].To
}
