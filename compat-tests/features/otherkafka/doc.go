// Package otherkafka runs every command and console endpoint against three releases of Apache Kafka, as an
// administrator and as a reader. table_test.go has the expected outcomes, which
// docs/guides/connect-to-your-cluster.md summarizes.
package otherkafka
