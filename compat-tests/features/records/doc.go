// Package records tests `minikafka produce`, `minikafka copy` and the queries of `minikafka consume`: with Apache
// Kafka, under faults, and against DuckDB.
package records
