package web

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/admin/schema"
	"minikafka/protocol"
)

// maxCopiedHeaders limits the headers of a source record. Each needs 20 times its stored size in memory.
const maxCopiedHeaders = 10_000

// noPartition marks a record whose partition has not been chosen.
const noPartition = -1

type produceRequest struct {
	// If Partition is nil, a copy with the topic and the key of Source goes to its partition. Otherwise the key
	// selects one.
	Partition *int32 `json:"partition"`
	// Source, if not nil, is the record that supplies the key, the value and the headers if they are absent.
	Source  *sourceRecord `json:"source"`
	Key     bytesInput    `json:"key"`
	Value   bytesInput    `json:"value"`
	Headers headersInput  `json:"headers"`
	// KeySchema and ValueSchema, if not nil, encode the key and the value, which must then be JSON.
	KeySchema   *schemaChoice `json:"keySchema"`
	ValueSchema *schemaChoice `json:"valueSchema"`
	// If Warn is true, a record that does not fit the topic's partitioner or schema is rejected with status 409.
	Warn bool `json:"warn"`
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

// bytesInput is a key, value or header value in a request: a string, null or {"base64":"..."}.
type bytesInput struct {
	isSet bool
	data  []byte
}

// UnmarshalJSON implements json.Unmarshaler.
func (b *bytesInput) UnmarshalJSON(text []byte) error {
	var s string
	var binary struct{ Base64 []byte }
	err := json.Unmarshal(text, &binary)
	isBinaryOrNull := binary.Base64 != nil || string(text) == "null"
	if err == nil && isBinaryOrNull {
		*b = bytesInput{true, binary.Base64}
		return nil
	}
	if errors.As(err, new(base64.CorruptInputError)) {
		return fmt.Errorf("%.40s: %w; use the standard alphabet and padding", text, err)
	}
	if json.Unmarshal(text, &s) != nil {
		return fmt.Errorf(`%.40s is not a string, null or {"base64":"..."}; send JSON as a quoted string`, text)
	}
	*b = bytesInput{true, []byte(s)}
	return nil
}

// headersInput is a list of {"name":...,"value":...}, or an object, whose members are sorted by name.
type headersInput []headerInput

type headerInput struct {
	Name  string     `json:"name"`
	Value bytesInput `json:"value"`
}

// UnmarshalJSON implements json.Unmarshaler.
func (h *headersInput) UnmarshalJSON(text []byte) error {
	if text[0] != '{' {
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		return d.Decode((*[]headerInput)(h))
	}
	var byName map[string]bytesInput
	err := json.Unmarshal(text, &byName)
	*h = headersInput{}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		*h = append(*h, headerInput{name, byName[name]})
	}
	return err
}

// schemaChoice selects the schema with which a key or value is encoded.
type schemaChoice struct {
	Subject string `json:"subject"` // If empty, the schema and the message are those of the source record.
	Version int    `json:"version"` // Zero selects the latest version.
	Message string `json:"message"` // A Protobuf message. The default is the schema's first.
	// Protobuf, if not nil, replaces the other fields, and encodes without a schema ID.
	Protobuf *protobufChoice `json:"protobuf"`
}

func (c *clusterClient) newEncoder(ctx context.Context, choice *schemaChoice) (*schema.Encoder, error) {
	name := schema.SubjectVersion{Subject: choice.Subject, Version: cmp.Or(choice.Version, schema.Latest)}
	return c.registry.NewEncoder(ctx, name, choice.Message)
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
			record, buildErr = c.editRecord(ctx, m, source)
		}
	})
	return record, cmp.Or(err, buildErr)
}

