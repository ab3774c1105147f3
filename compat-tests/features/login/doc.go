// Package login tests the logins of the minikafka command against Apache Kafka.
package login
