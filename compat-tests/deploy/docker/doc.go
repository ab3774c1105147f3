// Package docker runs the docker commands of the documentation. Its tests run in
// harness/sandbox, where they can use fixed ports and names.
//
// The tests extract every code block with a docker command and run it. They also produce and consume through each
// broker that a block starts: from the host, inside the container and from another container.
//
// In one test, podman stands in for docker and the image comes from docker/build.sh. The other starts
// Docker Engine, which also runs the builds and Compose.
package docker
