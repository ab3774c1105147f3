// Package tools tests command-line tool compatibility. The shell scripts run Apache Kafka's tools
// against Mini Kafka. The Go test runs the scenarios in testdata with both Apache Kafka's tools and
// Mini Kafka's kafka-* commands against one broker and compares the output.
package tools
