// Package recordcheck compares a record with the topic that it is about to be written to. It finds what a broker would
// accept, but a user hardly intends: a key in another partition or encoding than the topic's keys, a value without the
// topic's schema, or a timestamp that does not survive.
//
// The caller decides whether a finding rejects the record, and names the remedy in its own terms.
package recordcheck

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordwriter"
)

// retentionTimeout limits the request for the topic's configs. Without them, the default retention is assumed.
const retentionTimeout = 8 * time.Second

// Options configures a Checker.
type Options struct {
	Cluster  *admin.Cluster
	Registry *schema.Client
	// MaxDecodedBytes limits a key after decoding.
	MaxDecodedBytes int
	// Sample, unless nil, replaces the cluster's own sampling of the newest records.
	Sample func(ctx context.Context, topic string) *admin.Sample
}

// Checker checks the records of one command or request. It requests each fact once, when a check first needs it.
type Checker struct {
	topic   string
	decoder schema.Decoder

	retention                      func() admin.Retention
	hasKeySubject, hasValueSubject func() bool
	// firstSample suffices to accept most keys. Only fullSample can reject one.
	firstSample, fullSample func() *admin.Sample
}

// New returns a Checker whose requests end with ctx.
func New(ctx context.Context, topic string, o Options) *Checker {
	c := &Checker{topic: topic}
	c.decoder = schema.Decoder{Registry: o.Registry, MaxBytes: o.MaxDecodedBytes, Samples: schema.NewSamples(o.Cluster)}
	hasSubject := func(isKey bool) func() bool {
		return sync.OnceValue(func() bool { return o.Registry.HasSubject(ctx, schema.TopicSubject(topic, isKey)) })
	}
	c.hasKeySubject, c.hasValueSubject = hasSubject(true), hasSubject(false)
	c.retention = sync.OnceValue(func() admin.Retention {
		ctx, cancel := context.WithTimeout(ctx, retentionTimeout)
		defer cancel()
		return o.Cluster.RetentionOf(ctx, topic)
	})
	if o.Sample != nil {
		c.fullSample = sync.OnceValue(func() *admin.Sample { return o.Sample(ctx, topic) })
		c.firstSample = c.fullSample
		return c
	}
	c.firstSample = sync.OnceValue(func() *admin.Sample { return o.Cluster.SampleFirstResponse(ctx, topic) })
	c.fullSample = sync.OnceValue(func() *admin.Sample {
		if first := c.firstSample(); !first.IsPartial && len(first.Gaps) == 0 {
			return first
		}
		return o.Cluster.SampleRecords(ctx, topic)
	})
	return c
}

// Needs selects the checks that a caller expects to make.
type Needs struct{ Timestamps, Keys, Values bool }

// Prefetch starts the requests for some checks, so that they share their round trips.
func (c *Checker) Prefetch(n Needs) {
	if n.Timestamps {
		go c.retention()
	}
	if n.Keys {
		go c.firstSample()
		go c.hasKeySubject()
	}
	if n.Values {
		go c.hasValueSubject()
	}
}

// CheckTimestamp returns the losses of a record whose timestamp the topic replaces, or which has already expired.
func (c *Checker) CheckTimestamp(r *kgo.Record) (replacement, expiry admin.Effects) {
	if r.Timestamp.IsZero() { // The writer sets the current time.
		return nil, nil
	}
	return c.retention().TimestampEffects(), c.retention().ExpiryEffects(r.Timestamp, time.Now())
}

// CheckValue returns a warning and the topic's subject if a value has no schema ID although that subject exists.
func (c *Checker) CheckValue(r *kgo.Record) (warning, subject string) {
	if !admin.LacksSchemaID(r) || !c.hasValueSubject() {
		return "", ""
	}
	subject = schema.TopicSubject(c.topic, false /* isKey */)
	return "the value has no schema ID, but the subject " + humanize.Name(subject) + " exists", subject
}

// CheckPartitioner returns a warning if the topic's other producers would put a key into another partition than
// murmur2 does, and otherwise "".
func (c *Checker) CheckPartitioner(key []byte) string {
	if len(key) == 0 || c.firstSample().RulesOutCRC32() {
		return ""
	}
	return c.fullSample().CheckKey(key)
}

// KeyMismatch describes a key that is not encoded like those of its topic.
type KeyMismatch struct {
	Problem string
	// MissesKeys is true if the key cannot equal any of the topic's newest keys, so its tombstone deletes nothing.
	MissesKeys bool
	// IsPlain is true if the key itself has no schema and no binary format. IsText is true if it is also text.
	IsPlain, IsText bool
	// The topic's keys have a schema or a Format of recordwriter.PrimitiveEncoder, or neither. Subject is empty if that
	// of the schema is unknown, and Version is 0 if no key names it.
	HasSchema bool
	Subject   string
	Version   int
	Format    string
}

// CheckKey compares the encoding of r's key with that of the topic's newest keys. It returns nil if they fit. Each call
// can decode all sampled keys.
func (c *Checker) CheckKey(ctx context.Context, r *kgo.Record) *KeyMismatch {
	if len(r.Key) == 0 {
		return nil
	}
	decode := func(key *kgo.Record) admin.Decoded {
		record := new(admin.FetchedRecord).Reset(key, false /* readCommitted */)
		record.Topic = c.topic // The evidence for a schema depends on it.
		c.decoder.DecodeKey(ctx, record)
		return record.DecodedKey
	}
	own := decode(r)
	m := &KeyMismatch{MissesKeys: true, IsPlain: own.Format == "" && own.Err == nil}
	m.IsText = m.IsPlain && isText(r.Key)
	needsText := m.IsText && r.Value == nil
	var other admin.Decoded
	isAlike := func(key []byte) bool {
		other = decode(&kgo.Record{Key: key})
		return other.Format == own.Format && other.SchemaID == own.SchemaID && (!needsText || isText(key))
	}
	if slices.ContainsFunc(c.firstSample().Keys, isAlike) || slices.ContainsFunc(c.fullSample().Keys, isAlike) {
		return nil
	}

	subject := schema.TopicSubject(c.topic, true /* isKey */)
	switch {
	case other.SchemaID != 0 && other.Format != "":
		m.Problem = fmt.Sprintf("the topic's newest keys are encoded with schema %d, but this key is not",
			other.SchemaID)
		m.HasSchema = true
		if uses, _ := c.decoder.Registry.UsesOfID(ctx, other.SchemaID, subject); len(uses) > 0 {
			m.Subject, m.Version = uses[0].Subject, uses[0].Version
		}
	case recordwriter.PrimitiveEncoder(other.Format) != nil:
		m.Format = other.Format
		m.Problem = fmt.Sprintf("the topic's newest keys are binary, in the format %s, but this key is not", m.Format)
	case needsText && len(c.fullSample().Keys) > 0:
		m.Problem = "the topic's newest keys are binary, but this key is text"
	case m.IsPlain && c.hasKeySubject():
		m.Problem = fmt.Sprintf("the key has no schema ID, but the subject %s exists", humanize.Name(subject))
		m.MissesKeys, m.HasSchema, m.Subject = false, true, subject
	default:
		return nil
	}
	return m
}

// isText reports whether key is UTF-8 without control characters, unlike an integer or a key with a schema ID.
func isText(key []byte) bool { return utf8.Valid(key) && !bytes.ContainsFunc(key, unicode.IsControl) }
