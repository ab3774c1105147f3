package console

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/protocol"
	"minikafka/records/recordcheck"
	"minikafka/records/recordwriter"
)

// maxCopiedHeaders limits the headers of a source record. Each needs 20 times its stored size in memory.
const maxCopiedHeaders = 10_000

// maxBatchedBytes limits the records of a request, which are all made before the first is written.
const maxBatchedBytes = 8 << 20

// noPartition marks a record whose partition has not been chosen.
const noPartition = -1

// produceRequest is a record in the JSON form, with some more members.
type produceRequest struct {
	// Without a partition, a copy with the topic and the key of Source goes to its partition. Otherwise the key
	// selects one.
	recordwriter.Record
	// Source, if not nil, is the record that supplies the key, the value and the headers if they are absent.
	Source *sourceRecord
	// KeySchema and ValueSchema, if not nil, encode the key and the value, which must then be JSON.
	KeySchema   *schemaChoice
	ValueSchema *schemaChoice
	// If Warn is true, a record that does not fit the topic's partitioner or schema is rejected with status 409.
	Warn bool

	schemas *requestSchemas
	checker *recordcheck.Checker
	effects admin.Effects // prepareRecord sets them.
}

// requestSchemas holds the schemas that the records of a request have needed.
type requestSchemas struct {
	topic    string
	importer *schema.Importer
	encoders map[codecRequest]recordwriter.Encoder // Those of subjects.
	warnings []string
}

type sourceRecord struct {
	Topic         string `json:"topic"`
	Partition     int32  `json:"partition"`
	Offset        int64  `json:"offset"`
	SchemaContext string `json:"schemaContext"` // The context of the record's schema IDs; see schema.Decoder.
	// TopicID and Timestamp, if set, must still be those of the record. Its offset can pass to another record.
	TopicID   string     `json:"topicId"`
	Timestamp *time.Time `json:"timestamp"`
}

// schemaChoice selects the schema with which a key or value is encoded.
type schemaChoice struct {
	Subject string `json:"subject"` // If empty, the schema and the message are those of the source record.
	Version int    `json:"version"` // Zero selects the latest version.
	Message string `json:"message"` // A Protobuf message. The default is the topic's, or else the first.
	// Protobuf, if not nil, replaces the other fields, and encodes without a schema ID.
	Protobuf *protobufChoice `json:"protobuf"`
}

// buildRecord returns the record that m describes. It reads the source with the caller's permissions.
func (c *clusterClient) buildRecord(ctx context.Context, m *produceRequest) (record *kgo.Record, _ error) {
	p := m.Source
	if p == nil {
		return c.editRecord(ctx, m, &admin.Record{Headers: new(protocol.Record).AllHeaders()})
	}
	if err := c.checkTopicID(ctx, p.Topic, p.TopicID); err != nil {
		return nil, err
	}
	t, err := c.FindTopic(ctx, p.Topic)
	buildErr := httpErrorf(http.StatusNotFound, "%s-%d has no readable record at offset %d", p.Topic, p.Partition,
		p.Offset)
	if _, ok := t.Partitions[p.Partition]; !ok {
		return nil, cmp.Or(err, buildErr)
	}
	err = c.readRecord(ctx, t, p.Partition, p.Offset, func(source *admin.Record) {
		if p.Timestamp != nil && !p.Timestamp.Equal(timestampToTime(source.Timestamp.UnixMilli())) {
			buildErr = changedError("%s-%d now has another record at offset %d", p.Topic, p.Partition, p.Offset)
		} else {
			m.Transaction = cmp.Or(source.Transaction, m.Transaction)
			record, buildErr = c.editRecord(ctx, m, source)
		}
	})
	return record, cmp.Or(err, buildErr)
}

