// Package helm tests the Helm chart in packaging/helm/minikafka. Its tests have the build tag helm.
//
// The TestChart tests need only helm. The TestPods tests run the rendered pods with podman, as root
// and in their own network namespace. They take the place of the StatefulSet controller, the
// kubelet, cluster DNS and kube-proxy. docker/kubernetes.sh tests the chart with a real API server.
package helm
