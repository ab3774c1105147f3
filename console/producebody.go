package console

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/textfile"
	"minikafka/records/recordwriter"
)

// maxRequestRecords limits the records that a request posts or generates.
const maxRequestRecords = 10_000

// readProduceRequests returns the records in the body of r. isBatch is false if the body is a single JSON object, or
// with raw=true a value.
func readProduceRequests(r *http.Request) (requests []*produceRequest, isBatch bool, _ error) {
	mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	isLines := mediaType == "application/x-ndjson" || mediaType == "application/jsonl"
	// A page of another origin cannot send these types without a CORS preflight; see decodeJSONBody.
	isRaw := isSet(r, "raw") && (!isFromBrowser(r) || mediaType == "application/json")
	if mediaType != "application/json" && !isLines && !isRaw || isSet(r, "raw") && !isRaw {
		return nil, false, httpErrorf(http.StatusUnsupportedMediaType,
			"Content-Type must be application/json; to post the body as a record's value, add raw=true to the query")
	}
	if !isRaw && slices.ContainsFunc(rawParameters.names(), r.URL.Query().Has) {
		return nil, false, httpErrorf(http.StatusBadRequest,
			"the query parameters %s need raw=true; otherwise set them in the body",
			strings.Join(rawParameters.names(), ", "))
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, false, httpErrorf(http.StatusUnsupportedMediaType,
			"Content-Encoding %.20s is not supported; post the body uncompressed", encoding)
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxRequestBodyBytes+1))
	if len(body) > maxRequestBodyBytes {
		err = textfile.TooLarge("it", maxRequestBodyBytes)
	}
	switch {
	case err == nil && isRaw:
		requests, err = parseRawRequest(r, body)
	case err == nil:
		requests, err = parseProduceRequests(body)
	}
	if err != nil {
		return nil, false, httpErrorf(http.StatusBadRequest, "invalid request body: %v", err)
	}
	isBatch = !isRaw && (isLines || len(requests) != 1 || requests[0].Position.IsEmbedded)
	for i, m := range requests {
		if isBatch && !m.Value.IsSet && m.Source == nil {
			return nil, false, httpErrorf(http.StatusBadRequest, "record %d: %v", i+1, recordwriter.ErrNoValue)
		}
	}
	return requests, isBatch, nil
}

// parseRawRequest returns a record whose value is body, and whose other parts are in the query of r.
func parseRawRequest(r *http.Request, body []byte) ([]*produceRequest, error) {
	m, query := new(produceRequest), r.URL.Query()
	m.Value = recordwriter.Field{Data: body, IsSet: true}
	if query.Has("key") {
		m.Key = recordwriter.Field{Data: []byte(query.Get("key")), IsSet: true}
	}
	if query.Has("subject") {
		m.ValueSchema = &schemaChoice{Subject: query.Get("subject")}
	}
	if m.HasPartition = query.Has("partition"); m.HasPartition {
		partition, err := strconv.ParseInt(query.Get("partition"), 10, 32)
		if err != nil {
			return nil, fmt.Errorf("the partition %.40q is not a number", query.Get("partition"))
		}
		m.Partition = int32(partition)
	}
	for _, header := range query["header"] {
		name, value, ok := strings.Cut(header, "=")
		if !ok {
			return nil, fmt.Errorf("the header %.40q is not name=value", header)
		}
		m.Headers = append(m.Headers, recordwriter.Header{Name: name, Value: recordwriter.Field{Data: []byte(value)}})
	}
	return []*produceRequest{m}, nil
}

func parseProduceRequests(body []byte) (requests []*produceRequest, _ error) {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil, errors.New("it is empty")
	}
	var m *produceRequest
	parser := recordwriter.Parser{ReadOther: func(name string, d *jsontext.Decoder) (bool, error) {
		target, ok := map[string]any{
			"source": &m.Source, "keyschema": &m.KeySchema, "valueschema": &m.ValueSchema, "warn": &m.Warn,
		}[strings.ToLower(name)]
		if !ok {
			return false, nil
		}
		return true,
			json.UnmarshalDecode(d, target, json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true))
	}}
	next := parser.Records(bytes.NewReader(body), 2*maxRequestBodyBytes) // UTF-16 can grow.
	for {
		m = new(produceRequest)
		err := next(&m.Record)
		switch {
		case err == io.EOF: //nolint:errorlint // An error that wraps it is a failure.
			return requests, nil
		case err != nil:
			return nil, &recordwriter.InputError{Number: len(requests) + 1, Line: m.Position.Line, Cause: err}
		case len(requests) == maxRequestRecords:
			return nil, fmt.Errorf("it has more than %d records", maxRequestRecords)
		}
		requests = append(requests, m)
	}
}
