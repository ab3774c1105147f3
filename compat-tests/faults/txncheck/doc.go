// Package txncheck runs a transactional workload while the broker is killed and restarted and
// requests are delayed, duplicated and dropped. It records a history, which package history checks
// for anomalies.
//
// The workload consists of:
//   - transactional producers of both protocol versions that commit, abort, crash, time out and get
//     fenced (producers.go)
//   - a consume-transform-produce group (processor.go)
//   - idempotent producers without transactions (idempotent.go)
//   - consumers at both isolation levels (readers.go)
//   - a watcher of group offsets and last stable offsets (offsetwatcher.go)
package txncheck
