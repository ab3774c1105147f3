//go:build helm

package helm

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	release     = "shop"
	clusterName = release + "-minikafka"
	serviceName = clusterName + "." + namespace + ".svc"
	// certificateHosts follows docs/operations/kubernetes.md.
	certificateHosts = serviceName + ",*." + clusterName + "-nodes." + namespace + ".svc,*.example.com"
)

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
	c.secrets["credentials"] = generateSecrets(c.t, certificateHosts)
	c.secrets["passwords"] = map[string]string{"app": "secret"}
	c.issueCertificate(c.secrets["credentials"]["node.pem"])
}

// issueCertificate creates or updates a Secret in the format of cert-manager.
func (c *cluster) issueCertificate(nodePEM string) {
	split := strings.Index(nodePEM, "-----BEGIN CERTIFICATE")
	c.secrets["certificate"] = map[string]string{
		"tls.key": nodePEM[:split], "tls.crt": nodePEM[split:], "ca.crt": c.secrets["credentials"]["ca.pem"],
	}
	c.updateVolumes()
}

func (c *cluster) awaitLogOfAllPods(text string) {
	for _, p := range c.allPods() {
		await(c.t, p.name+" to log "+text, func() bool { return strings.Contains(p.log(), text) })
	}
}

// dataDir returns the directory of a pod's persistent volume.
func (c *cluster) dataDir(p *pod) string { return filepath.Join(c.dir, "data-"+p.name) }

// requireInitFailure checks that the first pod of a StatefulSet does not start, and deletes it.
func (c *cluster) requireInitFailure(set object, message string) {
	p := newPod(c.t, set, 0)
	require.False(c.t, c.runInitContainers(c.t, p, c.preparePod(c.t, p)))
	require.Contains(c.t, p.log(), message)
	c.removePod(p)
}

// cli runs a minikafka command in the first pod, as kubectl exec does.
func (c *cluster) cli(args string) string {
	c.t.Helper()
	return c.pod(clusterName+"-0").exec(c.t, append([]string{"minikafka"}, strings.Fields(args)...)...)
}

