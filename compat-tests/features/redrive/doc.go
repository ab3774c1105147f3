// Package redrive tests `minikafka redrive` with the dead letters of Spring Kafka, Kafka Connect, Kafka Streams and a
// share group, on Mini Kafka and on Apache Kafka, while the command and the broker are killed.
package redrive
