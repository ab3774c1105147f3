package helm

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

func (c *cluster) serviceName() string { return c.name + "." + c.namespace + ".svc" }

// certificateHosts follows docs/operations/kubernetes.md.
func (c *cluster) certificateHosts() string {
	return c.serviceName() + ",*." + c.name + "-nodes." + c.namespace + ".svc,*.example.com"
}

// generateSecrets returns the files of `minikafka secrets`.
func generateSecrets(t *testing.T, hosts string) map[string]string {
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	dir := filepath.Join(t.TempDir(), "secrets")
	run(t, binary, "secrets", dir, "--sasl", "--tls", hosts)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	files := map[string]string{}
	for _, e := range entries {
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		files[e.Name()] = string(text)
	}
	return files
}

// createSecrets creates the Secrets that the values in the chart's ci directory refer to.
func (c *cluster) createSecrets() {
	c.applySecret("credentials", generateSecrets(c.t, c.certificateHosts()))
	c.applySecret("passwords", map[string]string{"app": "secret"})
}

// issueCertificate creates or updates a Secret in the format of cert-manager.
func (c *cluster) issueCertificate(nodePEM string) {
	split := strings.Index(nodePEM, "-----BEGIN CERTIFICATE")
	c.applySecret("certificate", map[string]string{
		"tls.key": nodePEM[:split], "tls.crt": nodePEM[split:], "ca.crt": c.secrets["credentials"]["ca.pem"],
	})
}

func (c *cluster) log(suffix string) string { return c.kubectl("logs", c.name+suffix) }

func (c *cluster) awaitLogOfAllPods(text string) {
	for _, p := range c.currentPods() {
		c.awaitOutput(text, "logs", p.Metadata.Name)
	}
}

// awaitInitFailure waits until the first init container of the first pod has failed with the message.
func (c *cluster) awaitInitFailure(message string) {
	await(c.t, "an init container to report "+message, func() bool {
		statuses := c.pod("-0").Status.InitContainerStatuses
		return len(statuses) > 0 && strings.Contains(statuses[0].LastState.Terminated.Message, message)
	})
}

// inPod returns the arguments of kubectl that run a shell command in a pod.
func (c *cluster) inPod(suffix, command string) []string {
	return []string{"exec", c.name + suffix, "--", "sh", "-c", command}
}

// cli runs a minikafka command in the first pod.
func (c *cluster) cli(args string) string {
	c.t.Helper()
	return c.kubectl(c.inPod("-0", "minikafka "+args)...)
}

func (c *cluster) requireHealthy(voters int) {
	c.t.Helper()
	var health struct{ Voters []any }
	require.NoError(c.t, json.Unmarshal([]byte(c.cli("cluster health --wait 2m -o json")), &health))
	require.Len(c.t, health.Voters, voters)
}

// awaitOnlyProblem waits until health reports a problem with the code, and no other.
func (c *cluster) awaitOnlyProblem(code string) {
	await(c.t, "health to report only "+code, func() bool {
		// The command exits with status 1 when it reports a problem.
		out, _ := c.command(c.inPod("-0", "minikafka cluster health -o json")...).Output()
		var health struct{ Problems []struct{ Code string } }
		return json.Unmarshal(out, &health) == nil && len(health.Problems) == 1 && health.Problems[0].Code == code
	})
}

// numbers returns the lines from 1 to 100.
func numbers(t *testing.T) string { return run(t, "seq", "100") }

func (c *cluster) produceNumbers(topic string) {
	c.kubectl(c.inPod("-0", "seq 100 | minikafka produce "+topic)...)
}

func requireNumbers(t *testing.T, consumed string) {
	t.Helper()
	require.ElementsMatch(t, strings.Fields(numbers(t)), strings.Fields(consumed))
}

