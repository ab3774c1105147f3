package docker

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// commandTimeout is long because the host may be overloaded.
const commandTimeout = 10 * time.Minute

// podmanConfig gives podman the bridge address of Docker. See also docker/podman.sh.
// With cgroup v2, the sandbox has no controller that could limit the number of processes.
const podmanConfig = `[containers]
default_ulimits = ["nofile=20000:20000", "nproc=32768:32768"]
pids_limit = 0
[network]
network_backend = "netavark"
default_subnet = "172.17.0.0/16"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
`

// podmanAsDocker adapts the arguments that podman 4.3 handles differently. install.md documents the one for load.
const podmanAsDocker = `#!/bin/bash
[ "$1" != load ] || exec podman pull -q "docker-archive:$3"
exec podman "${@/%:host-gateway/:172.17.0.1}"
`

// standInGo replaces the Go toolchain, so that a build packs the binary under test instead of compiling it.
const standInGo = `#!/bin/sh
case $1 in
mod) echo "downloading from $GOPROXY" ;;
env) [ "$2" != GOROOT ] || echo /go ;;
build) while [ "$1" != -o ]; do shift; done; cp /go/minikafka "$2" ;;
esac
`

// engine is podman or Docker Engine, which the command docker in PATH controls.
type engine struct {
	isDocker bool
	root     string // The absolute path of the repository.
	dir      string // The working directory of commands.
}

// run runs a shell command, and returns its standard output without the last newline.
func (e *engine) run(t *testing.T, command string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", command)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = e.dir, &stderr, time.Minute
	out, err := cmd.Output()
	require.NoError(t, err, "%s\n%s%s", command, out, &stderr)
	return strings.TrimSuffix(string(out), "\n")
}

func (e *engine) writeFile(t *testing.T, name, content string) {
	path := filepath.Join(e.dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(content), 0o755))
}

// startEngine returns an engine that has the image, on a host without IPv6. The file release.tar in its directory
// holds the image in the format of a release.
func startEngine(t *testing.T, isDocker bool) *engine {
	require.NotEmpty(t, os.Getenv("IN_SANDBOX"), "the test must isolate itself in the sandbox")
	root, err := filepath.Abs(repository)
	require.NoError(t, err)
	e := &engine{isDocker: isDocker, root: root, dir: t.TempDir()}
	binary := os.Getenv(brokerproc.BinaryEnv)
	require.FileExists(t, binary, "set %s", brokerproc.BinaryEnv)
	e.writeFile(t, "containers.conf", podmanConfig)
	t.Setenv("CONTAINERS_CONF", filepath.Join(e.dir, "containers.conf"))
	t.Setenv("PATH", filepath.Join(e.dir, "bin")+":"+os.Getenv("PATH"))
	e.run(t, "mkdir bin; ln -s '"+binary+"' bin/minikafka")
	e.setIPv6(t, false)
	e.run(t, "ip address add "+lanAddress+"/32 dev lo")

	release := image + ":" + e.run(t, "cat '"+root+"/VERSION'")
	e.run(t, "BINARY='"+binary+"' '"+root+"/docker/build.sh'")
	e.run(t, "'"+root+"/packaging/oci.sh' "+image+" "+release+" layout")
	e.run(t, "tar -C layout -cf release.tar blobs index.json manifest.json oci-layout")
	if e.isDocker {
		e.startDocker(t)
		e.run(t, "docker load -i release.tar; docker tag "+release+" "+image)
	} else {
		e.writeFile(t, "bin/docker", podmanAsDocker)
		// podman binds a published address before it creates the bridge that has it.
		e.run(t, "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind")
	}
	return e
}

func (e *engine) setIPv6(t *testing.T, isEnabled bool) {
	value := map[bool]string{true: "0", false: "1"}[isEnabled]
	e.run(t, "echo "+value+" | tee /proc/sys/net/ipv6/conf/{all,default}/disable_ipv6")
}

// startDocker starts Docker Engine, and gives it stand-ins for the Dockerfile's base images.
func (e *engine) startDocker(t *testing.T) {
	dockerDir := filepath.Join(e.root, "compat-tests/.cache/docker")
	tools := filepath.Join(dockerDir, "engine/usr")
	t.Setenv("PATH", tools+"/bin:"+tools+"/sbin:"+os.Getenv("PATH"))
	t.Setenv("DOCKER_HOST", "unix:///run/docker.sock")
	t.Setenv("DOCKER_CONFIG", e.dir)
	t.Setenv("DOCKER_BUILDKIT", "0")
	e.run(t, "mkdir cli-plugins; ln -s '"+dockerDir+"/compose/bin/docker-compose' cli-plugins/")

	var log strings.Builder
	daemon := exec.Command("dockerd", "--oom-score-adjust", "0", "--default-ulimit", "nofile=20000:20000")
	daemon.Stderr, daemon.WaitDelay = &log, time.Minute
	require.NoError(t, daemon.Start())
	t.Cleanup(func() {
		assert.NoError(t, daemon.Process.Signal(syscall.SIGTERM))
		assert.NoError(t, daemon.Wait(), &log)
	})
	e.run(t, "for _ in $(seq 600); do docker version && exit; sleep 0.2; done; exit 1")

	e.writeFile(t, "golang/go", standInGo)
	e.writeFile(t, "golang/LICENSE", "The Go Authors") // packaging/licenses.sh looks for these words.
	e.writeFile(t, "golang/Dockerfile", "FROM debian:13-slim\nCOPY . /go\nENV PATH=/go:/usr/bin\n")
	e.run(t, "docker import '"+dockerDir+"/debian.tar' debian:13-slim")
	e.run(t, "cp bin/minikafka golang/; docker build -t golang:1.27 golang")
}

// startHostBroker runs a broker's command line outside a container, until the test ends.
func (e *engine) startHostBroker(t *testing.T, command string) {
	var log strings.Builder
	broker := exec.Command("bash", "-c", "exec "+command)
	broker.Dir, broker.Stderr = e.dir, &log
	require.NoError(t, broker.Start())
	t.Cleanup(func() {
		assert.NoError(t, broker.Process.Signal(syscall.SIGTERM))
		assert.NoError(t, broker.Wait(), &log)
	})
}

// removeContainers removes all containers and networks, after logging their output if the test has failed.
func (e *engine) removeContainers(t *testing.T) {
	if t.Failed() {
		t.Log(e.run(t, "for id in $(docker ps -aq); do docker logs --tail 30 $id 2>&1; done"))
	}
	if e.isDocker {
		e.run(t, "docker ps -aq | xargs -r docker rm -f -v; docker network prune -f")
	} else {
		e.run(t, "podman rm -a -f -v -t 0; podman network prune -f")
	}
}
