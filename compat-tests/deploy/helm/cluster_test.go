package helm

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	pollInterval = 250 * time.Millisecond
	waitTimeout  = 5 * time.Minute

	// workDir is in a directory that the sandbox provides and removes.
	workDir   = "/var/lib/containers/kubernetes"
	nodeIP    = "10.244.0.1"
	testImage = "localhost/minikafka:test"

	release = "shop"
	// testValues fit all pods on one node. Without minReadySeconds, a cluster has less time to recover.
	testValues = "--set=image.tag=test,spread.hosts=preferred,restart.minReadySeconds=0," +
		"controllers.resources.requests.cpu=10m,controllers.resources.requests.memory=32Mi," +
		"brokers.resources.requests.cpu=10m,brokers.resources.requests.memory=32Mi"
)

var startKubernetes = sync.OnceValue(func() error {
	if out, err := exec.Command("./start-cluster", workDir).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return errors.Join(
		os.Setenv("KUBECONFIG", workDir+"/kubeconfig"),
		// These keep the caches out of the home directory.
		os.Setenv("KUBECACHEDIR", workDir+"/cache"), os.Setenv("HELM_CACHE_HOME", workDir+"/helm"),
		os.Setenv("GOGC", "400"), // It shortens the hundreds of calls of kubectl and helm.
	)
})

// cluster is a release of the chart in a namespace of its own.
type cluster struct {
	t         *testing.T
	namespace string
	name      string                       // The prefix of the objects' names.
	secrets   map[string]map[string]string // The data of each Secret.

	mu       sync.Mutex
	pods     []pod // The last state of every pod, including deleted ones, in the order of creation.
	watchErr error
}

// pod has the fields of a Kubernetes pod that the tests read.
type pod struct {
	Metadata metadata
	Spec     podSpec
	Status   struct {
		PodIP                                    string
		ContainerStatuses, InitContainerStatuses []containerStatus
	}
	isDeleted bool
}

type containerStatus struct {
	Name, ContainerID string
	Ready             bool
	State, LastState  struct {
		Running, Terminated struct {
			StartedAt, FinishedAt time.Time
			ExitCode              int
			Message               string
		}
	}
}

// node returns the status of the container that runs the node.
func (p pod) node() containerStatus {
	for _, status := range p.Status.ContainerStatuses {
		if status.Name == "kafka" {
			return status
		}
	}
	return containerStatus{}
}

// newCluster creates a namespace that enforces the restricted Pod Security profile.
func newCluster(t *testing.T, namespace string) *cluster {
	t.Parallel()
	require.NoError(t, startKubernetes())
	c := &cluster{t: t, namespace: namespace, name: release + "-minikafka", secrets: map[string]map[string]string{}}
	c.kubectl("create", "namespace", namespace)
	c.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	c.watchPods()
	t.Cleanup(func() {
		if t.Failed() {
			pods, _ := c.command("get", "pods").CombinedOutput()
			events, _ := c.command("events", "--types=Warning").CombinedOutput()
			logs, _ := c.command("logs", "--selector=app="+c.name, "--prefix", "--tail=25").CombinedOutput()
			t.Logf("%s%s%s", pods, events, logs)
		}
		c.kubectl("delete", "statefulsets,pods", "--all", "--now", "--wait=false")
	})
	return c
}

func (c *cluster) command(args ...string) *exec.Cmd {
	return exec.Command("kubectl", append([]string{"--namespace", c.namespace}, args...)...)
}

func (c *cluster) kubectl(args ...string) string {
	c.t.Helper()
	return output(c.t, c.command(args...))
}

// pipe runs kubectl with a manifest as its input, and without a namespace.
func pipe(t *testing.T, manifest string, args ...string) string {
	t.Helper()
	cmd := exec.Command("kubectl", append(args, "--filename=-")...)
	cmd.Stdin = strings.NewReader(manifest)
	return output(t, cmd)
}