// get returns the body of a successful HTTPS response.
func get(t *testing.T, url, ca, serverName, authorization string) string {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	require.NoError(t, err)
	req.Header.Set("Authorization", authorization)
	transport := http.Transport{TLSClientConfig: tlsConfig(ca, serverName), DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode, "%s", body)
	return string(body)
}

// requireScrapes scrapes every pod as the Prometheus Operator would for the monitor of a resource type.
func (c *cluster) requireScrapes(resource string) {
	type secretKey struct{ Name, Key string }
	type endpoint struct {
		Port, Scheme  string
		Authorization struct{ Credentials secretKey }
		TLSConfig     struct {
			ServerName string
			CA         struct{ Secret secretKey }
		}
	}
	spec := specOf[struct{ Endpoints, PodMetricsEndpoints []endpoint }](c.t, c.objects(resource)[0])
	e := append(spec.Endpoints, spec.PodMetricsEndpoints...)[0]
	ca, token := e.TLSConfig.CA.Secret, e.Authorization.Credentials
	for _, p := range c.currentPods() {
		ports := map[string]int{}
		for _, port := range p.Spec.Containers[0].Ports {
			ports[port.Name] = port.ContainerPort
		}
		metrics := get(c.t, fmt.Sprintf("%s://%s:%d/metrics", e.Scheme, p.Status.PodIP, ports[e.Port]),
			c.secrets[ca.Name][ca.Key], e.TLSConfig.ServerName, "Bearer "+c.secrets[token.Name][token.Key])
		require.Contains(c.t, metrics, "minikafka_health_status")
	}
}

// requireHookWaitsForFailedPod deletes a pod while another one is down, as a rolling update can.
func (c *cluster) requireHookWaitsForFailedPod(clients clientPair) {
	c.failNode("-0")
	deleted := c.pod("-1").Metadata
	c.kubectl("delete", "pod", deleted.Name, "--wait=false")
	c.awaitOutput("is not safe", "logs", deleted.Name)
	clients.awaitProgress(c.t)
	require.Equal(c.t, deleted.UID, c.pod("-1").Metadata.UID, "the hook has not waited for the failed pod")
	require.NotContains(c.t, c.log("-1"), "stopping the node")

	c.restoreNode("-0")
	await(c.t, "the replacement of "+deleted.Name, func() bool {
		return c.pod("-1").Metadata.UID != deleted.UID && c.pod("-1").node().Ready
	})
	c.awaitRollouts()
	clients.awaitProgress(c.t)
}

// requireNoRestart checks that an update changes no pod template.
func (c *cluster) requireNoRestart(update func()) {
	c.t.Helper()
	count := len(c.podHistory())
	update()
	require.Len(c.t, c.podHistory(), count)
}

// The subtests share one Kubernetes cluster.
func TestKubernetes(t *testing.T) {
	prereq.Need(t, prereq.Kubernetes, prereq.Kubelet, prereq.Helm, prereq.Podman, prereq.Kcat)
	if !brokerproc.Isolate(t, brokerproc.Sandbox) {
		return
	}
	testtier.Run(t, testtier.Release,
		testClusterAcceptsManifestsAndRejectsUnsafeChanges,
		testClusterOfCombinedNodesLosesNothingInRollingUpdate,
		testClusterWithDedicatedControllersLosesNothingInRollingUpdate,
		testClusterGrowsAndRestartsOneBrokerAtATime,
		testClusterFromTemplateDoesNotReplaceLostVolumeOfOnlyController,
		testClusterWithoutPersistenceKeepsReplicatedRecordsAndServesPortForward,
		testClusterOfOneNodeWithoutPersistenceRestartsEmpty,
		testClusterDoesNotStartWithoutRack,
	)
}

func testClusterAcceptsManifestsAndRejectsUnsafeChanges(t *testing.T) {
	t.Parallel()
	require.NoError(t, startKubernetes())
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	run(t, "./apiserver.sh", binary)
}

