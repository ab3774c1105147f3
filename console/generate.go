package console

import (
	"cmp"
	"context"
	"iter"
	"net/http"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordgen"
	"minikafka/records/recordinput"
	"minikafka/records/recordwriter"
)

type generateRequest struct {
	Count int    `json:"count"` // The default is 10.
	Seed  *int64 `json:"seed"`
	// ValueSchema encodes the values. The default is the topic's subject, if it exists.
	ValueSchema *schemaChoice `json:"valueSchema"`
	// KeySchema is like ValueSchema for the keys.
	KeySchema *schemaChoice `json:"keySchema"`
	// Sample is the JSON text of a record to imitate. Without it and without a schema, the records are example orders.
	Sample string `json:"sample"`
	// KeyField, unless empty, is the path of the key in the value. The key is encoded if it has a schema.
	KeyField string `json:"keyField"`
	DryRun   bool   `json:"dryRun"`
}

type generateResponse struct {
	Count   int    `json:"count"`   // The records that were written, which is 0 in a dry run.
	Subject string `json:"subject"` // The subject of the values, or empty if they have no schema ID.
	First   string `json:"first"`   // The JSON of the first value.
}

// handleGenerate writes generated records.
func handleGenerate(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	var m generateRequest
	if err := decodeJSONBody(r, &m); err != nil {
		return nil, err
	}
	if m.Count = cmp.Or(m.Count, 10); m.Count < 0 || m.Count > maxRequestRecords {
		return nil,
			httpErrorf(http.StatusBadRequest, "count must be from 1 to %d; for more, use minikafka produce --generate",
				maxRequestRecords)
	}
	var response generateResponse
	generate, err := c.newGenerator(ctx, t.Topic, &m, &response)
	if err != nil {
		return nil, err
	}
	var records []*kgo.Record
	for size := int64(0); len(records) < m.Count && ctx.Err() == nil; {
		record, err := generate(len(records) + 1)
		if err != nil {
			return nil, httpErrorf(http.StatusBadRequest, "%v", err)
		}
		if size += recordwriter.Size(record); size > maxBatchedBytes {
			return nil, httpErrorf(http.StatusBadRequest, "the records exceed %d MiB; generate at most %d at a time",
				maxBatchedBytes>>20, len(records))
		}
		if m.DryRun {
			return response, nil
		}
		record.Topic, record.Partition = t.Topic, choosePartition(t, record)
		records = append(records, record)
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	var keys iter.Seq[[]byte]
	if records[0].Key != nil {
		keys = func(yield func([]byte) bool) {
			for _, record := range records {
				if !yield(record.Key) {
					return
				}
			}
		}
	}
	if err := c.confirm(r, c.GenerationEffects(ctx, t.Topic, keys)); err != nil {
		return nil, err
	}
	response.Count = len(records)
	return response, c.produce(ctx, records...)
}

// newGenerator returns a function that generates the record with a number. It fills in Subject and First of response.
func (c *clusterClient) newGenerator(
	ctx context.Context, topic string, m *generateRequest, response *generateResponse,
) (func(number int) (*kgo.Record, error), error) {
	shape, encode, err := c.findGeneratedSchema(ctx, m.ValueSchema, codecRequest{topic: topic}, &response.Subject)
	if err != nil {
		return nil, err
	}
	if m.Sample != "" || shape == nil {
		if shape, err = recordgen.ShapeOf([]byte(cmp.Or(m.Sample, recordgen.Example))); err != nil {
			return nil, httpErrorf(http.StatusBadRequest, "%v", err)
		}
	}
	ofKeys := codecRequest{topic: topic, isKey: true}
	keyShape, encodeKey, err := c.findGeneratedSchema(ctx, m.KeySchema, ofKeys, new(string))
	if err != nil {
		return nil, err
	}
	values, keys := recordgen.New(shape, encode, m.Seed), recordgen.New(keyShape, encodeKey, m.Seed)
	keyField := recordinput.NewKeyField(m.KeyField, keyShape)
	return func(number int) (*kgo.Record, error) {
		text, value, err := values.Generate(number)
		if number == 1 {
			response.First = string(text)
		}
		record := &kgo.Record{Value: value}
		switch {
		case err != nil:
		case m.KeyField != "":
			if record.Key, err = keyField.Extract(text); err == nil && encodeKey != nil {
				record.Key, err = encodeKey(record.Key)
			}
		case keyShape != nil:
			_, record.Key, err = keys.Generate(number)
		}
		return record, err
	}, nil
}

// findGeneratedSchema returns the schema of choice, or else that of the topic's subject if it exists, or else nil. It
// sets *name to the subject.
func (c *clusterClient) findGeneratedSchema(
	ctx context.Context, choice *schemaChoice, request codecRequest, name *string,
) (*schemaformat.Shape, recordwriter.Encoder, error) {
	if choice == nil {
		subject := schema.TopicSubject(request.topic, request.isKey)
		if !c.registry.HasSubject(ctx, subject) {
			return nil, nil, nil
		}
		choice = &schemaChoice{Subject: subject}
	}
	request.schemaChoice = *choice
	codec, err := c.newCodec(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	*name = choice.Subject
	shape, err := codec.Shape()
	return shape, codec.Encode, err
}
