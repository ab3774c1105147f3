// Package docker runs the docker commands of the documentation. Its tests have the build tag docker, and must
// run in harness/sandbox, where they can use fixed ports and names.
//
// The tests extract every code block with a docker command and run it. They also produce and consume through each
// broker that a block starts: from the host, inside the container and from another container.
//
// By default, podman stands in for docker and the image comes from docker/build.sh. With -docker, the tests start
// Docker Engine, which also runs the builds and Compose. The setup script installs it.
package docker
