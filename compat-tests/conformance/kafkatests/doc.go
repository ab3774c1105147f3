// Package kafkatests runs Apache Kafka's own integration tests, unmodified, against Mini Kafka.
//
// The Java adapter in the directory adapter makes Kafka's test harnesses start minikafka processes.
// This package distributes the test classes over JVMs, records the results, and compares them with
// expected-failures.txt. See docs/internals/testing.md.
package kafkatests