func (c *cluster) requireHealthy(voters int) {
	c.t.Helper()
	var health struct{ Voters []any }
	require.NoError(c.t, json.Unmarshal([]byte(c.cli("cluster health --wait 2m -o json")), &health))
	require.Len(c.t, health.Voters, voters)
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

// requireScrapes scrapes every pod as the Prometheus Operator would for a monitor.
func (c *cluster) requireScrapes(monitor object) {
	type endpoint struct {
		Port, Scheme  string
		Authorization struct{ Credentials secretKey }
		TLSConfig     struct {
			ServerName string
			CA         struct{ Secret secretKey }
		}
	}
	spec := specOf[struct{ Endpoints, PodMetricsEndpoints []endpoint }](c.t, monitor)
	e := append(spec.Endpoints, spec.PodMetricsEndpoints...)[0]
	for _, p := range c.endpoints(clusterName + "-nodes") {
		metrics := get(c.t, e.Scheme+"://"+p.address(e.Port)+"/metrics", c.secretValue(c.t, e.TLSConfig.CA.Secret),
			e.TLSConfig.ServerName, "Bearer "+c.secretValue(c.t, e.Authorization.Credentials))
		require.Contains(c.t, metrics, "minikafka_health_status")
	}
}

// requireHookWaitsForFailedPod deletes a pod while another one is down, as a rolling update can.
func (c *cluster) requireHookWaitsForFailedPod(set object, clients clientPair) {
	first := specOf[statefulSetSpec](c.t, set).Ordinals.Start
	failed, deleted := newPod(c.t, set, first), c.pod(newPod(c.t, set, first+1).name)
	c.stopPod(c.t, c.pod(failed.name), "KILL")
	hookEnded := make(chan struct{})
	concurrently(c.t, map[string]func(*testing.T){
		"deletion": func(t *testing.T) {
			defer close(hookEnded)
			deleted.runPreStopHook(t)
			require.NotNil(t, c.pod(failed.name), "the hook has not waited for %s", failed.name)
		},
		"recovery": func(t *testing.T) {
			await(t, "the hook's warning", func() bool { return strings.Contains(deleted.log(), "is not safe") })
			clients.awaitProgress(t)
			select {
			case <-hookEnded:
			default:
				c.startPod(t, failed)
			}
		},
	})
	require.Equal(c.t, "0", c.stopPod(c.t, deleted, "TERM"))
	clients.awaitProgress(c.t)
	c.rollOut(c.t, set)
}

func TestPodsOfCombinedNodesLoseNothingInRollingUpdate(t *testing.T) {
	c := newCluster(t)
	c.createSecrets()
	objects := render(t, release, valuesFlag("combined"))
	c.apply(objects)
	clients := c.startClients("nodes.example.com:30092")
	c.requireScrapes(ofKind(objects, "PodMonitor")[0])
	require.Contains(t, c.cli("cluster info -o json"), "zone-2")
	subjects := get(t, "https://"+c.serviceIPs[clusterName]+":8081/subjects", c.secrets["credentials"]["ca.pem"],
		serviceName, "Basic YXBwOnNlY3JldA==") // app:secret
	require.Contains(t, subjects, "shop.internal-value")

	// A change of the state file restarts no pod.
	c.apply(render(t, release, valuesFlag("combined"), "--set", "state.content.topics.declared.partitions=1"))
	await(t, "the new topic", func() bool { return strings.Contains(c.cli("topic list"), "declared") })

	updated := render(t, release, valuesFlag("combined"), "--set", `config.num\.partitions=7`)
	c.apply(updated)
	c.cli("topic create updated")
	require.Contains(t, c.cli("topic show updated -o json"), `"partition": 6`)
	c.requireHookWaitsForFailedPod(c.sets[0], clients)

	// The first pod, which chooses the ID of a new cluster, loses its volume.
	first := c.pod(clusterName + "-0")
	c.stopPod(t, first, "KILL")
	require.NoError(t, os.RemoveAll(c.dataDir(first)))
	c.apply(updated)
	count := clients.requireNoLoss(t)
	await(t, "a backup", func() bool { return strings.Contains(c.cli("backup list"), "complete") })
	c.requireHealthy(3)

	// A new installation continues with the volumes of the previous one.
	c.deleteAllPods()
	c.apply(updated)
	c.requireHealthy(3)
	require.Len(t, strings.Fields(c.cli("consume shop.internal")), count)
}

func TestPodsWithDedicatedControllersLoseNothingInRollingUpdate(t *testing.T) {
	c := newCluster(t)
	c.createSecrets()
	// The documented client configuration for a certificate from cert-manager.
	_, login, _ := strings.Cut(c.secrets["credentials"]["client.properties"], "sasl.mechanism=")
	c.secrets["credentials"]["client.properties"] = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=" + login +
		"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=/etc/kafka/secrets/ca.pem\n"
	renewed, original := generateSecrets(t, certificateHosts+",old.test"), c.secrets["credentials"]["node.pem"]
	c.secrets["credentials"]["ca.pem"] += renewed["ca.pem"]
	c.issueCertificate(original)
	objects := render(t, release, valuesFlag("dedicated"))
	c.apply(objects)
	clients := c.startClients("kafka-bootstrap.example.com:9094")
	c.requireScrapes(ofKind(objects, "ServiceMonitor")[0])
	require.Contains(t, c.pod(clusterName+"-brokers-100").log(), "q1Sh-9_ISia_zwGINzRvyQ")
	c.requireHookWaitsForFailedPod(c.sets[0], clients)

	// A renewal needs no restart. A certificate that lacks a previous host does, so no hook may wait for it.
	c.issueCertificate(renewed["node.pem"])
	c.awaitLogOfAllPods("reloaded TLS certificate")
	c.issueCertificate(original)
	c.awaitLogOfAllPods("restart the node to apply them")

	// Adding voters restarts every pod of both StatefulSets.
	c.apply(render(t, release, valuesFlag("dedicated"), "--set", "controllers.replicas=5"))
	clients.requireNoLoss(t)
	c.requireHealthy(5)
}

func TestPodsGrowFromOneNodeAndRestartOneBrokerAtATime(t *testing.T) {
	c := newCluster(t)
	values := "external.type=NodePort,external.allowInsecure=true"
	c.apply(render(t, release, "--set", values))
	require.NotContains(t, c.pod(clusterName+"-0").log(), "5L6g3nShT-eMCtK--X86sw", "the image's shared cluster ID")
	c.cli("topic create shop.internal shop.external --partitions 6")
	clients := c.startClients(c.nodeIP + ":30092")

	values += ",controllers.replicas=3,brokers.replicas=1"
	c.apply(render(t, release, "--set", values))
	c.cli("topic alter shop.internal --replication-factor 3")
	c.cli("topic alter shop.external --replication-factor 3")
	c.cli("cluster balance --max-disk 100") // The volumes share the disk of the host.
	c.cli("config set min.insync.replicas=2")
	c.requireHealthy(3)

	// Both StatefulSets have brokers, and delete their last pods at the same moment.
	c.apply(render(t, release, "--set", values+",log.format=json"))
	clients.requireNoLoss(t)
	c.requireHealthy(3)
}

func TestPodsOfOnlyControllerDoNotReplaceLostVolume(t *testing.T) {
	c := newCluster(t)
	c.createSecrets()
	values := "controllers.dedicated=true,brokers.replicas=2," +
		"tls.enabled=true,tls.existingSecret=credentials,sasl.enabled=true,sasl.existingSecret=credentials"
	c.apply(render(t, release, "--set", values))
	require.NotContains(t, c.pod(clusterName+"-0").log(), "failed to check all pods")
	require.NotContains(t, c.pod(clusterName+"-0").log(), "ignoring configuration")
	c.cli("topic create numbers --partitions 4")
	c.pod(clusterName+"-0").exec(t, "sh", "-c", "seq 100 | minikafka produce numbers")

	// The controller and the last broker are deleted at the same moment.
	objects := render(t, release, "--set", values+",log.format=json")
	c.apply(objects)
	c.requireHealthy(1)

	controller := c.pod(clusterName + "-0")
	// The broker that was restarted first has the leaderships, so it becomes unready without its follower.
	leader, follower := c.pod(clusterName+"-brokers-101"), c.pod(clusterName+"-brokers-100")
	dir, set := c.dataDir(controller), c.sets[0]
	c.stopPod(t, controller, "KILL")
	require.NoError(t, os.Rename(dir, dir+".lost"))
	c.requireInitFailure(set, "refusing to create a new cluster")

	// Commands must work although the client Service has no endpoint.
	c.stopPod(t, follower, "KILL")
	await(t, "no pod to be ready", func() bool { return len(c.endpoints(clusterName)) == 0 })
	await(t, "a health report", func() bool {
		return strings.Contains(leader.exec(t, "sh", "-c", "minikafka cluster health -o json; true"), "no_quorum")
	})

	// The result outlasts the brokers.
	c.stopPod(t, leader, "KILL")
	c.requireInitFailure(set, "refusing to create a new cluster")

	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(dir+".lost", dir))
	c.apply(objects)
	c.requireHealthy(1)
	require.Len(t, strings.Fields(c.cli("consume numbers")), 100)
}

func TestPodsDoNotStartWithoutRack(t *testing.T) {
	set := ofKind(render(t, release, "--set", "rack.enabled=true,rack.podLabel=rack"), "StatefulSet")[0]
	newCluster(t).requireInitFailure(set, "the pod has no label rack")
}