func testClusterOfCombinedNodesLosesNothingInRollingUpdate(t *testing.T) {
	c := newCluster(t, "three-nodes")
	c.createSecrets()
	c.createVolumes("-0", "-1", "-2")
	pipe(t, c.prepareVolume("backups")+`
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups, namespace: three-nodes}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}`, "create")
	values := []string{valuesFlag("combined"), "--set", "external.firstNodePort=30110"}
	c.deploy(values...)
	clients := c.startClients("nodes.example.com:30110")
	c.requireScrapes("podmonitors")
	require.Contains(t, c.cli("cluster info -o json"), "zone-a")
	serviceIP := c.kubectl("get", "service", c.name, "--output=jsonpath={.spec.clusterIP}")
	subjects := get(t, "https://"+serviceIP+":8081/subjects", c.secrets["credentials"]["ca.pem"],
		c.serviceName(), "Basic YXBwOnNlY3JldA==") // app:secret
	require.Contains(t, subjects, "shop.internal-value")

	values = append(values, "--set", "state.content.topics.declared.partitions=1")
	c.requireNoRestart(func() { c.deploy(values...) })
	c.awaitOutput("declared", c.inPod("-0", "minikafka topic list")...)

	values = append(values, "--set", `config.num\.partitions=7`)
	c.requireRollingUpdate(func() { c.deploy(values...) })
	c.cli("topic create updated")
	require.Contains(t, c.cli("topic show updated -o json"), `"partition": 6`)
	c.requireHookWaitsForFailedPod(clients)

	// The first pod, which chooses the ID of a new cluster, loses its volume.
	c.failNode("-0")
	c.replaceVolume("-0")
	c.awaitRollouts()
	count := clients.requireNoLoss(t)
	c.awaitOutput("complete", c.inPod("-0", "minikafka backup list")...)
	c.requireHealthy(3)

	// The hooks end although the Services remain, as in the deletion of a namespace.
	c.kubectl("delete", "statefulset", c.name)
	await(t, "all pods to stop", func() bool { return len(c.currentPods()) == 0 })
	// A new installation continues with the volumes of the previous one.
	run(t, "helm", "uninstall", release, "--namespace", c.namespace)
	c.deploy(values...)
	c.requireHealthy(3)
	require.Len(t, strings.Fields(c.cli("consume shop.internal")), count)
}

func testClusterWithDedicatedControllersLosesNothingInRollingUpdate(t *testing.T) {
	c := newCluster(t, "two-roles")
	c.createSecrets()
	c.createVolumes("-0", "-1", "-2", "-3", "-4", "-brokers-100", "-brokers-101", "-brokers-102")
	// The documented client configuration for a certificate from cert-manager.
	credentials := c.secrets["credentials"]
	_, login, _ := strings.Cut(credentials["client.properties"], "sasl.mechanism=")
	credentials["client.properties"] = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=" + login +
		"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=/etc/kafka/secrets/ca.pem\n"
	renewed := generateSecrets(t, c.certificateHosts()+",old.test")
	credentials["ca.pem"] += renewed["ca.pem"]
	c.applySecret("credentials", credentials)
	c.issueCertificate(credentials["node.pem"])
	c.deploy(valuesFlag("dedicated"))
	c.assignLoadBalancers()
	clients := c.startClients("kafka-bootstrap.example.com:9094")
	c.requireScrapes("servicemonitors")
	require.Contains(t, c.log("-brokers-100"), "q1Sh-9_ISia_zwGINzRvyQ")
	c.requireHookWaitsForFailedPod(clients)

	// A renewal needs no restart. A certificate that lacks a previous host does, so no hook may wait for it.
	c.issueCertificate(renewed["node.pem"])
	c.awaitLogOfAllPods("reloaded TLS certificate")
	c.issueCertificate(credentials["node.pem"])
	c.awaitLogOfAllPods("restart the node to apply them")

	// Adding voters restarts every pod of both StatefulSets.
	c.requireRollingUpdate(func() { c.deploy(valuesFlag("dedicated"), "--set", "controllers.replicas=5") })
	clients.requireNoLoss(t)
	c.requireHealthy(5)
}

