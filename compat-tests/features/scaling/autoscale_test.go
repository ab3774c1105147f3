package scaling

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// scaleUpAndDown raises and lowers the number of replicas, so that the autoscaler goes from three to
// five brokers and back, and then adds a broker whose ID was used before. It kills the autoscaler
// during a drain. provision starts and stops the brokers that the autoscaler has asked for.
func (c *cluster) scaleUpAndDown(provision func(), firstID int32, args ...string) {
	args = append([]string{
		"cluster", "autoscale", "--target-replicas=100", "--up-after=1s", "--down-after=2s", "--interval=500ms",
		"--moves=8", "--rate=1MB",
	}, args...)
	records := func(int32) int { return 16 }
	c.fillTopic("data", 12, records)
	autoscaler := c.startCommand(args...)
	await := func(description string, done func() bool) {
		c.await(description, func() bool {
			require.True(c.t, autoscaler.running(), autoscaler.output())
			provision()
			return done()
		})
	}
	await("3 brokers", func() bool { return len(c.Nodes) == 3 && c.hasBrokers(3) })

	c.fillTopic("peak", 135, func(int32) int { return 0 })
	await("5 balanced brokers", func() bool {
		counts := c.replicaCounts()
		return c.hasBrokers(5) && counts[firstID] > 80 && counts[firstID+1] > 80 && c.runningMove() == nil
	})
	_, err := c.admin.DeleteTopic(c.t.Context(), "peak")
	require.NoError(c.t, err)
	await("a drain", func() bool {
		return strings.Contains(autoscaler.output(), "draining broker "+fmt.Sprint(firstID+1))
	})
	autoscaler.kill()
	c.t.Logf("killed the autoscaler:\n%s", statusLines(autoscaler))
	autoscaler = c.startCommand(args...)
	await("3 brokers", func() bool { return len(c.Nodes) == 3 && c.hasBrokers(3) })

	c.fillTopic("second-peak", 100, func(int32) int { return 0 })
	await("replicas on a reused ID", func() bool { return c.replicaCounts()[firstID] > 70 && c.runningMove() == nil })
	c.t.Logf("second autoscaler:\n%s", statusLines(autoscaler))
	require.Len(c.t, c.Nodes, 4)
	c.requireFilled("data", 12, records)
	c.requireNoThrottles()
}

func statusLines(autoscaler *process) string {
	lines := strings.Split(autoscaler.output(), "\n")
	return strings.Join(
		slices.DeleteFunc(lines, func(line string) bool { return !strings.Contains(line, "desired") }), "\n",
	)
}

func TestAutoscaleWithProgram(t *testing.T) {
	c, program := startCluster(t, oneRack), filepath.Join(t.TempDir(), "provision")
	// The first call fails, to check that it is repeated.
	script := "#!/bin/sh\n[ -e \"$0.calls\" ] || { : >\"$0.calls\"; exit 1; }\necho \"$@\" >>\"$0.calls\"\n"
	require.NoError(t, os.WriteFile(program, []byte(script), 0o700))
	var calls []string
	c.scaleUpAndDown(func() {
		text, _ := os.ReadFile(program + ".calls") // The file does not exist before the first call.
		for _, call := range slices.Collect(strings.Lines(string(text)))[len(calls):] {
			calls = append(calls, strings.TrimSpace(call))
			verb, argument, _ := strings.Cut(calls[len(calls)-1], " ")
			n, err := strconv.Atoi(argument)
			require.NoError(t, err)
			for verb == "up" && len(c.Nodes) < n {
				c.addBroker(int32(len(c.Nodes) + 1))
			}
			if verb == "down" && c.Node(int32(n)) != nil {
				c.removeBroker(int32(n))
			}
		}
	}, 4, "--min=3", "--max=5", "--exec="+program)
	require.Equal(t, []string{"up 5", "down 5", "down 4", "up 4"}, slices.Compact(calls))
}

