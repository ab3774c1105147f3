// Package dumplog compares `minikafka dump-log` with Apache Kafka's DumpLogSegments on files
// written by both brokers. The output must match line by line, except for the known differences.
// DumpLogSegments must also find no corruption in Mini Kafka's files, even after SIGKILL.
//
// The workload covers committed, aborted and open transactions, transactional offset commits, all
// codecs, retention and compaction. The compacted topic is read back to check the latest value of
// each key.
package dumplog