func testClusterGrowsAndRestartsOneBrokerAtATime(t *testing.T) {
	c := newCluster(t, "growth")
	c.createVolumes("-0", "-1", "-2", "-brokers-100")
	c.deploy("--set", "external.type=NodePort,external.allowInsecure=true,external.firstNodePort=30130")
	require.NotContains(t, c.log("-0"), "5L6g3nShT-eMCtK--X86sw", "the image's shared cluster ID")
	c.requireHealthy(1)
	c.cli("topic create shop.internal shop.external --partitions 4")
	clients := c.startClients(nodeIP + ":30130")

	c.deploy("--reuse-values", "--set", "controllers.replicas=3,brokers.replicas=1")
	// The new pods can be ready before their DNS records exist. The offsets topic still has one replica.
	c.awaitOnlyProblem("too_few_replicas")
	c.cli("topic alter shop.internal --replication-factor 3")
	c.cli("topic alter shop.external --replication-factor 3")
	c.cli("cluster balance --max-disk 100") // The volumes share the disk of the host.
	c.requireHealthy(3)

	// Both StatefulSets have brokers, and delete their last pods at the same moment.
	c.requireRollingUpdate(func() { c.deploy("--reuse-values", "--set", "commonLabels.team=streaming") })
	clients.requireNoLoss(t)
	c.requireHealthy(3)
}

// applyTemplate pipes the output of helm template to kubectl, whose own namespace is default.
func (c *cluster) applyTemplate(values string) {
	manifest := run(c.t, "helm", "template", release, chartDir, "-n", c.namespace, testValues, "--set", values)
	pipe(c.t, manifest, "apply")
	c.awaitRollouts()

	pipe(c.t, manifest, "diff")
	// Argo CD compares the claim templates without the API server's help.
	rendered := workloads(c.t, parseManifest(c.t, manifest))
	for i, stored := range workloads(c.t, c.objects("statefulsets")) {
		require.JSONEq(c.t, string(rendered[i].VolumeClaimTemplates), string(stored.VolumeClaimTemplates))
	}
}

func testClusterFromTemplateDoesNotReplaceLostVolumeOfOnlyController(t *testing.T) {
	c := newCluster(t, "piped")
	values := "fullnameOverride=" + strings.Repeat("x", 63) + ",controllers.dedicated=true,brokers.replicas=2," +
		"tls.enabled=true,tls.existingSecret=credentials,sasl.enabled=true,sasl.existingSecret=credentials"
	c.name = ofKind(render(t, release, "--set", values), "StatefulSet")[0].Metadata.Name
	c.createSecrets()
	c.createVolumes("-0", "-brokers-100", "-brokers-101")
	c.applyTemplate(values)
	log := c.kubectl("logs", c.name+"-0", "--all-containers")
	require.NotContains(t, log, "failed to check all pods")
	require.NotContains(t, log, "ignoring configuration")
	c.cli("topic create numbers --partitions 4")
	c.produceNumbers("numbers")

	// The controller and the last broker are deleted at the same moment.
	c.requireRollingUpdate(func() { c.applyTemplate(values + ",log.format=json") })
	c.requireHealthy(1)

	c.failNode("-0")
	c.replaceVolume("-0")
	c.awaitInitFailure("refusing to create a new cluster")

	// The broker that was restarted first has the leaderships, so it becomes unready without its follower.
	const leader, follower = "-brokers-101", "-brokers-100"
	c.failNode(follower)
	await(t, "no pod to be ready", func() bool {
		return !slices.ContainsFunc(c.currentPods(), func(p pod) bool { return p.node().Ready })
	})
	// Commands must work although the client Service has no endpoint.
	c.awaitOutput("no_quorum", c.inPod(leader, "minikafka cluster health -o json")...)

	// The result outlasts the brokers.
	c.failNode(leader)
	c.deletePodNow("-0")
	c.awaitInitFailure("refusing to create a new cluster")

	for _, suffix := range []string{"-0", leader, follower} {
		c.restoreNode(suffix)
	}
	c.awaitRollouts()
	c.requireHealthy(1)
	requireNumbers(t, c.cli("consume numbers -o value"))
}

