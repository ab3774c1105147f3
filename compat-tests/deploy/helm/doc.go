// Package helm tests the Helm chart in packaging/helm/minikafka. Its tests have the build tag helm.
//
// The TestChart tests need only helm. The TestCluster tests share a Kubernetes cluster with a real
// kubelet, which start-cluster runs in harness/sandbox.
package helm
