// Package protocol implements Kafka's wire framing, request headers and record batch format. The
// request and response types come from franz-go's kmsg package.
//
// [ParseHeader] decodes a request header, and [CheckRequest] validates the untrusted body before
// kmsg decodes it. [Batch] is a zero-copy view of a record batch, [Validate] checks produced
// batches before they are appended, and [Builder] encodes new batches. [Client] sends requests to
// other nodes.
package protocol
