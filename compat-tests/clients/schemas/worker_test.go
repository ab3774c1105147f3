package schemas

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/lib/schemaformat"
)

// callTimeout only detects hangs.
const callTimeout = 3 * time.Minute

// installed returns the path of a file that the setup script has installed.
func installed(name string) string {
	cache := cmp.Or(os.Getenv("SCHEMAS_CACHE"), filepath.Join(brokerproc.CompatTestsDir(), ".cache/schemas"))
	return filepath.Join(cache, name)
}

// worker is a process that responds to each line of JSON with one line of JSON.
type worker struct {
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Reader
}

func startWorker(t *testing.T, program string, args ...string) *worker {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "NODE_PATH="+installed("node/node_modules"))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, brokerproc.StartChild(cmd), "run ./setup first")
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return &worker{cmd, in, bufio.NewReader(out)}
}

// startJava runs a class from one of the directories that the setup script has installed.
func startJava(t *testing.T, dir, class string) *worker {
	t.Helper()
	return startWorker(t, "java", "-Xmx200m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8",
		"-Dslf4j.internal.verbosity=ERROR", "-cp", installed(dir+"/classes")+":"+installed(dir+"/jars/*"), class)
}

func (w *worker) call(t *testing.T, request, response any) {
	t.Helper()
	watchdog := time.AfterFunc(callTimeout, func() { _ = w.cmd.Process.Kill() })
	defer watchdog.Stop()
	require.NoError(t, json.NewEncoder(w.in).Encode(request))
	line, err := w.out.ReadBytes('\n')
	require.NoError(t, err, "%s exited or timed out", w.cmd)
	require.NoError(t, json.Unmarshal(line, response), "%s", line)
}

// serdeRequest asks a worker to deserialize Data or, if that is empty, to serialize Value.
// The worker uses a new registry client for each request, so nothing is cached.
type serdeRequest struct {
	URL   string            `json:"url"`
	Topic string            `json:"topic"`
	Type  schemaformat.Type `json:"type"`
	// Mode is "default" to register the schema, "lookup" to disable auto-registration, and "latest"
	// to use the subject's latest version.
	Mode string `json:"mode"`
	// Schema and References are ignored by libraries that derive the schema from the value.
	Schema     string      `json:"schema"`
	References []reference `json:"references,omitempty"`
	// Descriptors is protoc's FileDescriptorSet, which stands in for generated code.
	Descriptors []byte          `json:"descriptors,omitempty"`
	Message     string          `json:"message,omitempty"`
	Value       json.RawMessage `json:"value,omitempty"`
	Data        []byte          `json:"data,omitempty"`
	// IDInHeader puts the schema's GUID into a record header instead of its ID into the data. Only the Python
	// worker supports it and Headers.
	IDInHeader bool              `json:"idInHeader,omitempty"`
	Headers    map[string][]byte `json:"headers,omitempty"`
	// Strategy is the subject name strategy of the Python worker: "RECORD", "TOPIC_RECORD", or empty for the default.
	Strategy string `json:"strategy,omitempty"`
	// Producer, if not nil, holds the configs of a librdkafka producer with which the Python worker writes its output.
	Producer map[string]string `json:"producer,omitempty"`
	// ReadBack makes the Python worker deserialize its own output with the same registry client.
	ReadBack bool `json:"readBack,omitempty"`
}

// serdeResponse has Data and Headers, Value (with ReadBack, all three) or Error.
type serdeResponse struct {
	Data    []byte
	Headers map[string][]byte
	Value   json.RawMessage
	Error   string
}

func (w *worker) serde(t *testing.T, request serdeRequest) (response serdeResponse, err error) {
	t.Helper()
	if w.call(t, request, &response); response.Error != "" {
		return response, errors.New(response.Error)
	}
	return response, nil
}