// startProcess starts a command that runs until the test ends.
func startProcess(t *testing.T, cmd *exec.Cmd) {
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !condition(); time.Sleep(pollInterval) {
		require.True(t, time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}

// awaitOutput repeats a kubectl command until its output contains the text.
func (c *cluster) awaitOutput(text string, args ...string) {
	c.t.Helper()
	await(c.t, fmt.Sprintf("%q in the output of %v", text, args), func() bool {
		out, _ := c.command(args...).Output() // The command may fail until then.
		if strings.Contains(string(out), text) {
			return true
		}
		time.Sleep(2 * time.Second) // Each call takes considerable CPU time.
		return false
	})
}

// watchPods keeps c.pods current.
func (c *cluster) watchPods() {
	// Without a resource version, the request fails if the API server's cache lags.
	cmd := c.command("get", "--raw", "/api/v1/namespaces/"+c.namespace+"/pods?watch=true&resourceVersion=0")
	events, err := cmd.StdoutPipe()
	require.NoError(c.t, err)
	startProcess(c.t, cmd)
	go func() {
		for decoder := json.NewDecoder(events); ; {
			var event struct {
				Type   string
				Object pod
			}
			if err := decoder.Decode(&event); err != nil {
				c.mu.Lock()
				c.watchErr = err
				c.mu.Unlock()
				return
			}
			p := event.Object
			p.isDeleted = event.Type == "DELETED"
			c.mu.Lock()
			if i := slices.IndexFunc(c.pods, func(q pod) bool { return q.Metadata.UID == p.Metadata.UID }); i >= 0 {
				c.pods[i] = p
			} else {
				c.pods = append(c.pods, p)
			}
			c.mu.Unlock()
		}
	}()
}

func (c *cluster) podHistory() []pod {
	c.mu.Lock()
	defer c.mu.Unlock()
	require.NoError(c.t, c.watchErr, "the watch of the pods has ended")
	return slices.Clone(c.pods)
}

func (c *cluster) currentPods() []pod {
	return slices.DeleteFunc(c.podHistory(), func(p pod) bool { return p.isDeleted })
}

// pod returns the current pod whose name is c.name followed by the suffix, or the zero value.
func (c *cluster) pod(suffix string) pod {
	for _, p := range c.currentPods() {
		if p.Metadata.Name == c.name+suffix {
			return p
		}
	}
	return pod{}
}

// deploy installs or upgrades the release, and waits for its pods.
func (c *cluster) deploy(args ...string) {
	c.t.Helper()
	c.helm(args...)
	c.awaitRollouts()
}

func (c *cluster) helm(args ...string) string {
	c.t.Helper()
	c.t.Logf("%s: deploying with %v", time.Now().Format(time.TimeOnly), args)
	common := []string{"upgrade", "--install", release, chartDir, "--namespace", c.namespace, testValues}
	return run(c.t, "helm", append(common, args...)...)
}

func (c *cluster) awaitRollouts() {
	c.t.Helper()
	c.kubectl("rollout", "status", "statefulset", "--timeout", (2 * waitTimeout).String())
	await(c.t, "all pods to be ready", func() bool {
		return !slices.ContainsFunc(c.currentPods(), func(p pod) bool { return !p.node().Ready })
	})
}

// requireRollingUpdate checks that an update replaces every pod, that each node exits cleanly, and
// that no broker stops while another one is down.
func (c *cluster) requireRollingUpdate(update func()) {
	c.t.Helper()
	before := c.currentPods()
	update()
	history := c.podHistory()
	var outages [][2]time.Time
	for _, p := range before {
		old := history[slices.IndexFunc(history, func(q pod) bool { return q.Metadata.UID == p.Metadata.UID })]
		require.True(c.t, old.isDeleted, "%s was not replaced", p.Metadata.Name)
		exit := old.node().State.Terminated
		require.NotZero(c.t, exit.FinishedAt, p.Metadata.Name)
		assert.Zero(c.t, exit.ExitCode, p.Metadata.Name)
		if p.Metadata.Labels["minikafka/broker"] == "true" {
			start := c.pod(strings.TrimPrefix(p.Metadata.Name, c.name)).node().State.Running.StartedAt
			outages = append(outages, [2]time.Time{exit.FinishedAt, start})
		}
	}
	slices.SortFunc(outages, func(a, b [2]time.Time) int { return a[0].Compare(b[0]) })
	for i := 1; i < len(outages); i++ {
		assert.True(c.t, outages[i][0].After(outages[i-1][1]), "two brokers were down together: %v", outages)
	}
}

// volumeDir returns the directory of the volume of a claim.
func (c *cluster) volumeDir(claim string) string {
	return filepath.Join(workDir, "volumes", c.namespace, claim)
}

func (c *cluster) dataDir(suffix string) string { return c.volumeDir("data-" + c.name + suffix) }

// createVolumes creates the data volumes of pods. The claims need not exist yet.
func (c *cluster) createVolumes(suffixes ...string) {
	var manifest strings.Builder
	for _, suffix := range suffixes {
		manifest.WriteString(c.prepareVolume("data-" + c.name + suffix))
	}
	pipe(c.t, manifest.String(), "create")
}

// prepareVolume creates the directory of a claim's volume, and returns the volume's manifest.
func (c *cluster) prepareVolume(claim string) string {
	c.createEmptyDisk(c.volumeDir(claim))
	return fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s-%[2]s}
spec:
  claimRef: {namespace: %[1]s, name: %[2]s}
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce, ReadWriteMany]
  local: {path: %[3]s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: workload, operator: Exists}]}]}}
