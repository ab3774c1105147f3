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

// recordDecoding holds the flags and the state with which a command decodes and filters records.
type recordDecoding struct {
	decode     bool
	context    string
	conditions recordfilter.Conditions
	key, value protoFlags

	isRequested  bool             // --decode is set, so a failed lookup fails the command.
	printDecoded bool             // The output shows decoded records.
	isTerminal   bool             // Whole records are printed for a person.
	exporter     *schema.Exporter // Nil unless the output has the bytes of records, and may use the registry.
	isHintDone   bool             // See identifySchemas.
	warned       map[string]bool  // The reasons that a warning has named.
	failures     int              // The records that failed to decode.
	lookupErr    error            // The first failure of the registry.
	missingField string           // The path that a warning has named.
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

// parseDecoding validates the flags of c.decoding, and gives the source its filter and its decoder. showsDecoded
// reports whether the output shows decoded records without --decode.
func (c *recordSelection) parseDecoding(f *pflag.FlagSet, showsDecoded bool) (err error) {
	d, s := &c.decoding, c.session
	if f.Changed("key") && d.conditions.Key == "" { // It would select all records, as after a mistyped variable.
		return usageError("--key is empty; to select all records, omit it")
	}
	c.source.Filter, err = recordfilter.New(d.conditions)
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
	d.isTerminal = showsDecoded // Its other cause is columns, which ignore this.
	decodesByDefault := showsDecoded && !f.Changed("decode")
	d.printDecoded = d.decode || decodesByDefault
	isDisabled := f.Changed("decode") && !d.decode
	samples := schema.NewSamples(s.Cluster)
	if !isDisabled && !d.printDecoded {
		d.exporter = s.optionalRegistry().NewExporter(d.context, samples)
	}
	isNeeded := d.printDecoded || c.source.HasFilter()
	if isDisabled || !isNeeded {
		return nil
	}
	c.source.BytesOption = "--decode=false"
	c.source.Decoder = &schema.Decoder{
		Registry: s.optionalRegistry(), Context: d.context, MaxBytes: maxDecodedBytes,
		PlainKey: plainKey, PlainValue: plainValue, Samples: samples,
	}
	d.warned = map[string]bool{}
	return nil
}

// selectRecord returns r in the form in which it is printed, or nil if it does not pass the filter.
func (c *consumeCmd) selectRecord(r *kgo.Record) (*admin.Record, error) {
	if matches, err := c.matchRecord(r); !matches {
		return nil, err
	}
	return c.decodeForOutput()
}

// matchRecord reports whether r is selected. It returns an error if the registry is needed to tell, so that the record
// is neither skipped nor committed. With --follow, it waits for the registry instead.
func (c *consumeCmd) matchRecord(r *kgo.Record) (bool, error) {
	matches, err := c.source.Match(c.ctx, r)
	if err == nil {
		return matches, nil
	}
	if c.follow && errors.Is(err, admin.ErrUnavailable) {
		c.printNotice("waiting for the schema registry: %v", errors.Unwrap(err))
		for errors.Is(err, admin.ErrUnavailable) && kclient.Sleep(c.ctx, registryRetryInterval) {
			matches, err = c.source.Match(c.ctx, r)
		}
	}
	return matches, annotateRegistryError(err)
}

// decodeForOutput returns the source's current record with the parts decoded that the output shows.
func (c *consumeCmd) decodeForOutput() (r *admin.Record, err error) {
	switch {
	case c.query.columns != nil:
		if r, err = c.source.DecodedFor(c.ctx, c.query.columns); err != nil {
			return nil, annotateRegistryError(err)
		}
	case c.decoding.printDecoded:
		r = c.source.Decoded(c.ctx)
	default:
		r = c.source.Raw()
		c.identifySchemas(r)
	}
	r.IsForTerminal = c.decoding.isTerminal
	c.reportDecodeFailure(r, cmp.Or(r.DecodedValue.Err, r.DecodedKey.Err))
	return r, nil
}

// identifySchemas adds the hashes of its schemas to a record that is printed with its bytes. The first record that has
// a schema causes a hint at --decode. Only JSON lines have the hashes, so --output value checks only its first value.
func (c *consumeCmd) identifySchemas(r *admin.Record) {
	d := &c.decoding
	isJSON := c.format == ""
	checksValue := !d.isHintDone && c.output == "value" && r.Value != nil
	if d.exporter == nil || !isJSON && !checksValue {
		return
	}
	keyHasSchema, valueHasSchema := d.exporter.Identify(c.ctx, r)
	needsHint := !d.isHintDone && (valueHasSchema || keyHasSchema && isJSON)
	if needsHint {
		c.printNotice("note: the records of %s have a schema, and redirected output keeps their bytes; "+
			"to print them as JSON, add --decode", r.Topic)
	}
	d.isHintDone = d.isHintDone || needsHint || checksValue
}

// needsRegistry reports whether a record failed to decode because of the registry rather than its own bytes.
func needsRegistry(err error) bool {
	return schema.IsLookupFailure(err) || errors.Is(err, schema.ErrNoRegistry)
}

// reportDecodeFailure warns once about each reason why records fail to decode. err may be nil.
func (c *recordSelection) reportDecodeFailure(r *admin.Record, err error) {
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
		c.printNotice("warning: cannot decode %s-%d at offset %d: %s", r.Topic, r.Partition, r.Offset, reason)
	}
}

// reportMissingField warns once about a --field path that no record had.
func (c *recordSelection) reportMissingField() {
	d := &c.decoding
	if path := c.source.Filter.MissingField(); path != "" && path != d.missingField {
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
