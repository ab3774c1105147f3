// Package backup tests `minikafka backup` with real processes: a cluster is backed up under load and kills, erased,
// and restored into clusters of other sizes.
//
// The tests need Linux and the build tag backupsuite. The flag -kafka makes Apache Kafka the source cluster.
package backup
