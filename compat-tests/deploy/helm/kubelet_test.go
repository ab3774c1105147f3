//go:build helm

package helm

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// image replaces the chart's image.
var image = cmp.Or(os.Getenv("MINIKAFKA_TEST_IMAGE"), "localhost/minikafka")

var containerCount atomic.Int32

// pod is a pod with its running container.
type pod struct {
	name, namespace, subdomain string
	labels                     map[string]string
	spec                       podSpec
	revision                   string // The StatefulSet's template from which the pod was created.
	isExternal                 bool   // The container runs outside Kubernetes, without cluster DNS.

	ip, dir, container string
	sandbox            *sandbox
	pid                string // Of the container's main process.
	ready, terminating atomic.Bool
}

// field returns a field of the downward API.
func (c *cluster) field(t *testing.T, p *pod, path string) string {
	if label, ok := strings.CutPrefix(path, "metadata.labels['"); ok {
		return p.labels[strings.TrimSuffix(label, "']")]
	}
	value, ok := map[string]string{
		"metadata.name": p.name, "metadata.namespace": p.namespace, "status.hostIP": c.nodeIP,
	}[path]
	require.True(t, ok, "unsupported field %s", path)
	return value
}

var variableReference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expand replaces $(NAME) and $$ as Kubernetes does. It leaves unknown references unchanged.
func expand(text string, env map[string]string) string {
	return variableReference.ReplaceAllStringFunc(text, func(reference string) string {
		if reference == "$$" {
			return "$"
		}
		if value, ok := env[reference[2:len(reference)-1]]; ok {
			return value
		}
		return reference
	})
}

func (c *cluster) secretValue(t *testing.T, ref secretKey) string {
	require.Contains(t, c.secrets[ref.Name], ref.Key, "Secret %s", ref.Name)
	return c.secrets[ref.Name][ref.Key]
}

func (c *cluster) environment(t *testing.T, p *pod, spec container) map[string]string {
	env := map[string]string{}
	for _, v := range spec.Env {
		switch from := v.ValueFrom; {
		case from.FieldRef.FieldPath != "":
			env[v.Name] = c.field(t, p, from.FieldRef.FieldPath)
		case from.SecretKeyRef.Name != "":
			env[v.Name] = c.secretValue(t, from.SecretKeyRef)
		default:
			env[v.Name] = expand(v.Value, env)
		}
	}
	return env
}

// prepareVolume creates or updates a volume, and returns its directory. As under Kubernetes, root owns
// its files, and the pod has access through its fsGroup.
func (c *cluster) prepareVolume(t *testing.T, p *pod, v volume) string {
	dir, files, mode := filepath.Join(p.dir, v.Name), map[string]string{}, uint32(0o644)
	switch {
	case v.PersistentVolumeClaim != nil:
		dir = filepath.Join(c.dir, v.PersistentVolumeClaim.ClaimName)
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
	case v.ConfigMap != nil:
		files = c.configMaps[v.ConfigMap.Name]
		require.NotEmpty(t, files, "ConfigMap %s", v.ConfigMap.Name)
	case v.Secret != nil:
		files, mode = c.secrets[v.Secret.SecretName], v.Secret.DefaultMode
		require.NotEmpty(t, files, "Secret %s", v.Secret.SecretName)
	default:
		require.NotNil(t, v.Projected, "unsupported volume %s", v.Name)
		mode = v.Projected.DefaultMode
		for _, source := range v.Projected.Sources {
			for _, item := range source.Secret.Items {
				files[item.Path] = c.secretValue(t, secretKey{source.Secret.Name, item.Key})
			}
		}
	}
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, os.Chown(dir, 0, p.spec.SecurityContext.FSGroup))
	require.NoError(t, os.Chmod(dir, 0o775|os.ModeSetgid))
	if v.PersistentVolumeClaim == nil {
		writeFilesAtomically(t, dir, files, os.FileMode(mode))
	}
	return dir
}

