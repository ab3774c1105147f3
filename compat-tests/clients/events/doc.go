// Package events applies each event of the test kit to a small pipeline in five client libraries,
// and compares what the pipelines do with the table in docs/reference/test-kit.md.
//
// A pipeline copies each record of one topic to another. For each library and group protocol, one
// driver runs the pipelines of all events, one at a time. It reads commands from stdin:
//
//	start BOOTSTRAP PROTOCOL GROUP INPUT OUTPUT AUTO_OFFSET_RESET AUTO_COMMIT_INTERVAL_MS
//	stop
//
// It writes a line to stdout for each of these reports:
//
//	assigned        The pipeline has joined its group, or has been given partitions.
//	revoked, lost   The library has run that callback with partitions.
//	received VALUE  The handler has been called.
//	consumed        The library would now commit the records that it has delivered.
//	sent VALUE      The broker has acknowledged the copy.
//	failed VALUE    The library has given up on the copy, and has told a callback.
//	exited ERROR    An error has ended the pipeline.
//	stopped         The command stop is complete.
//
// applications_test.go checks that each event of a group fails an application with the matching bug, and passes a
// correct one. grouptest_test.go checks the verdicts of `minikafka group test`.
package events
