package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"minikafka/admin/schema"
)

// protobufSuffix follows the path of an endpoint that reads records; see serveProtobufRead.
const protobufSuffix = "/protobuf"

// protobufChoice selects the message of Protobuf keys or values that have no schema ID.
type protobufChoice struct {
	// Files holds a .proto file and its imports. If it is empty, Subject and Version select the schema.
	Files   []schema.ProtoFile `json:"files"`
	Subject string             `json:"subject"`
	Version int                `json:"version"` // Zero selects the latest version.
	Message string             `json:"message"` // May be empty if the schema has one top-level message.
}

// readBody holds the options of a read that can be too large for a URL.
type readBody struct {
	Key   *protobufChoice `json:"key"`
	Value *protobufChoice `json:"value"`
	// These replace the query parameters, which are long if the topic has many partitions.
	Cursor    string `json:"cursor"`
	EndCursor string `json:"endCursor"`
}

// readBodyKey is the context key of a func() (*readBody, error).
type readBodyKey struct{}

// readBodyOf returns the body of a request that came through serveProtobufRead, and otherwise an
// empty one.
func readBodyOf(ctx context.Context) (*readBody, error) {
	if decode, ok := ctx.Value(readBodyKey{}).(func() (*readBody, error)); ok {
		return decode()
	}
	return new(readBody), nil
}

// serveProtobufRead serves a POST request like a GET request for its path without protobufSuffix, and so needs no
// write access. Its readBody is read only after the request has passed the authorization and the concurrency limits.
func (c *Console) serveProtobufRead(w http.ResponseWriter, r *http.Request) {
	decode := sync.OnceValues(func() (*readBody, error) { // A query can be retried.
		body := new(readBody)
		return body, decodeJSONBody(r, body)
	})
	get := r.Clone(context.WithValue(r.Context(), readBodyKey{}, decode))
	get.Method = http.MethodGet
	get.URL.Path = strings.TrimSuffix(r.URL.Path, protobufSuffix)
	get.URL.RawPath = ""
	c.mux.ServeHTTP(w, get)
}

// initPlainCodecs configures the decoder for a request that came through serveProtobufRead.
func (r *topicReader) initPlainCodecs(ctx context.Context) error {
	choices, err := readBodyOf(ctx)
	if err != nil || r.matcher.Decoder == nil {
		return err
	}
	if choices.Key != nil {
		r.matcher.Decoder.PlainKey, err = r.newPlainCodec(ctx, choices.Key)
		if err != nil {
			return fmt.Errorf("key: %w", err)
		}
	}
	if choices.Value != nil {
		r.matcher.Decoder.PlainValue, err = r.newPlainCodec(ctx, choices.Value)
		if err != nil {
			return fmt.Errorf("value: %w", err)
		}
	}
	return nil
}

func (c *clusterClient) newPlainCodec(ctx context.Context, choice *protobufChoice) (*schema.PlainCodec, error) {
	hasFiles, hasSubject := len(choice.Files) > 0, choice.Subject != ""
	if hasFiles == hasSubject {
		return nil, httpErrorf(http.StatusBadRequest, "select either .proto files or a subject")
	}
	if hasFiles {
		return c.registry.PlainCodecOfFiles(choice.Files, choice.Message)
	}
	name := schema.SubjectVersion{Subject: choice.Subject, Version: cmp.Or(choice.Version, schema.Latest)}
	return c.registry.PlainCodecOfSubject(ctx, name, choice.Message)
}