// editRecord returns a copy of source with the key, the value and the headers that m sets. The copy has the
// partition of m.Source if its key is the same, and otherwise noPartition.
func (c *clusterClient) editRecord(ctx context.Context, m *produceRequest, source *admin.Record) (*kgo.Record, error) {
	newEncoder := func(choice *schemaChoice, isKey bool) recordwriter.Encoder {
		if choice == nil {
			return nil
		}
		return func(text []byte) (data []byte, err error) {
			if data, err = c.encodeWith(ctx, m, *choice, source, isKey, text); err != nil && !isKey {
				err = fmt.Errorf("value: %w", err)
			}
			return data, err
		}
	}
	encoding := recordwriter.Encoding{
		Key: newEncoder(m.KeySchema, true), Value: newEncoder(m.ValueSchema, false),
		FindSchema: m.schemas.importer.FindSchema(ctx),
	}
	record := new(kgo.Record)
	if err := encoding.Encode(&m.Record, record); errors.Is(err, recordwriter.ErrForm) {
		return nil, httpErrorf(http.StatusBadRequest, "%v", err)
	} else if err != nil {
		return nil, err
	}
	for isKey, field := range map[bool]recordwriter.Field{true: m.Key, false: m.Value} {
		if field.Schema == nil { // Only a record that consume has printed tells which schema it had.
			continue
		}
		m.effects = append(m.effects, m.schemas.importer.CheckID(ctx, &m.Record, record, isKey)...)
	}
	if !m.Key.IsSet {
		record.Key = bytes.Clone(source.Key)
	}
	if !m.Value.IsSet {
		record.Value = bytes.Clone(source.Value)
	}
	record.Partition = noPartition
	hasSameKey := bytes.Equal(record.Key, source.Key) && (record.Key == nil) == (source.Key == nil)
	if m.Source != nil && hasSameKey {
		record.Partition = m.Source.Partition
	}
	if m.Headers != nil {
		return record, nil
	}
	for name, value := range source.Headers {
		if len(record.Headers) == maxCopiedHeaders {
			return nil, httpErrorf(http.StatusBadRequest, "cannot copy more than %d headers", maxCopiedHeaders)
		}
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(name), Value: bytes.Clone(value)})
	}
	return record, nil
}

// encodeWith encodes the JSON of a key or a value with a schema. source is the record that m edits.
func (c *clusterClient) encodeWith(
	ctx context.Context, m *produceRequest, choice schemaChoice, source *admin.Record, isKey bool, text []byte,
) (_ []byte, err error) {
	if choice.Protobuf == nil && choice.Subject == "" && m.Source != nil {
		decoder := schema.Decoder{
			Registry: c.registry, Context: m.Source.SchemaContext, MaxBytes: maxDecodedBytes,
			Samples: schema.NewSamples(c.Cluster),
		}
		return decoder.Reencode(ctx, source, isKey, text)
	}
	const maxCachedEncoders = 4 // A parsed schema can be large.
	request := codecRequest{choice, m.schemas.topic, isKey}
	encode := m.schemas.encoders[request]
	if encode == nil {
		if encode, err = c.newPostEncoder(ctx, request); err != nil {
			return nil, err
		}
		if choice.Protobuf == nil && len(m.schemas.encoders) < maxCachedEncoders {
			m.schemas.encoders[request] = encode
		}
	}
	return encode(text)
}

type produceResponse struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

type batchResponse struct {
	Records []produceResponse `json:"records"`
}

