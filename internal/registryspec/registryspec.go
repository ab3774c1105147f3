// Package registryspec carries requests to the built-in schema registry over the Kafka protocol (ADR 0039).
//
// A request of the REST API travels in a private tagged field of DescribeCluster. Brokers forward requests
// to the registry's leader in this way. Clients use it through [Transport], and then need neither the
// registry's URL nor a second login.
package registryspec

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/privatetag"
)

const (
	// MaxBodyBytes is the maximum size of a request body.
	MaxBodyBytes = 3 << 20
	// MaxFrameBytes is the maximum size of a DescribeCluster request while the registry is enabled.
	MaxFrameBytes = MaxBodyBytes + 1<<20
	// ContentType is the media type of the REST API.
	ContentType = "application/vnd.schemaregistry.v1+json"
	// BaseURL is a base URL for use with a Transport, which ignores the scheme and the host.
	BaseURL = "http://built-in-registry"
	// ConflictAdvice follows the report that a mirror or a restore has found the registry's topic in its destination.
	ConflictAdvice = "the two schema registries may have given one ID to different schemas, so the copied records " +
		"may not be decoded correctly. Use one registry for both clusters, or copy its schemas into a context with " +
		"`minikafka schema import`. If the destination's schemas are not needed, disable its registry and delete the topic"

	// transportTimeout exceeds the time within which a broker responds during an outage.
	transportTimeout = 30 * time.Second
)

// ErrDisabled is returned by Transport if the cluster has no built-in schema registry.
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

// ParseRequest reverses Request.Encode. The result does not reference data.
func ParseRequest(data []byte) (r *Request, err error) {
	r = new(Request)
	r.Body, err = decode(data, r)
	return r, err
}

// NewCall returns the Kafka request that carries r.
func NewCall(r *Request) *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(privatetag.SchemaRegistryCall, r.Encode())
	return req
}

// ParseResponse returns the registry's response in the response to NewCall. It returns ErrDisabled if there
// is none. The result does not reference resp.
func ParseResponse(resp *kmsg.DescribeClusterResponse) (r *Response, err error) {
	if err := kclient.ResponseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	data, ok := Tag(&resp.UnknownTags, privatetag.SchemaRegistryCall)
	if !ok {
		return nil, ErrDisabled
	}
	r = new(Response)
	if r.Body, err = decode(data, r); err != nil {
		return nil, fmt.Errorf("invalid response of the schema registry: %w", err)
	}
	return r, nil
}

// Tag returns the value of a tagged field, and whether it is present.
func Tag(tags *kmsg.Tags, tag uint32) (value []byte, ok bool) {
	tags.Each(func(t uint32, v []byte) {
		if t == tag {
			value, ok = v, true
		}
	})
	return value, ok
}

// Transport is an http.RoundTripper for the REST API of the built-in registry. The registry authorizes the
// principal and the address of the Kafka connection. Request headers are ignored.
type Transport struct {
	// Client reaches any broker of the cluster, whether or not that broker has a registry listener.
	Client kmsg.Requestor
}

// RoundTrip implements http.RoundTripper. It returns ErrDisabled if the cluster has no built-in registry.
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	req := &Request{Method: r.Method, URI: r.URL.RequestURI()}
	if r.Body != nil {
		var err error
		req.Body, err = io.ReadAll(io.LimitReader(r.Body, MaxBodyBytes+1)) // The registry rejects that size.
		if err := errors.Join(err, r.Body.Close()); err != nil {
			return nil, err
		}
	}
	described, err := kclient.Send(r.Context(), kclient.WithTimeout(t.Client, transportTimeout), NewCall(req))
	if err != nil {
		return nil, err
	}
	resp, err := ParseResponse(described)
	if err != nil {
		return nil, err
	}
	return &http.Response{
		Status: fmt.Sprint(resp.Status, " ", http.StatusText(resp.Status)), StatusCode: resp.Status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{"Content-Type": {ContentType}},
		Body: io.NopCloser(bytes.NewReader(resp.Body)), ContentLength: int64(len(resp.Body)), Request: r,
	}, nil
}

// URL returns the base URL at which a broker serves the REST API, or "" if that broker has no registry
// listener. It returns ErrDisabled if the cluster has no built-in registry. A wildcard address is replaced
// by the host that the broker advertises to the client. The port is the bound one, which a container
// may publish under another number.
func URL(ctx context.Context, broker kmsg.Requestor) (string, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(privatetag.SchemaRegistryURL, []byte{})
	resp, err := kclient.Send(ctx, broker, req)
	if err != nil {
		return "", err
	}
	if url, ok := Tag(&resp.UnknownTags, privatetag.SchemaRegistryURL); ok {
		return string(url), nil
	}
	return "", ErrDisabled
}

// ExcludedBrokers returns the brokers that cannot run the registry, such as those of Apache Kafka, and so must not
// host its topic. It returns ErrDisabled if the cluster has no built-in registry.
func ExcludedBrokers(ctx context.Context, broker kmsg.Requestor) (ids []int32, err error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(privatetag.SchemaRegistryExcluded, []byte{})
	resp, err := kclient.Send(ctx, broker, req)
	if err != nil {
		return nil, err
	}
	value, ok := Tag(&resp.UnknownTags, privatetag.SchemaRegistryExcluded)
	if !ok {
		return nil, ErrDisabled
	}
	err = json.Unmarshal(value, &ids)
	return ids, err
}
