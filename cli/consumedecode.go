package cli

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordfilter"
)

const (
	// maxDecodedBytes limits the JSON of one decoded key or value.
	maxDecodedBytes = 32 << 20
	// maxDecodeWarnings limits the warnings about records that fail to decode.
	maxDecodeWarnings = 10
	// registryRetryInterval is the time between the attempts to filter a record during an outage of the registry.
	registryRetryInterval = time.Second
)

// recordDecoding holds the flags and the state with which consume decodes and filters records.
type recordDecoding struct {
	decode     bool
	context    string
	conditions recordfilter.Conditions
	key, value protoFlags

	isRequested  bool             // --decode is set, so a failed lookup fails the command.
	printDecoded bool             // The output shows decoded records.
	decoder      *schema.Decoder  // Nil with --decode=false.
	exporter     *schema.Exporter // Nil unless the output has the bytes of records, and may use the registry.
	filter       *recordfilter.Filter
	warned       map[string]bool // The reasons that a warning has named.
	failures     int             // The records that failed to decode.
	lookupErr    error           // The first failure of the registry.
	missingField string          // The path that a warning has named.

	isKeyDecoded, isValueDecoded bool // Of the current record.
}

func (d *recordDecoding) register(f *pflag.FlagSet) {
	f.BoolVar(&d.decode, "decode", false,
		"print keys and values that have a schema, and integer and UUID keys, as JSON (default: only on a terminal)")
	f.StringVar(&d.context, "schema-context", "",
		"the schema registry context of the records' schema IDs, and of the references of schemas named by GUID")
	f.StringVar(&d.value.source, "proto", "",
		"decode values without a schema ID as Protobuf, with FILE.proto or SUBJECT[@VERSION]")
	f.StringVar(&d.key.source, "key-proto", "", "like --proto, for keys")
	f.StringVar(&d.value.message, "message", "", "the Protobuf message of --proto (default: the only one)")
	f.StringVar(&d.key.message, "key-message", "", "like --message, for --key-proto")
	f.StringVar(&d.conditions.Text, "search", "",
		"select only records whose key, value or a header value contains this text, ignoring case")
	f.StringVarP(&d.conditions.Key, "key", "k", "", "select only records with this key")
	f.StringArrayVarP(&d.conditions.Headers, "header", "H", nil,
		"select only records with this header, as name or name=value (repeatable)")
	f.StringArrayVar(&d.conditions.Fields, "field", nil,
		"select only records whose JSON or decoded value has this field, such as customer.id=42 or 'total>100' (repeatable)")
}

// parse validates the flags. showsDecoded reports whether the output shows decoded records without --decode.
func (d *recordDecoding) parse(s *session, f *pflag.FlagSet, showsDecoded bool) (err error) {
	if f.Changed("key") && d.conditions.Key == "" { // It would select all records, as after a mistyped variable.
		return usageError("--key is empty; to select all records, omit it")
	}
	d.filter, err = recordfilter.New(d.conditions)
	if err != nil {
		return usageError("%w", err)
	}
	plainKey, err := d.key.loadCodec(s, f, "key-")
	if err != nil {
		return err
	}
	plainValue, err := d.value.loadCodec(s, f, "")
	if err != nil {
		return err
	}
	if plainKey != nil || plainValue != nil {
		if f.Changed("decode") && !d.decode {
			return usageError("--decode=false cannot be combined with --proto or --key-proto")
		}
		d.decode = true
	}
	d.isRequested = d.decode
	decodesByDefault := showsDecoded && !f.Changed("decode")
	d.printDecoded = d.decode || decodesByDefault
	isDisabled := f.Changed("decode") && !d.decode
	if !isDisabled && !d.printDecoded {
		d.exporter = s.optionalRegistry().NewExporter(d.context)
	}
	isNeeded := d.printDecoded || !d.filter.IsEmpty()
	if isDisabled || !isNeeded {
		return nil
	}
	d.decoder = &schema.Decoder{
		Registry: s.optionalRegistry(), Context: d.context, MaxBytes: maxDecodedBytes,
		PlainKey: plainKey, PlainValue: plainValue,
	}
	d.warned = map[string]bool{}
	return nil
}

// selectRecord returns r in the form in which it is printed, or nil if it does not pass the filter. It returns an
// error if the registry is needed to tell, so that the record is neither skipped nor committed.
func (c *consumeCmd) selectRecord(r *kgo.Record) (*admin.Record, error) {
	if matches, err := c.matchRecord(r); !matches {
		return nil, err
	}
	return &c.record.Record, c.decodeForOutput(r)
}

// setRecord makes c.record hold r.
func (c *consumeCmd) setRecord(r *kgo.Record) *admin.Record {
	c.decoding.isKeyDecoded, c.decoding.isValueDecoded = false, false
	return c.record.Reset(r, c.readCommitted)
}

// decodeKey decodes the key of c.record, unless that has succeeded or failed before.
func (c *consumeCmd) decodeKey() {
	if d := &c.decoding; d.decoder != nil && !d.isKeyDecoded {
		d.decoder.DecodeKey(c.ctx, &c.record.Record)
		d.isKeyDecoded = true
	}
}

