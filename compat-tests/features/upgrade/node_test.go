package upgrade

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

var infoLine = regexp.MustCompile(`(?m)^.* level=INFO .*\n`)

// node is a single broker and its clients. Its methods fail the test on an error.
type node struct {
	*testing.T
	*brokerproc.Cluster
	broker       *brokerproc.Broker
	client       *kgo.Client
	admin        *kadm.Client
	saslAddr     string
	registryAddr string
	// home is the home directory of the commands, which has their profiles.
	home string
}

func startNode(t *testing.T, binary, dataDir string, properties ...string) *node {
	b, err := brokerproc.New(t.TempDir(), "log.dirs="+dataDir)
	require.NoError(t, err)
	b.Binary = binary
	n := &node{
		T: t, Cluster: brokerproc.ClusterOf(t, b), broker: b, home: t.TempDir(),
		saslAddr: brokerproc.MustFreeAddr(t), registryAddr: brokerproc.MustFreeAddr(t),
	}
	listeners := "PLAINTEXT://" + b.Addr + ",SASL_PLAINTEXT://" + n.saslAddr
	n.check(b.Configure(
		"listeners="+listeners,
		"advertised.listeners="+listeners,
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:admin",
		"delegation.token.secret.key=sample",
		"minikafka.schema.registry.listeners="+n.registryAddr,
		// The timestamps of the samples are in the future. See recordingTime.
		"log.message.timestamp.after.max.ms=9223372036854775807",
		// The members of the samples send no heartbeats.
		"group.consumer.max.session.timeout.ms=1800000",
		"group.consumer.session.timeout.ms=1800000",
		"group.streams.max.session.timeout.ms=1800000",
		"group.streams.session.timeout.ms=1800000",
		"group.streams.initial.rebalance.delay.ms=0",
		// These keep the samples small.
		"offsets.topic.num.partitions=2",
		"transaction.state.log.num.partitions=2",
		"share.coordinator.state.topic.num.partitions=2",
	))
	n.check(b.Configure(properties...))
	t.Cleanup(func() {
		_ = b.Kill()
		if t.Failed() {
			t.Logf("the broker's warnings:\n%s", infoLine.ReplaceAllString(b.Log(), ""))
		}
	})
	n.run()
	return n
}

// run starts the broker, and replaces the clients of its previous process.
func (n *node) run() {
	n.check(n.broker.Run())
	n.client = n.Client()
	n.admin = kadm.NewClient(n.client)
}

func currentBinary(t *testing.T) string {
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	return binary
}

func (n *node) check(err error) {
	n.Helper()
	require.NoError(n, err)
}

func (n *node) checkCode(code int16) {
	n.Helper()
	n.check(kerr.ErrorForCode(code))
}

// cli runs a command of the node's binary against the node.
func (n *node) cli(args ...string) string {
	n.Helper()
	return n.localCLI(append(args, "--bootstrap-server", n.broker.Addr)...)
}

func (n *node) localCLI(args ...string) string {
	n.Helper()
	cmd := exec.CommandContext(n.Context(), n.broker.Binary, args...)
	cmd.Env = []string{"HOME=" + n.home}
	return output(n.T, cmd)
}

func (n *node) registry(method, path string, body any) string {
	n.Helper()
	return n.http(method, n.registryAddr+path, body)
}

func (n *node) http(method, url string, body any) string {
	n.Helper()
	var encoded bytes.Buffer
	if body != nil {
		n.check(json.NewEncoder(&encoded).Encode(body))
	}
	req, err := http.NewRequestWithContext(n.Context(), method, "http://"+url, &encoded)
	n.check(err)
	req.Header.Set("Content-Type", "application/json")
	req.SetBasicAuth("admin", "admin")
	resp, err := http.DefaultClient.Do(req)
	n.check(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	n.check(err)
	require.Less(n, resp.StatusCode, http.StatusMultipleChoices, "%s %s: %s", method, url, text)
	return strings.TrimSpace(string(text))
}

// output returns the standard output of a command that must succeed.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	require.NoError(t, err, "%s\n%s%s", cmd, stdout, &stderr)
	return string(stdout)
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
}