// writeFilesAtomically uses the kubelet's layout. Each file is a link into ..data, which is a link to
// the directory of the current version.
func writeFilesAtomically(t *testing.T, dir string, files map[string]string, mode os.FileMode) {
	version := fmt.Sprintf("..%x", sha256.Sum256(fmt.Appendf(nil, "%q", files)))
	previous, _ := os.Readlink(dir + "/..data") // A new volume has no link.
	if version == previous {
		return
	}
	require.NoError(t, os.Mkdir(filepath.Join(dir, version), 0o755))
	for name, text := range files {
		require.NoError(t, os.WriteFile(filepath.Join(dir, version, name), []byte(text), mode))
	}
	require.NoError(t, os.Symlink(version, dir+"/..data_tmp"))
	require.NoError(t, os.Rename(dir+"/..data_tmp", dir+"/..data"))
	for name := range files {
		if err := os.Symlink("..data/"+name, filepath.Join(dir, name)); !os.IsExist(err) {
			require.NoError(t, err)
		}
	}
	if previous != "" {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, previous)))
	}
}

// updateVolumes updates the Secrets and ConfigMaps that pods have mounted.
func (c *cluster) updateVolumes() {
	for _, p := range c.allPods() {
		for _, v := range p.spec.Volumes {
			c.prepareVolume(c.t, p, v)
		}
	}
}

// preparePod creates the pod's sandbox, and returns the directories of its volumes by name.
func (c *cluster) preparePod(t *testing.T, p *pod) map[string]string {
	p.dir = c.t.TempDir()
	c.t.Cleanup(func() {
		if log := p.log(); c.t.Failed() {
			c.t.Logf("end of the log of %s:\n%s", p.name, log[max(0, len(log)-4000):])
		}
	})
	p.ip, p.sandbox = c.subnetOf(p).newAddress(), newSandbox(t)
	c.t.Cleanup(p.sandbox.close)
	c.subnetOf(p).attach(t, p.sandbox.pid, p.ip)
	hosts, resolver := c.publicHosts, "nameserver 127.0.0.1\n"
	if !p.isExternal {
		hosts = fmt.Sprintf("%s %s.%s.%s%s %[2]s\n", p.ip, p.name, p.subdomain, p.namespace, serviceDomain)
		resolver = fmt.Sprintf("search %s%s svc.cluster.local cluster.local\nnameserver %s\noptions ndots:5\n",
			p.namespace, serviceDomain, c.dnsIP)
	}
	require.NoError(t, os.WriteFile(p.dir+"/hosts", []byte("127.0.0.1 localhost\n"+hosts), 0o644))
	require.NoError(t, os.WriteFile(p.dir+"/resolv.conf", []byte(resolver), 0o644))
	volumes := map[string]string{}
	for _, v := range p.spec.Volumes {
		volumes[v.Name] = c.prepareVolume(t, p, v)
	}
	return volumes
}

func (c *cluster) subnetOf(p *pod) *subnet {
	if p.isExternal {
		return c.external
	}
	return c.internal
}

// createContainer creates a container in the pod's sandbox, and returns its name.
func (c *cluster) createContainer(t *testing.T, p *pod, spec container, volumes map[string]string) string {
	name := fmt.Sprintf("helm-%d-%d", os.Getpid(), containerCount.Add(1))
	args := []string{
		"create", "--name", name, "--hostname", p.name, "--pull=never", "--no-healthcheck",
		"--network=ns:/proc/" + p.sandbox.pid + "/ns/net",
		"--image-volume=ignore", "--read-only-tmpfs=false", "--no-hosts",
		"--log-driver=k8s-file", "--log-opt=path=" + p.dir + "/log",
		"--volume", p.dir + "/hosts:/etc/hosts:ro", "--volume", p.dir + "/resolv.conf:/etc/resolv.conf:ro",
		fmt.Sprint("--user=", p.spec.SecurityContext.RunAsUser),
		fmt.Sprint("--group-add=", p.spec.SecurityContext.FSGroup),
		fmt.Sprint("--read-only=", spec.SecurityContext.ReadOnlyRootFilesystem),
		"--memory=" + cmp.Or(strings.TrimSuffix(spec.Resources.Limits.Memory, "i"), "0"),
	}
	if !spec.SecurityContext.AllowPrivilegeEscalation {
		args = append(args, "--security-opt=no-new-privileges")
	}
	for _, capability := range spec.SecurityContext.Capabilities.Drop {
		args = append(args, "--cap-drop="+capability)
	}
	for _, m := range spec.VolumeMounts {
		require.Contains(t, volumes, m.Name)
		mode := map[bool]string{true: "ro", false: "rw"}[m.ReadOnly]
		args = append(args, "--volume", volumes[m.Name]+":"+m.MountPath+":"+mode)
	}
	env := c.environment(t, p, spec)
	for variable, value := range env {
		args = append(args, "--env", variable+"="+value)
	}
	var command []string
	for _, word := range append(spec.Command, spec.Args...) {
		command = append(command, expand(word, env))
	}
	entrypoint, err := json.Marshal(command)
	require.NoError(t, err)
	run(t, "podman", append(args, "--entrypoint", string(entrypoint), image)...)
	c.t.Cleanup(func() { run(c.t, "podman", "rm", "--force", "--time=0", name) })
	return name
}