// editRecord returns a copy of source with the key, the value and the headers that m sets. The copy has the
// partition of m.Source if its key is the same, and otherwise noPartition.
func (c *clusterClient) editRecord(ctx context.Context, m *produceRequest, source *admin.Record) (*kgo.Record, error) {
	encode := func(isKey bool, original []byte, input bytesInput, choice *schemaChoice) ([]byte, error) {
		switch {
		case !input.isSet:
			return bytes.Clone(original), nil
		case input.data == nil || choice == nil:
			return input.data, nil
		case choice.Protobuf != nil:
			codec, err := c.newPlainCodec(ctx, choice.Protobuf)
			if err != nil {
				return nil, err
			}
			return codec.Encode(input.data)
		case choice.Subject == "" && m.Source != nil:
			decoder := schema.Decoder{Registry: c.registry, Context: m.Source.SchemaContext, MaxBytes: maxDecodedBytes}
			return decoder.Reencode(ctx, source, isKey, input.data)
		}
		encoder, err := c.newEncoder(ctx, choice)
		if err != nil {
			return nil, err
		}
		return encoder.Encode(input.data)
	}
	var err error
	record := &kgo.Record{Partition: noPartition}
	record.Key, err = encode(true, source.Key, m.Key, m.KeySchema)
	if err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	hasSameKey := bytes.Equal(record.Key, source.Key) && (record.Key == nil) == (source.Key == nil)
	if m.Source != nil && hasSameKey {
		record.Partition = m.Source.Partition
	}
	record.Value, err = encode(false, source.Value, m.Value, m.ValueSchema)
	if err != nil {
		return nil, fmt.Errorf("value: %w", err)
	}
	for _, h := range m.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value.data})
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

type produceResponse struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// handleProduce produces one record.
func handleProduce(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	var m produceRequest
	if err := decodeJSONBody(r, &m); err != nil {
		return nil, err
	}
	record, err := c.buildRecord(ctx, &m)
	if err != nil {
		return nil, err
	}
	record.Topic = t.Topic
	// Clients hash keys differently, so only the source tells which partition holds the records of its key.
	keepsPartition := record.Partition != noPartition && m.Source.Topic == t.Topic
	if m.Partition != nil {
		record.Partition = *m.Partition
	} else if !keepsPartition {
		record.Partition = choosePartition(t, record)
	}
	if p, ok := t.Partitions[record.Partition]; !ok {
		return nil, httpErrorf(http.StatusNotFound, "topic %s has no partition %d", t.Topic, record.Partition)
	} else if p.Leader < 0 {
		return nil, httpErrorf(http.StatusServiceUnavailable, "cannot produce: %s-%d has no leader",
			t.Topic, record.Partition)
	}
	if m.Warn {
		if warning := c.checkRecord(ctx, t, record, &m, m.Partition == nil && !keepsPartition); warning != "" {
			return nil, httpErrorf(http.StatusConflict, "warning: %s", warning)
		}
	}
	err = c.produce(ctx, record)
	return produceResponse{record.Partition, record.Offset}, admin.MutationError(err, "")
}

// checkRecord returns a warning if a record does not fit the others of its topic, and otherwise "".
func (c *clusterClient) checkRecord(
	ctx context.Context, t kadm.TopicDetail, record *kgo.Record, m *produceRequest, isHashed bool,
) string {
	var warnings []string
	if isHashed && len(record.Key) > 0 && len(t.Partitions) > 1 {
		warnings = append(warnings, c.sampleRecords(ctx, t.Topic).CheckKey(record.Key))
	}
	if m.ValueSchema == nil && admin.LacksSchemaID(record) {
		if subject := c.registry.FindValueSubject(ctx, t.Topic); subject != "" {
			warnings = append(warnings, "the value has no schema ID, but the subject "+subject+" exists")
		}
	}
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; ")
}

// choosePartition hashes the record's key like the Java producer. Without a key, it returns a
// random partition, preferring those with a leader.
func choosePartition(t kadm.TopicDetail, record *kgo.Record) int32 {
	if record.Key != nil && len(t.Partitions) > 0 {
		return int32(kgo.StickyKeyPartitioner(nil).ForTopic(t.Topic).Partition(record, len(t.Partitions)))
	}
	online := slices.DeleteFunc(t.Partitions.Numbers(), func(p int32) bool { return t.Partitions[p].Leader < 0 })
	if len(online) == 0 {
		return 0
	}
	return online[rand.IntN(len(online))] //nolint:gosec // The choice of a partition need not be unpredictable.
}

// produce sends a record to its Partition and sets its offset. It uses a new Kafka client, because
// the caller's client may have cached the topic before it was grown or created again.
func (c *clusterClient) produce(ctx context.Context, record *kgo.Record) error {
	if err := c.CheckWritable(ctx, record.Topic); err != nil { // The client would retry until a restore ends.
		return err
	}
	producer, err := kgo.NewClient(
		append(slices.Clone(c.raw.Opts()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...,
	)
	if err != nil {
		return err
	}
	defer producer.Close()
	return c.ProduceError(ctx, record.Topic, producer.ProduceSync(ctx, record).FirstErr())
}
