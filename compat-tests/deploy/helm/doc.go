// Package helm tests the Helm chart in packaging/helm/minikafka.
//
// The TestChart tests need only helm. The subtests of TestKubernetes share a cluster with a real
// kubelet, which start-cluster runs in harness/sandbox.
package helm