// handleProduce produces one record or a batch. It writes none unless all are valid.
func handleProduce(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	requests, isBatch, err := readProduceRequests(r)
	if err != nil {
		return nil, err
	}
	schemas := &requestSchemas{topic: t.Topic, encoders: map[codecRequest]recordwriter.Encoder{}}
	schemas.importer = c.registry.NewImporter(t.Topic,
		func(w string) { schemas.warnings = append(schemas.warnings, w) })
	checker := recordcheck.New(ctx, t.Topic, recordcheck.Options{
		Cluster: c.Cluster, Registry: c.registry, MaxDecodedBytes: maxDecodedBytes, Sample: c.sampleRecords,
	})
	unkeyedPartition := choosePartition(t, new(kgo.Record)) // One partition keeps the order of a batch.
	records, size := make([]*kgo.Record, len(requests)), int64(0)
	for i, m := range requests {
		m.schemas, m.checker = schemas, checker
		records[i], err = c.prepareRecord(ctx, t, m, unkeyedPartition)
		if err != nil && isBatch {
			return nil,
				httpErrorf(httpStatus(err), "record %d: %s; no record was written", i+1, admin.ErrorMessage(err))
		} else if err != nil {
			return nil, err
		}
		if size += recordwriter.Size(records[i]); isBatch && size > maxBatchedBytes {
			return nil, httpErrorf(http.StatusBadRequest, "the records exceed %d MiB; post fewer", maxBatchedBytes>>20)
		}
	}
	if err := c.confirm(r, firstEffects(requests, isBatch)); err != nil {
		return nil, err
	}
	if err := c.produce(ctx, records...); err != nil {
		return nil, err
	}
	responses := make([]produceResponse, len(records))
	for i, record := range records {
		responses[i] = produceResponse{record.Partition, record.Offset}
	}
	if isBatch {
		return batchResponse{responses}, nil
	}
	return responses[0], nil
}

// firstEffects returns the first effect of each kind, because all records of a batch can have one.
func firstEffects(requests []*produceRequest, isBatch bool) (effects admin.Effects) {
	for i, m := range requests {
		for _, effect := range m.effects {
			if slices.ContainsFunc(effects, func(e admin.Effect) bool { return e.Kind == effect.Kind }) {
				continue
			}
			if isBatch {
				effect.Message = fmt.Sprintf("record %d: %s", i+1, effect.Message)
			}
			effects = append(effects, effect)
		}
	}
	return effects
}

// prepareRecord returns the record that m describes, with its topic and its partition.
func (c *clusterClient) prepareRecord(
	ctx context.Context, t kadm.TopicDetail, m *produceRequest, unkeyedPartition int32,
) (*kgo.Record, error) {
	record, err := c.buildRecord(ctx, m)
	if err != nil {
		return nil, err
	}
	if m.Transaction != "" {
		m.effects = append(m.effects, admin.Effectf(admin.Disruption, "the original's transaction is %.20s, "+
			"but its copy would be committed, so read_committed consumers would receive it", m.Transaction)...)
	}
	replacement, expiry := m.checker.CheckTimestamp(record)
	m.effects = slices.Concat(m.effects, replacement, expiry)
	record.Topic = t.Topic
	if err := m.checkTombstone(ctx, record); err != nil {
		return nil, err
	}
	// Clients hash keys differently, so only the source tells which partition holds the records of its key.
	keepsPartition := record.Partition != noPartition && m.Source.Topic == t.Topic
	switch {
	case m.HasPartition:
		record.Partition = m.Partition
	case keepsPartition:
	case record.Key == nil:
		record.Partition = unkeyedPartition
	default:
		record.Partition = choosePartition(t, record)
	}
	if p, ok := t.Partitions[record.Partition]; !ok {
		return nil, httpErrorf(http.StatusNotFound, "topic %s has no partition %d", t.Topic, record.Partition)
	} else if p.Leader < 0 {
		return nil, httpErrorf(http.StatusServiceUnavailable, "cannot produce: %s-%d has no leader",
			t.Topic, record.Partition)
	}
	if m.Warn {
		isHashed := !m.HasPartition && !keepsPartition && len(t.Partitions) > 1
		if warning := m.findWarnings(record, isHashed); warning != "" {
			return nil, httpErrorf(http.StatusConflict, "warning: %s", warning)
		}
	}
	return record, nil
}

