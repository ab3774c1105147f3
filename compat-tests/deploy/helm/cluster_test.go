//go:build helm

package helm

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	pollInterval = 250 * time.Millisecond
	waitTimeout  = 5 * time.Minute
)

// cluster is a simulated Kubernetes cluster with one node address, and a network outside it.
type cluster struct {
	t                  *testing.T
	dir                string // Holds the persistent volumes.
	internal, external *subnet
	dnsIP, nodeIP      string

	// These change only while no rollout is running.
	publicHosts         string // The hosts file of external clients.
	secrets, configMaps map[string]map[string]string
	serviceIPs          map[string]string
	sets                []object

	stoppedBrokers atomic.Int32 // The number of brokers that rollouts are restarting.

	mu       sync.Mutex
	services map[string]*service
	pods     map[string]*pod
}

func newCluster(t *testing.T) *cluster {
	t.Parallel()
	c := &cluster{
		t: t, dir: t.TempDir(), internal: newSubnet(t), external: newSubnet(t),
		secrets: map[string]map[string]string{}, configMaps: map[string]map[string]string{},
		serviceIPs: map[string]string{}, services: map[string]*service{}, pods: map[string]*pod{},
	}
	c.dnsIP, c.nodeIP = c.internal.addLocalAddress(t), c.external.addLocalAddress(t)
	c.publicHosts = c.nodeIP + " nodes.example.com\n"
	conn, err := net.ListenPacket("udp", c.dnsIP+":53")
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	go c.serveDNS(conn)
	return c
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !condition(); time.Sleep(pollInterval) {
		require.True(t, time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}

// concurrently runs named steps as subtests, and ends the test if one fails.
func concurrently(t *testing.T, steps map[string]func(*testing.T)) {
	var wg sync.WaitGroup
	for name, step := range steps {
		wg.Go(func() { t.Run(name, step) })
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func (c *cluster) pod(name string) *pod {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pods[name]
}

func (c *cluster) allPods() []*pod {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.pods))
}

// apply applies the objects, and waits for the rollouts of all StatefulSets, which run concurrently.
func (c *cluster) apply(objects []object) {
	for _, o := range ofKind(objects, "ConfigMap") {
		c.configMaps[o.Metadata.Name] = o.Data
	}
	c.updateVolumes()
	for _, o := range ofKind(objects, "Service") {
		c.applyService(c.t, o)
	}
	c.sets = ofKind(objects, "StatefulSet")
	rollouts := map[string]func(*testing.T){}
	for _, set := range c.sets {
		rollouts["rollout of "+set.Metadata.Name] = func(t *testing.T) { c.rollOut(t, set) }
	}
	concurrently(c.t, rollouts)
}

// newPod returns a pod of a StatefulSet, as it is after it has been scheduled to a zone.
func newPod(t *testing.T, set object, ordinal int) *pod {
	spec := specOf[statefulSetSpec](t, set)
	p := &pod{
		name: fmt.Sprint(set.Metadata.Name, "-", ordinal), namespace: namespace, subdomain: spec.ServiceName,
		labels: spec.Template.Metadata.Labels, spec: spec.Template.Spec,
		revision: string(specOf[struct{ Template json.RawMessage }](t, set).Template),
	}
	p.labels["apps.kubernetes.io/pod-index"] = fmt.Sprint(ordinal)
	p.labels["statefulset.kubernetes.io/pod-name"] = p.name
	p.labels["topology.kubernetes.io/zone"] = fmt.Sprint("zone-", ordinal%3)
	for _, claim := range spec.VolumeClaimTemplates {
		p.spec.Volumes = append(p.spec.Volumes, volume{
			Name:                  claim.Metadata.Name,
			PersistentVolumeClaim: &struct{ ClaimName string }{claim.Metadata.Name + "-" + p.name},
		})
	}
	return p
}

// rollOut follows the StatefulSet controller with the Parallel policy. It creates all missing pods,
// and then replaces outdated ones from the highest ordinal down. It ignores minReadySeconds, which
// leaves the cluster less time to recover.
func (c *cluster) rollOut(t *testing.T, set object) {
	spec := specOf[statefulSetSpec](t, set)
	var wanted []*pod
	for i := range spec.Replicas {
		p := newPod(t, set, spec.Ordinals.Start+i)
		if wanted = append(wanted, p); c.pod(p.name) == nil {
			c.startPod(t, p)
		}
	}
	for _, p := range slices.Backward(wanted) {
		if old := c.pod(p.name); old.revision != p.revision {
			c.replacePod(t, old, p)
		}
		awaitReady(t, c.pod(p.name))
	}
}

func (c *cluster) replacePod(t *testing.T, old, replacement *pod) {
	old.runPreStopHook(t)
	if old.labels["minikafka/broker"] == "true" {
		assert.EqualValues(t, 1, c.stoppedBrokers.Add(1), "%s stops while another broker is down", old.name)
		defer c.stoppedBrokers.Add(-1)
	}
	require.Equal(t, "0", c.stopPod(t, old, "TERM"))
	c.startPod(t, replacement)
}

func awaitReady(t *testing.T, p *pod) {
	await(t, "the readiness of "+p.name, func() bool {
		require.True(t, p.running(), "%s has exited", p.name)
		return p.ready.Load()
	})
	require.True(t, p.passes(p.spec.Containers[0].LivenessProbe))
}

// deleteAllPods deletes the pods as the deletion of their namespace does, which leaves the Services.
// Each hook starts only after the previous pod has stopped, which is the worst order.
func (c *cluster) deleteAllPods() {
	pods := c.allPods()
	for _, p := range pods {
		p.terminating.Store(true)
	}
	for _, p := range pods {
		p.runPreStopHook(c.t)
		require.Equal(c.t, "0", c.stopPod(c.t, p, "TERM"))
	}
}
