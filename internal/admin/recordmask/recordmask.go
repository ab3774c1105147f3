// Package recordmask replaces fields, keys and headers of records by pseudonyms, for `minikafka copy --mask`.
//
// It fails closed: where it cannot rule out that a record has the data of a mask, it returns an error.
package recordmask

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/admin/recordfilter"
	"minikafka/internal/admin/recordquery"
	"minikafka/internal/admin/schema"
)

// ErrUnmaskable is wrapped by the error for a record whose own content prevents masking it.
var ErrUnmaskable = errors.New("the record cannot be masked")

type mask struct {
	text       string
	header     string
	path       recordfilter.Path // Empty for an entire key, value or header.
	hasMatched bool
}

// Masker masks records. Its pseudonyms differ from those of every other Masker. It is not safe for concurrent use.
type Masker struct {
	key, value, headers []*mask
	pseudonyms          *pseudonyms

	record  admin.FetchedRecord
	matched []*mask // By the current record.
	// isBlanking is true while masked data is removed rather than replaced.
	isBlanking bool
}

// New returns the Masker for lists of masks, which are separated by commas. A mask is the path of a field of the
// value, @value, @key, @key.PATH or @header:NAME. The error wraps admin.ErrInvalidArgument.
func New(lists []string) (*Masker, error) {
	m := &Masker{pseudonyms: newPseudonyms()}
	for _, text := range recordquery.SplitLists(lists) {
		k := &mask{text: text}
		var err error
		switch name, isHeader := strings.CutPrefix(text, "@header:"); {
		case isHeader:
			k.header = name
			m.headers = append(m.headers, k)
		case text == "@key":
			m.key = append(m.key, k)
		case strings.HasPrefix(text, "@key."), strings.HasPrefix(text, "@key["):
			k.path, err = recordfilter.ParsePath(strings.TrimPrefix(text, "@key"))
			m.key = append(m.key, k)
		case text == "@value":
			m.value = append(m.value, k)
		default:
			k.path, err = recordfilter.ParsePath(text)
			m.value = append(m.value, k)
		}
		if err != nil {
			return nil, admin.Errorf(admin.ErrInvalidArgument, "invalid mask %q: %v; write %s", text, err, Syntax)
		}
	}
	return m, nil
}

// Syntax names the forms of a mask.
const Syntax = "a path such as customer.email or items[*].name, or @key, @key.PATH, @header:NAME or @value"

// IsEmpty reports whether m has no masks.
func (m *Masker) IsEmpty() bool { return len(m.key)+len(m.value)+len(m.headers) == 0 }

// Unmatched returns the masks that have applied to no record that was masked successfully.
func (m *Masker) Unmatched() (texts []string) {
	for _, k := range slices.Concat(m.key, m.value, m.headers) {
		if !k.hasMatched {
			texts = append(texts, k.text)
		}
	}
	return texts
}

// Apply sets the key, value and headers of r to masked copies, and does not change their bytes. decoder is for the
// cluster of r. After an error, r must be discarded. The error wraps ErrUnmaskable unless the registry has failed.
func (m *Masker) Apply(ctx context.Context, decoder *schema.Decoder, r *kgo.Record) error {
	m.isBlanking = false
	if err := m.rewrite(ctx, decoder, r); err != nil {
		return err
	}
	for _, k := range m.matched {
		k.hasMatched = true
	}
	return nil
}

// Blank is like Apply, but removes the data, and leaves a key or value that has masks decoded. Records that
// differ only in their pseudonyms become equal.
func (m *Masker) Blank(ctx context.Context, decoder *schema.Decoder, r *kgo.Record) error {
	m.isBlanking = true
	return m.rewrite(ctx, decoder, r)
}

func (m *Masker) rewrite(ctx context.Context, decoder *schema.Decoder, r *kgo.Record) (err error) {
	m.matched = m.matched[:0]
	record := m.record.Reset(r, true)
	if len(m.key) > 0 && r.Key != nil {
		decoder.DecodeKey(ctx, record)
		r.Key, err = m.rewritePart("key", m.key, r.Key, &record.DecodedKey,
			func(text []byte) ([]byte, error) { return encode(ctx, decoder, record, true, text) })
	}
	if len(m.value) > 0 && r.Value != nil && err == nil {
		decoder.DecodeValue(ctx, record)
		r.Value, err = m.rewritePart("value", m.value, r.Value, &record.DecodedValue,
			func(text []byte) ([]byte, error) { return encode(ctx, decoder, record, false, text) })
	}
	if len(m.headers) > 0 {
		r.Headers = slices.Clone(r.Headers)
	}
	for i, h := range r.Headers {
		for _, k := range m.headers {
			if k.header == h.Key {
				r.Headers[i].Value = m.replaceBytes(h.Value)
				m.matched = append(m.matched, k)
			}
		}
	}
	isRegistryFailure := schema.IsLookupFailure(err) || errors.Is(err, schema.ErrNoRegistry)
	if err != nil && !isRegistryFailure {
		return admin.Errorf(ErrUnmaskable, "%v", err)
	}
	return err
}

