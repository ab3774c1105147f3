apiVersion: v2
name: minikafka
description: A message broker that is compatible with Apache Kafka clients
type: application
version: 0.1.0
appVersion: "0.1.0"
# Node IDs come from the pod index label, which Kubernetes sets from 1.28 on.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming, messaging]
