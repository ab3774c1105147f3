// Package keystores gives the same keystores, truststores and PEM texts to Apache Kafka's DefaultSslEngineFactory
// and to Mini Kafka, and compares the chains and the trusted certificates. If only Kafka loads a file, the test runs
// the command in Mini Kafka's error, and compares the result. One JVM runs keytool and Kafka for all files.
package keystores