---
`, c.namespace, claim, c.volumeDir(claim))
}

func (c *cluster) createEmptyDisk(dir string) {
	require.NoError(c.t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
}

// deletePodNow deletes a pod without a grace period, and waits until it has been created again.
func (c *cluster) deletePodNow(suffix string) {
	old := c.pod(suffix).Metadata
	c.kubectl("delete", "pod", old.Name, "--now", "--wait=false")
	await(c.t, "a new pod "+old.Name, func() bool {
		uid := c.pod(suffix).Metadata.UID
		return uid != "" && uid != old.UID
	})
}

// failNode kills a node, and moves its volume away. Its next pod cannot start until restoreNode or replaceVolume.
func (c *cluster) failNode(suffix string) {
	// A stopped process cannot shut down cleanly, and the kubelet does not restart it.
	id := strings.TrimPrefix(c.pod(suffix).node().ContainerID, "containerd://")
	run(c.t, "../../.cache/kubelet/debian/usr/bin/ctr", "-n", "k8s.io", "tasks", "kill", "--signal", "STOP", id)
	require.NoError(c.t, os.Rename(c.dataDir(suffix), c.dataDir(suffix)+".moved"))
	c.deletePodNow(suffix)
}

// restoreNode gives a failed node its volume back. A new pod avoids the kubelet's backoff.
func (c *cluster) restoreNode(suffix string) {
	require.NoError(c.t, os.RemoveAll(c.dataDir(suffix)))
	require.NoError(c.t, os.Rename(c.dataDir(suffix)+".moved", c.dataDir(suffix)))
	c.deletePodNow(suffix)
}

// replaceVolume gives a failed node an empty volume.
func (c *cluster) replaceVolume(suffix string) {
	c.createEmptyDisk(c.dataDir(suffix))
	c.deletePodNow(suffix)
}

// applySecret creates or updates a Secret.
func (c *cluster) applySecret(name string, data map[string]string) {
	c.secrets[name] = data
	manifest, err := json.Marshal(map[string]any{
		"apiVersion": "v1", "kind": "Secret", "stringData": data,
		"metadata": map[string]string{"name": name, "namespace": c.namespace},
	})
	require.NoError(c.t, err)
	pipe(c.t, string(manifest), "apply")
}

// assignLoadBalancers takes the place of a cloud provider and of ExternalDNS. kube-proxy forwards the addresses.
func (c *cluster) assignLoadBalancers() {
	hosts, err := os.OpenFile("/etc/hosts", os.O_WRONLY|os.O_APPEND, 0)
	require.NoError(c.t, err)
	defer hosts.Close()
	for i, o := range c.objects("services") {
		if host := o.Metadata.Annotations["external-dns.alpha.kubernetes.io/hostname"]; host != "" {
			ip := fmt.Sprint("192.0.2.", 10+i)
			c.kubectl("patch", "service", o.Metadata.Name, "--subresource=status",
				"--patch", fmt.Sprintf(`{"status": {"loadBalancer": {"ingress": [{"ip": %q}]}}}`, ip))
			_, err := fmt.Fprintln(hosts, ip, host)
			require.NoError(c.t, err)
		}
	}
}

// objects returns the namespace's objects of a resource type, sorted by name.
func (c *cluster) objects(resource string) []object {
	var list struct{ Items []object }
	require.NoError(c.t, json.Unmarshal([]byte(c.kubectl("get", resource, "--output=json")), &list))
	return list.Items
}
