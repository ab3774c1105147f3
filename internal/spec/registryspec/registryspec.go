// Package registryspec carries requests to the built-in schema registry over the Kafka protocol
// (docs/design/groups.md).
//
// A request of the REST API travels in a private tagged field of DescribeCluster. Brokers forward requests
// to the registry's leader in this way. Clients use it through kclient.RegistryTransport, and then need
// neither the registry's URL nor a second login.
package registryspec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

const (
	// MaxBodyBytes is the maximum size of a request body.
	MaxBodyBytes = 3 << 20
	// MaxFrameBytes is the maximum size of a DescribeCluster request while the registry is enabled.
	MaxFrameBytes = MaxBodyBytes + 1<<20
	// ContentType is the media type of the REST API.
	ContentType = "application/vnd.schemaregistry.v1+json"
	// AcceptUnknownHeader is the HTTP header with which a client, by the value "true", accepts unknown members.
	AcceptUnknownHeader = "Confluent-Accept-Unknown-Properties"
	// BaseURL is a base URL for use with kclient.RegistryTransport, which ignores the scheme and the host.
	BaseURL = "http://built-in-registry"
	// ConflictAdvice follows the report that a mirror has found the registry's topic in its destination.
	ConflictAdvice = "the two schema registries may have given one ID to different schemas, so the copied records " +
		"may not be decoded correctly. Use one registry for both clusters, or copy its schemas into a context with " +
		"`minikafka schema import`. If the destination's schemas are not needed, disable its registry and delete the topic"
)

// ErrDisabled means that the cluster has no built-in schema registry.
var ErrDisabled = errors.New(
	"the cluster has no built-in schema registry; enable it with minikafka.schema.registry.listeners")

// Request is a request to the registry.
type Request struct {
	Method string `json:"method"`
	URI    string `json:"uri"` // The escaped path and the query.
	// Principal, such as "User:alice", and Host, an IP address in the format of ACLs, identify the caller.
	// They count only if Forwarded is true. The caller is otherwise the connection's client.
	Principal string `json:"principal,omitempty"`
	Host      string `json:"host,omitempty"`
	// Forwarded is true in a request from another broker, which needs the ClusterAction ACL. The receiver
	// does not forward it again.
	Forwarded bool   `json:"forwarded,omitempty"`
	Body      []byte `json:"-"`
}

// Response is the registry's response.
type Response struct {
	Status int `json:"status"` // The HTTP status code.
	// Retriable is true if the request may succeed later or on another broker.
	Retriable bool `json:"retriable,omitempty"`
	// MayHaveWritten is true if a failed request may nevertheless have changed the registry.
	MayHaveWritten bool `json:"mayHaveWritten,omitempty"`
	// Cacheable, if not nil, is a schema that the receiving broker may serve during an outage.
	Cacheable *Cacheable `json:"cacheable,omitempty"`
	Body      []byte     `json:"-"`
}

// Cacheable describes a committed schema. The body of its Response holds the schema's fields.
type Cacheable struct {
	Context string `json:"context,omitempty"`
	ID      int32  `json:"id"`
	// Subject is a subject that makes the schema readable.
	Subject string `json:"subject"`
}

// Encode returns the value of privatetag.SchemaRegistryCall in a request.
func (r *Request) Encode() []byte { return encode(r, r.Body) }

// Encode returns the value of privatetag.SchemaRegistryCall in a response.
func (r *Response) Encode() []byte { return encode(r, r.Body) }

// encode returns the header as one line of JSON, followed by the body.
func encode(header any, body []byte) []byte {
	line, _ := json.Marshal(header) // The fields always encode.
	return bytes.Join([][]byte{line, body}, []byte{'\n'})
}

// decode reverses encode. It copies the body, because data may be a connection's buffer.
func decode(data []byte, header any) (body []byte, err error) {
	const maxHeaderBytes = 128 << 10
	line, body, _ := bytes.Cut(data, []byte{'\n'})
	if len(line) > maxHeaderBytes {
		return nil, fmt.Errorf("header of %d bytes is too large", len(line))
	}
	return bytes.Clone(body), json.Unmarshal(line, header)
}

// Decode reverses Encode. The result does not reference data.
func (r *Request) Decode(data []byte) (err error) {
	r.Body, err = decode(data, r)
	return err
}

// Decode reverses Encode. The result does not reference data.
func (r *Response) Decode(data []byte) (err error) {
	r.Body, err = decode(data, r)
	if err != nil {
		return fmt.Errorf("invalid response of the schema registry: %w", err)
	}
	return nil
}

// ACLTopic returns the topic whose ACLs apply to a subject, or "" for a context. The subject's context does
// not matter, so that it cannot be used to evade an ACL.
func ACLTopic(subject string) string {
	name := subject
	if strings.HasPrefix(subject, ":.") {
		_, name, _ = strings.Cut(subject[1:], ":")
	}
	for _, suffix := range []string{"-key", "-value"} {
		if topic, ok := strings.CutSuffix(name, suffix); ok && topic != "" {
			return topic
		}
	}
	return name
}
