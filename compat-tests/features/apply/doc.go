// Package apply tests minikafka export, diff and apply as processes, against Mini Kafka and
// against Apache Kafka.
package apply