// runInitContainers publishes the pod's address, and reports whether all its init containers have succeeded.
func (c *cluster) runInitContainers(t *testing.T, p *pod, volumes map[string]string) bool {
	c.mu.Lock()
	c.pods[p.name] = p
	c.mu.Unlock()
	for _, spec := range p.spec.InitContainers {
		name := c.createContainer(t, p, spec, volumes)
		run(t, "podman", "start", name)
		if strings.TrimSpace(run(t, "podman", "wait", name)) != "0" {
			return false
		}
	}
	return true
}

func (c *cluster) startContainer(t *testing.T, p *pod, volumes map[string]string) {
	require.Len(t, p.spec.Containers, 1)
	p.container = c.createContainer(t, p, p.spec.Containers[0], volumes)
	run(t, "podman", "start", p.container)
	p.pid = strings.TrimSpace(run(t, "podman", "inspect", "--format={{.State.Pid}}", p.container))
}

// startPod starts a pod of a StatefulSet, and runs its readiness probe until the container exits.
func (c *cluster) startPod(t *testing.T, p *pod) {
	volumes := c.preparePod(t, p)
	require.True(t, c.runInitContainers(t, p, volumes), "an init container of %s failed", p.name)
	c.startContainer(t, p, volumes)
	go func() {
		for ; p.running(); time.Sleep(pollInterval) {
			p.ready.Store(p.passes(p.spec.Containers[0].ReadinessProbe))
		}
		p.ready.Store(false)
	}()
}

// runPreStopHook marks the pod as terminating, and returns when its preStop hook has succeeded.
func (p *pod) runPreStopHook(t *testing.T) {
	p.terminating.Store(true)
	if command := p.spec.Containers[0].Lifecycle.PreStop.Exec.Command; len(command) > 0 {
		p.exec(t, command...)
	}
}

// stopPod sends a signal to the container, removes the pod, and returns the exit status.
func (c *cluster) stopPod(t *testing.T, p *pod, signal string) string {
	run(t, "podman", "kill", "--signal", signal, p.container)
	defer c.removePod(p)
	return strings.TrimSpace(run(t, "podman", "wait", p.container))
}

func (c *cluster) removePod(p *pod) {
	p.sandbox.close()
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pods, p.name)
}

func (p *pod) running() bool {
	_, err := os.Stat("/proc/" + p.pid)
	return err == nil
}

func (p *pod) log() string {
	text, _ := os.ReadFile(p.dir + "/log") // A container that has not started has no log.
	return string(text)
}

func (p *pod) exec(t *testing.T, command ...string) string {
	t.Helper()
	return run(t, "podman", append([]string{"exec", p.container}, command...)...)
}

// address returns the pod's IP address with the number of a named port.
func (p *pod) address(portName string) string {
	for _, port := range p.spec.Containers[0].Ports {
		if port.Name == portName {
			return net.JoinHostPort(p.ip, strconv.Itoa(port.ContainerPort))
		}
	}
	return ""
}

func (p *pod) passes(probe probe) bool {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + p.address(probe.HTTPGet.Port) + probe.HTTPGet.Path)
	if err != nil {
		return false
	}
	_ = resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}
