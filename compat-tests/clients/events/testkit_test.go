package events

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// testKit holds the ready line of a `minikafka dev --fixture` process.
type testKit struct {
	BootstrapServers string
	ControlURL       string
}

// startTestKit starts three nodes. All groups have the same coordinator, so that a test can move
// it.
func startTestKit(t *testing.T) *testKit {
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	_, stdout := startProcess(t, exec.Command(binary, "dev", "--fixture", "--nodes", "3",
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
	body, err := json.Marshal(request)
	require.NoError(p, err)
	resp, err := http.Post(p.kit.ControlURL+path, "application/json", bytes.NewReader(body))
	require.NoError(p, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	require.NoError(p, err)
	require.Less(p, resp.StatusCode, http.StatusMultipleChoices, "%s after %q: %s", path, p.history, body)
	if response != nil {
		require.NoError(p, json.Unmarshal(body, response))
	}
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
