// Package tools tests command-line tool compatibility. One test runs the shell scripts, which use
// Apache Kafka's tools on Mini Kafka. The other runs the scenarios in testdata with both Apache Kafka's
// tools and Mini Kafka's kafka-* commands against one broker and compares the output.
package tools