// checkTombstone rejects a tombstone that m has not asked for, or whose key cannot match those of its topic.
func (m *produceRequest) checkTombstone(ctx context.Context, record *kgo.Record) error {
	isTombstone := record.Key != nil && record.Value == nil
	if !isTombstone || m.Source != nil {
		return nil
	}
	if !m.Value.IsSet {
		return httpErrorf(http.StatusBadRequest, `missing field "value"; to delete the key, write "value":null`)
	}
	// A key in base64 or with a schema is a choice.
	if mismatch := m.checker.CheckKey(ctx, record); mismatch != nil && mismatch.MissesKeys && mismatch.IsText {
		return httpErrorf(http.StatusConflict, "%s, so the tombstone would delete none of them; "+
			"encode the key like them, or copy it from a record", mismatch.Problem)
	}
	return nil
}

// findWarnings says how a record does not fit the others of its topic, or returns "".
func (m *produceRequest) findWarnings(record *kgo.Record, isHashed bool) string {
	warnings := slices.Clone(m.schemas.warnings)
	if isHashed {
		warnings = append(warnings, m.checker.CheckPartitioner(record.Key))
	}
	if m.ValueSchema == nil {
		warning, _ := m.checker.CheckValue(record)
		warnings = append(warnings, warning)
	}
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; ")
}

// choosePartition hashes the record's key like the Java producer. Without a key, it returns a
// random partition, preferring those with a leader.
func choosePartition(t kadm.TopicDetail, record *kgo.Record) int32 {
	if record.Key != nil && len(t.Partitions) > 0 {
		return int32(recordwriter.Murmur2Partition(record.Key, len(t.Partitions)))
	}
	online := slices.DeleteFunc(t.Partitions.Numbers(), func(p int32) bool { return t.Partitions[p].Leader < 0 })
	if len(online) == 0 {
		return 0
	}
	return online[rand.IntN(len(online))] //nolint:gosec // The choice of a partition need not be unpredictable.
}

// produce sends records of one topic to their partitions, and sets their offsets.
func (c *clusterClient) produce(ctx context.Context, records ...*kgo.Record) error {
	if len(records) == 0 {
		return nil
	}
	topic := records[0].Topic
	if err := c.CheckWritable(ctx, topic); err != nil { // The client would retry until a restore ends.
		return admin.MutationError(err, "")
	}
	w, err := recordwriter.New(ctx, c.raw, topic, recordwriter.Options{
		OnStored: func(number int, offset int64) { records[number-1].Offset = offset },
		BatchBytes: admin.InBackground(func() int32 {
			limit, _ := c.MaxMessageBytes(ctx, topic)
			return limit
		}),
	})
	if err != nil {
		return err
	}
	for i := 0; i < len(records) && err == nil; i++ {
		err = w.Write(ctx, records[i])
	}
	err = cmp.Or(w.Close(), err)
	failed, isFailed := errors.AsType[*recordwriter.RecordError](err)
	if isFailed {
		err = c.ProduceError(ctx, topic, failed.Cause)
	}
	if err == nil {
		return nil
	}
	return addOutcome(admin.MutationError(err, ""), w.Ledger(), len(records))
}

// addOutcome adds to the failure of a write of count records which of them are stored, or may be.
func addOutcome(err error, ledger *recordwriter.Ledger, count int) error {
	stored, unknown := ledger.Ranges(recordwriter.Stored), ledger.Ranges(recordwriter.Unknown)
	if count > 1 {
		outcome := "no record was acknowledged"
		if len(stored) > 0 {
			outcome = "stored " + stored.String()
		}
		if len(unknown) > 0 {
			outcome += fmt.Sprintf("; %v got no acknowledgement, but may be stored", unknown)
		}
		// If it wrapped a timeout or a denial, ErrorMessage would replace its text.
		err = httpErrorf(httpStatus(err), "%s; %s", admin.ErrorMessage(err), outcome)
	}
	switch {
	case len(unknown) > 0:
		return unknownOutcomeError{err}
	case len(stored) > 0:
		return partialWriteError{err}
	}
	return err
}