// TestAutoscaleWithKubernetes applies the generated manifest to a real API server and StatefulSet
// controller, and runs the autoscaler with the manifest's arguments and service account. The test
// takes the place of the kubelet: it runs a broker for each pod.
func TestAutoscaleWithKubernetes(t *testing.T) {
	prereq.Need(t, prereq.Kubernetes)
	c := startCluster(t, oneRack)
	k := c.startKubernetes()
	k.run(nil, "create", "namespace", "kafka")
	k.run(
		nil, "label", "namespace", "kafka", "pod-security.kubernetes.io/enforce=restricted",
		"pod-security.kubernetes.io/warn=restricted",
	)
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	// deploy/helm/apiserver.sh applies the variants with TLS and SASL.
	manifest, err := exec.Command(binary, strings.Fields("generate k8s --nodes 3 --autoscale 3:5")...).Output()
	require.NoError(t, err)
	k.run(manifest, "apply", "--validate=strict", "--warnings-as-errors", "-f", "-")
	args := strings.Fields(strings.ReplaceAll(k.run(nil, "get", "deployment", "minikafka-autoscaler",
		"-o", "jsonpath={.spec.template.spec.containers[0].args[*]}"), "$(NAMESPACE)", "kafka"))
	token := filepath.Join(k.dir, "token")
	require.NoError(t, os.WriteFile(token, []byte(k.run(nil, "create", "token", "minikafka-autoscaler")), 0o600))
	http, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	args = append(args, "--http="+http, "--kube-server="+k.server, "--kube-token-file="+token,
		"--kube-ca-file="+filepath.Join(k.dir, "apiserver.crt"))

	forbidden := c.startCommand(slices.Concat(
		[]string{"cluster", "autoscale"}, args, []string{"--statefulset=kafka/minikafka"},
	)...)
	c.await("the rejection of the voters' StatefulSet", func() bool { return !forbidden.running() })
	require.Contains(t, forbidden.output(), "403 Forbidden")

	runPods := func() {
		pods := strings.Fields(k.run(
			nil, "get", "pods", "-l", "role=broker", "-o",
			`jsonpath={.items[*].metadata.labels.apps\.kubernetes\.io/pod-index}`,
		))
		for id := int32(100); id < 110; id++ {
			if exists := slices.Contains(pods, fmt.Sprint(id)); exists && c.Node(id) == nil {
				c.addBroker(id)
			} else if !exists && c.Node(id) != nil {
				c.removeBroker(id)
			}
		}
	}
	// A StatefulSet without a replica count starts with one pod.
	c.await("the first pod", func() bool { runPods(); return c.hasBrokers(4) })
	c.scaleUpAndDown(runPods, 100, args...)
	require.Equal(t, "3", k.run(nil, "get", "statefulset", "minikafka", "-o", "jsonpath={.spec.replicas}"))
}

// kubernetes is a control plane without nodes.
type kubernetes struct {
	t           *testing.T
	dir, server string
}

func (c *cluster) startKubernetes() *kubernetes {
	var addrs [3]string
	for i := range addrs {
		var err error
		addrs[i], err = brokerproc.FreeAddr()
		require.NoError(c.t, err)
	}
	k, token := &kubernetes{t: c.t, dir: c.t.TempDir(), server: "https://" + addrs[0]}, rand.Text()
	_, port, _ := net.SplitHostPort(addrs[0])
	require.NoError(c.t, os.WriteFile(filepath.Join(k.dir, "tokens"), []byte(token+",admin,1,system:masters\n"), 0o600))
	require.NoError(c.t, os.WriteFile(filepath.Join(k.dir, "config"), fmt.Appendf(nil, `current-context: test
clusters: [{name: test, cluster: {server: %q, certificate-authority: apiserver.crt}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: kafka}}]
`, k.server, token), 0o600))
	require.NoError(c.t, k.command("openssl", "genrsa", "-out", "accounts.key", "2048").Run())
	startProcess(c.t,
		k.command("etcd", "--unsafe-no-fsync", "--listen-client-urls=http://"+addrs[1],
			"--advertise-client-urls=http://"+addrs[1],
			"--listen-peer-urls=http://"+addrs[2]))
	apiServer := startProcess(c.t,
		k.command("kube-apiserver", "--etcd-servers=http://"+addrs[1], "--bind-address=127.0.0.1",
			"--secure-port="+port,
			"--cert-dir=.", "--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none",
			"--service-cluster-ip-range=10.96.0.0/16",
			"--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-account-issuer=test",
			"--service-account-key-file=accounts.key",
			"--service-account-signing-key-file=accounts.key"))
	c.await("kube-apiserver is ready", func() bool {
		require.True(c.t, apiServer.running())
		return k.command("kubectl", "get", "--raw", "/readyz").Run() == nil
	})
	startProcess(c.t, k.command("kube-controller-manager", "--kubeconfig=config",
		"--controllers=statefulset,serviceaccount", "--leader-elect=false", "--secure-port=0"))
	return k
}

func (k *kubernetes) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env = k.dir, append(os.Environ(), "KUBECONFIG="+filepath.Join(k.dir, "config"), "KUBECACHEDIR="+k.dir)
	return cmd
}

// run runs kubectl and returns its output.
func (k *kubernetes) run(stdin []byte, args ...string) string {
	var stderr bytes.Buffer
	cmd := k.command("kubectl", args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	require.NoError(k.t, err, "kubectl %v: %s", args, &stderr)
	return string(out)
}
