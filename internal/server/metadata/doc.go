// Package metadata models KRaft cluster metadata: the records of the metadata log, the immutable
// [Image] built from them, and the [Publisher] that delivers each new image and its [Delta] to
// subscribers.
package metadata