func testClusterWithoutPersistenceKeepsReplicatedRecordsAndServesPortForward(t *testing.T) {
	c := newCluster(t, "ephemeral")
	c.name = release + "-events"
	values := []string{valuesFlag("ephemeral"), "--set", "external.firstNodePort=9091"}
	notes := c.helm(values...)
	c.awaitRollouts()
	require.Empty(t, c.objects("persistentvolumeclaims"))
	c.awaitOutput("prepared\nrunning\n", c.inPod("-0", "ls /shared")...)
	c.cli("topic create numbers --partitions 6")
	c.cli("topic create unreplicated --replication-factor 1")
	c.produceNumbers("unreplicated")

	// kcat runs outside the cluster, and uses the commands that Helm has printed.
	kcat := func(input string, args ...string) (out string) {
		require.True(t, t.Run("kcat", func(t *testing.T) {
			commands := regexp.MustCompile(`kubectl (.* port-forward .*) &`).FindAllStringSubmatch(notes, -1)
			require.Len(t, commands, 3)
			for _, command := range commands {
				startProcess(t, exec.Command("kubectl", strings.Fields(command[1])...))
			}
			await(t, "the forwarded ports", func() bool {
				return strings.Count(run(t, "ss", "-Htln4", "sport >= 9092 and sport <= 9094"), "\n") == 3
			})
			cmd := exec.Command("timeout", append([]string{"5m", "kcat", "-b", "localhost:9092"}, args...)...)
			cmd.Stdin = strings.NewReader(input)
			out = output(t, cmd)
		}))
		return out
	}
	kcat(numbers(t), "-P", "-t", "numbers", "-X", "sticky.partitioning.linger.ms=0")

	// Every broker and controller starts again with an empty disk.
	c.requireRollingUpdate(func() { c.deploy(append(values, "--set", "log.format=json")...) })
	requireNumbers(t, kcat("", "-G", "laptop", "-o", "beginning", "-e", "numbers"))
	require.Empty(t, c.cli("consume unreplicated"))
	c.awaitOutput("unreplicated-0", c.inPod("-0", "minikafka cluster losses")...)
	c.cli("cluster losses acknowledge")
	c.produceNumbers("unreplicated")
	c.requireHealthy(3)

	// Without a majority of its disks, the cluster reports the failure until it is installed again.
	c.kubectl("delete", "pod", c.name+"-1", c.name+"-2", "--now")
	c.awaitOutput("no_quorum", c.inPod("-0", "minikafka cluster health -o json")...)
	run(t, "helm", "uninstall", release, "--namespace", c.namespace, "--cascade", "foreground", "--wait")
	c.deploy(values...)
	c.requireHealthy(3)
	require.NotContains(t, c.cli("topic list"), "numbers")
}

func testClusterOfOneNodeWithoutPersistenceRestartsEmpty(t *testing.T) {
	c := newCluster(t, "one-node")
	c.deploy("--set", "persistence.enabled=false")
	c.requireHealthy(1) // The pod can be ready before its DNS record exists.
	c.cli("topic create numbers")
	c.requireRollingUpdate(func() { c.deploy("--reuse-values", "--set", "log.format=json") })
	c.requireHealthy(1)
	require.NotContains(t, c.cli("topic list"), "numbers")
}

func testClusterDoesNotStartWithoutRack(t *testing.T) {
	c := newCluster(t, "no-rack")
	c.helm("--set", "persistence.enabled=false,rack.enabled=true,rack.podLabel=rack")
	c.awaitInitFailure("the pod has no label rack")
}
