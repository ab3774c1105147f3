package kclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/registryspec"
)

// registryTimeout exceeds the time within which a broker responds during an outage.
const registryTimeout = 30 * time.Second

// NewRegistryCall returns the Kafka request that carries r.
func NewRegistryCall(r *registryspec.Request) *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	privatetag.SchemaRegistryCall.Request().Set(&req.UnknownTags, *r)
	return req
}

// ParseRegistryResponse returns the schema registry's response in the response to [NewRegistryCall].
// It returns the Kafka error of resp, or [registryspec.ErrDisabled] if the cluster has no built-in registry.
func ParseRegistryResponse(resp *kmsg.DescribeClusterResponse) (*registryspec.Response, error) {
	if err := ResponseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	r, ok, err := privatetag.SchemaRegistryCall.Response().Get(&resp.UnknownTags)
	if !ok {
		return nil, cmp.Or(err, registryspec.ErrDisabled)
	}
	return &r, nil
}

// RegistryTransport is an http.RoundTripper for the REST API of the built-in registry. The registry authorizes the
// principal and the address of the Kafka connection. Request headers are ignored.
type RegistryTransport struct {
	// Client reaches any broker of the cluster, whether or not that broker has a registry listener.
	Client kmsg.Requestor
}

// RoundTrip implements http.RoundTripper. It returns ErrDisabled if the cluster has no built-in registry.
func (t RegistryTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	req := &registryspec.Request{Method: r.Method, URI: r.URL.RequestURI()}
	if r.Body != nil {
		var err error
		// The registry rejects a body that exceeds the limit by one byte.
		req.Body, err = io.ReadAll(io.LimitReader(r.Body, registryspec.MaxBodyBytes+1))
		if err := errors.Join(err, r.Body.Close()); err != nil {
			return nil, err
		}
	}
	described, err := Send(r.Context(), WithTimeout(t.Client, registryTimeout), NewRegistryCall(req))
	if err != nil {
		return nil, err
	}
	resp, err := ParseRegistryResponse(described)
	if err != nil {
		return nil, err
	}
	return &http.Response{
		Status: fmt.Sprint(resp.Status, " ", http.StatusText(resp.Status)), StatusCode: resp.Status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"Content-Type": {registryspec.ContentType}},
		Body:   io.NopCloser(bytes.NewReader(resp.Body)), ContentLength: int64(len(resp.Body)), Request: r,
	}, nil
}

// RegistryURL returns the base URL at which a broker serves the REST API, or "" if that broker has no registry
// listener. It returns ErrDisabled if the cluster has no built-in registry. A wildcard address is replaced
// by the host that the broker advertises to the client. The port is the bound one, which a container
// may publish under another number.
func RegistryURL(ctx context.Context, broker kmsg.Requestor) (string, error) {
	url, ok, err := CallExtension(ctx, broker, privatetag.SchemaRegistryURL, privatetag.Empty{})
	if !ok {
		return "", cmp.Or(err, registryspec.ErrDisabled)
	}
	return url, nil
}

// RegistryExcludedBrokers returns the brokers that cannot run the registry, such as those of Apache Kafka,
// and so must not host its topic. It returns ErrDisabled if the cluster has no built-in registry.
func RegistryExcludedBrokers(ctx context.Context, broker kmsg.Requestor) (ids []int32, err error) {
	ids, ok, err := CallExtension(ctx, broker, privatetag.SchemaRegistryExcluded, privatetag.Empty{})
	if !ok {
		return nil, cmp.Or(err, registryspec.ErrDisabled)
	}
	return ids, nil
}