// decodeValue is like decodeKey for the value.
func (c *consumeCmd) decodeValue() {
	if d := &c.decoding; d.decoder != nil && !d.isValueDecoded {
		d.decoder.DecodeValue(c.ctx, &c.record.Record)
		d.isValueDecoded = true
	}
}

// matchRecord reports whether r is in the time range and passes the filter. If so, c.record holds it.
func (c *consumeCmd) matchRecord(r *kgo.Record) (bool, error) {
	d := &c.decoding
	if !c.times.Contains(r.Timestamp) {
		return false, nil
	}
	matches, unknown := d.filter.Match(c.setRecord(r), c.decodeKey, c.decodeValue)
	for attempt := 0; c.follow && errors.Is(unknown, admin.ErrUnavailable); attempt++ {
		if attempt == 0 {
			_ = c.out.Flush() // Write errors are reported by the final flush.
			_, _ = fmt.Fprintf(c.stderr, "waiting for the schema registry: %s\n", humanize.Line(unknown.Error()))
		}
		if !kclient.Sleep(c.ctx, registryRetryInterval) {
			break
		}
		matches, unknown = d.filter.Match(c.setRecord(r), c.decodeKey, c.decodeValue)
	}
	if unknown != nil && schema.MayBeDecodable(unknown) {
		return false, annotateRegistryError(fmt.Errorf(
			"failed to filter %s-%d at offset %d (to filter the raw bytes, add --decode=false): %w",
			r.Topic, r.Partition, r.Offset, unknown))
	}
	if errors.Is(unknown, recordfilter.ErrUnordered) {
		return false, usageError("failed to filter %s-%d at offset %d: %w", r.Topic, r.Partition, r.Offset, unknown)
	}
	c.reportDecodeFailure(r, unknown)
	return matches, nil
}

// decodeForOutput decodes the parts of c.record, which holds r, that the output shows.
func (c *consumeCmd) decodeForOutput(r *kgo.Record) error {
	columns, record := c.query.columns, &c.record
	showsKey, showsValue := c.decoding.printDecoded, c.decoding.printDecoded
	if columns != nil {
		showsKey, showsValue = columns.NeedsKey(), columns.NeedsValue()
	}
	if showsKey {
		c.decodeKey()
	} else {
		record.DecodedKey = admin.Decoded{}
	}
	if showsValue {
		c.decodeValue()
	} else {
		record.DecodedValue = admin.Decoded{}
	}
	for _, err := range []error{record.DecodedValue.Err, record.DecodedKey.Err} {
		// A row cannot show that a cell is unknown.
		if columns != nil && err != nil && schema.MayBeDecodable(err) {
			return annotateRegistryError(fmt.Errorf(
				"failed to decode %s-%d at offset %d (to use the raw bytes, add --decode=false): %w",
				r.Topic, r.Partition, r.Offset, err))
		}
	}
	c.reportDecodeFailure(r, cmp.Or(record.DecodedValue.Err, record.DecodedKey.Err))
	return nil
}

// needsRegistry reports whether a record failed to decode because of the registry rather than its own bytes.
func needsRegistry(err error) bool {
	return schema.IsLookupFailure(err) || errors.Is(err, schema.ErrNoRegistry)
}

// reportDecodeFailure warns once about each reason why records fail to decode. err may be nil.
func (c *consumeCmd) reportDecodeFailure(r *kgo.Record, err error) {
	if err == nil {
		return
	}
	d := &c.decoding
	d.failures++
	if needsRegistry(err) {
		d.lookupErr = cmp.Or(d.lookupErr, err)
	}
	if reason := err.Error(); !d.warned[reason] && len(d.warned) < maxDecodeWarnings {
		d.warned[reason] = true
		if errors.Is(err, schema.ErrNoRegistry) {
			reason += ", or use --" + registryFlag + " URL"
		}
		_ = c.out.Flush() // Write errors are reported by the final flush.
		_, _ = fmt.Fprintf(c.stderr, "warning: cannot decode %s-%d at offset %d: %s\n",
			r.Topic, r.Partition, r.Offset, humanize.Line(reason))
	}
}

// reportMissingField warns once about a --field path that no record had.
func (c *consumeCmd) reportMissingField() {
	d := &c.decoding
	if path := d.filter.MissingField(); path != "" && path != d.missingField {
		d.missingField = path
		c.printNotice("warning: the field %s is in none of the records that were tested for it; check the path", path)
	}
}

// decodingResult returns the error of a command that was asked to decode, but could not use the registry.
func (c *consumeCmd) decodingResult() error {
	d := &c.decoding
	if d.isRequested && d.lookupErr != nil {
		return annotateRegistryError(
			fmt.Errorf("failed to decode %s: %w", humanize.Count(d.failures, "record"), d.lookupErr))
	}
	if d.failures > len(d.warned) {
		_, _ = fmt.Fprintf(c.stderr, "warning: failed to decode %s in total\n", humanize.Count(d.failures, "record"))
	}
	return nil
}
