// Package backup tests `minikafka backup` with real processes: a cluster is backed up under load and kills, erased,
// and restored into clusters of other sizes.
package backup