// rewritePart returns a masked key or value.
func (m *Masker) rewritePart(
	name string, masks []*mask, raw []byte, decoded *admin.Decoded, encode func([]byte) ([]byte, error),
) ([]byte, error) {
	document := decoded.JSON
	if document == nil {
		document = raw
	}
	// It rejects repeated names, of which a path finds only the first.
	isJSON := jsontext.Value(document).IsValid()
	hasEntire := slices.ContainsFunc(masks, func(k *mask) bool { return len(k.path) == 0 })
	switch {
	case decoded.Err != nil:
		return nil, decoded.Err
	case decoded.Format == string(schema.Protobuf) && bytes.Contains(document, []byte(`"@unknown":`)):
		return nil, fmt.Errorf("the %s has fields that its schema lacks", name)
	case hasEntire && decoded.JSON == nil:
		m.matched = append(m.matched, masks...)
		return m.replaceBytes(raw), nil
	case !isJSON:
		return nil, fmt.Errorf("the %s is neither valid JSON nor encoded with a known schema", name)
	}

	root := gjson.ParseBytes(document)
	var leaves []gjson.Result
	for _, k := range masks {
		if k.path.IsBlocked(root) {
			return nil, fmt.Errorf("the path %s meets text, a number or an array where it needs an object", k.text)
		}
		k.path.Visit(root, func(field gjson.Result) {
			m.matched = append(m.matched, k)
			leaves = appendLeaves(leaves, field)
		})
	}
	masked := m.replaceLeaves(document, leaves)
	switch {
	case decoded.JSON == nil || m.isBlanking:
		return masked, nil
	case len(leaves) == 0:
		return raw, nil
	}
	return encode(masked)
}

// appendLeaves appends the strings, numbers and booleans within value.
func appendLeaves(leaves []gjson.Result, value gjson.Result) []gjson.Result {
	if value.Type == gjson.JSON {
		value.ForEach(func(_, child gjson.Result) bool {
			leaves = appendLeaves(leaves, child)
			return true
		})
	} else if value.Type != gjson.Null {
		leaves = append(leaves, value)
	}
	return leaves
}

// replaceLeaves keeps every other byte of document.
func (m *Masker) replaceLeaves(document []byte, leaves []gjson.Result) []byte {
	slices.SortFunc(leaves, func(a, b gjson.Result) int { return cmp.Compare(a.Index, b.Index) })
	masked, end := make([]byte, 0, len(document)), 0
	for _, leaf := range leaves {
		if leaf.Index < end { // Two masks overlap.
			continue
		}
		masked = append(masked, document[end:leaf.Index]...)
		end = leaf.Index + len(leaf.Raw)
		switch {
		case m.isBlanking:
		case leaf.Type == gjson.String:
			masked = append(append(append(masked, '"'), m.pseudonyms.text(leaf.Str)...), '"')
		case leaf.Type == gjson.Number:
			number, _ := m.pseudonyms.number(leaf.Raw)
			masked = append(masked, cmp.Or(number, "0")...) // Only an absurd exponent is not matched.
		default: // Anyone could undo a mapping of two values to two.
			masked = append(masked, "false"...)
		}
	}
	return append(masked, document[end:]...)
}

// replaceBytes masks an entire key, value or header that has no schema.
func (m *Masker) replaceBytes(raw []byte) []byte {
	isStructured := jsontext.Value(raw).IsValid() && strings.Contains(`{["`, string(jsontext.Value(raw).Kind()))
	isText := utf8.Valid(raw) && !bytes.ContainsRune(raw, 0)
	switch {
	case len(raw) == 0:
		return raw
	case isStructured:
		return m.replaceLeaves(raw, appendLeaves(nil, gjson.ParseBytes(raw)))
	case m.isBlanking:
		return []byte{}
	case isText:
		return []byte(m.pseudonyms.text(string(raw)))
	}
	masked := m.pseudonyms.bytes(string(raw), len(raw))
	masked[0] |= 0x80 // It must not look like a schema ID.
	return masked
}

// encode converts masked JSON back to the form that the key or the value of r was decoded from.
func encode(ctx context.Context, decoder *schema.Decoder, r *admin.Record, isKey bool, text []byte) ([]byte, error) {
	decoded, plain := &r.DecodedValue, decoder.PlainValue
	if isKey {
		decoded, plain = &r.DecodedKey, decoder.PlainKey
	}
	switch {
	case decoded.Format == "INT32":
		n, err := strconv.ParseInt(string(text), 10, 32)
		return binary.BigEndian.AppendUint32(nil, uint32(n)), err
	case decoded.Format == "INT64":
		n, err := strconv.ParseInt(string(text), 10, 64)
		return binary.BigEndian.AppendUint64(nil, uint64(n)), err
	case decoded.Format == "UUID":
		return hex.DecodeString(strings.NewReplacer("-", "", `"`, "").Replace(string(text)))
	case decoded.SchemaID == 0 && decoded.SchemaGUID == "":
		return plain.Encode(text)
	}
	return decoder.Reencode(ctx, r, isKey, text)
}
