// Package schemas tests the schema registry against Confluent's serializers for Python, JavaScript
// and Go, against its Java client, and against franz-go. It also compares package format with
// reference implementations: Apache Avro for Java, protoc and the JSON Schema organization's test suite.
package schemas
