// Package apply tests minikafka export, diff and apply as processes, against Mini Kafka and, with
// the build tag kafka, against Apache Kafka.
package apply
