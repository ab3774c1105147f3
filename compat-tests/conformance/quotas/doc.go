// Package quotas measures the throughput of clients with and without quotas, on Mini Kafka and on
// Apache Kafka.
package quotas
