// Package backups3 tests `minikafka backup` against a real S3 server, SeaweedFS, and compares its rate with rclone's.
//
// The tests have a network namespace of their own, because SeaweedFS uses a dozen fixed ports.
package backups3
