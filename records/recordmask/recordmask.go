// Package recordmask replaces fields, keys and headers of records by pseudonyms, for `minikafka copy --mask`.
//
// It fails closed: where it cannot rule out that a record has the data of a mask, it returns an error.
package recordmask

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"unicode/utf8"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordpath"
	"minikafka/records/recordwriter"
)

// ErrUnmaskable is wrapped by the error for a record whose own content prevents masking it.
var ErrUnmaskable = errors.New("the record cannot be masked")

// ErrRepeatedOutsideValue is wrapped by the error for a record whose key or header repeats masked data. It concerns all
// records, because a tombstone has the same key and headers, but nothing to compare them with.
var ErrRepeatedOutsideValue = errors.New("a key or a header repeats masked data")

// Masker masks records. Its pseudonyms differ from those of every other Masker. It is not safe for concurrent use.
type Masker struct {
	maskLists, keepLists []string // The arguments of New.
	masks, keeps         []*mask
	named                []*mask // The masks that have a name.
	covered              *coveredNames
	hasUnchecked         *atomic.Bool // See HasUnchecked. The workers share it.
	pseudonyms           *pseudonyms
	limits               *limits
	shapes               map[shapeKey]*schemaformat.Shape
	symbols              map[*schemaformat.Shape][]string // See findSymbols.
	workers              []worker                         // See ApplyAll.

	record  admin.FetchedRecord
	matched []*mask // By the current record.
	parts   []part  // The key, the value and the headers of the current record.
	secrets secrets
	exposed []Exposure // In the current record.
	found   []namesake // In the current part.
	action  action
	removed [][]string // See Blank.
}

// action is what a Masker does with the data that the masks select.
type action int

const (
	replace action = iota // See Apply.
	blank                 // See Blank.
	inspect               // See Inspect.
)

// shapeKey identifies the schema of a key or a value.
type shapeKey struct {
	topic, guid, message string
	id                   int
	isKey                bool
}

// part is the key, the value or a header of the current record.
type part struct {
	name    string
	isKey   bool
	masks   []*mask // Those that address the part. Bare names also apply to the other parts.
	keeps   []*mask
	raw     []byte
	decoded *admin.Decoded     // Nil for a header.
	plain   *schema.PlainCodec // It applies if decoded has no schema ID.

	root      gjson.Result        // The original content.
	leaves    []leaf              // Those of root that masks select, in order.
	described map[int]description // The leaves that have a schema, by their position.
	kept      map[int]keptLeaf    // The leaves of root that keeps select, by their position.
}

func (p *part) reset(raw []byte, plain *schema.PlainCodec) {
	clear(p.leaves) // They would retain earlier records.
	p.raw, p.plain, p.root, p.leaves, p.described = raw, plain, gjson.Result{}, p.leaves[:0], nil
	p.kept = nil
}

func (p *part) hasFormat(format schema.Type) bool {
	return p.decoded != nil && p.decoded.Format == string(format)
}

func (p *part) hasSchemaID() bool { return p.decoded.SchemaID != 0 || p.decoded.SchemaGUID != "" }

// New returns the Masker for lists of masks and of paths to keep, which are separated by commas. See Syntax. The error
// wraps admin.ErrInvalidArgument.
func New(maskLists, keepLists []string) (_ *Masker, err error) {
	m := &Masker{
		maskLists: maskLists, keepLists: keepLists, covered: &coveredNames{masks: map[string]*mask{}},
		pseudonyms: newPseudonyms(), shapes: map[shapeKey]*schemaformat.Shape{}, hasUnchecked: new(atomic.Bool),
		limits: newLimits(), symbols: map[*schemaformat.Shape][]string{},
	}
	if m.masks, err = parseMasks("mask", maskLists); err != nil {
		return nil, err
	}
	if m.keeps, err = parseMasks("path to keep", keepLists); err != nil {
		return nil, err
	}
	m.named = slices.DeleteFunc(slices.Clone(m.masks), func(k *mask) bool { return k.name == "" })
	m.parts = []part{
		{name: keyPart, isKey: true, decoded: &m.record.DecodedKey},
		{name: valuePart, decoded: &m.record.DecodedValue},
	}
	for i := range m.parts {
		p := &m.parts[i]
		p.masks, p.keeps = masksOf(m.masks, p.name), masksOf(m.keeps, p.name)
	}
	return m, nil
}

// IsEmpty reports whether m has no masks.
func (m *Masker) IsEmpty() bool { return len(m.masks) == 0 }

// CanExpose reports whether Inspect can find anything, including the limits of a field that all pseudonyms must
// respect. It can become true with any record that m masks.
func (m *Masker) CanExpose() bool {
	hasPath := slices.ContainsFunc(m.named, func(k *mask) bool { return !k.isBare })
	return hasPath || m.covered.hasAny.Load() || m.limits.hasAny.Load() || m.HasUnchecked()
}

// HasUnchecked reports whether a record has had a key or headers, but not the data of every mask. Only other records
// can show that these hold such data.
func (m *Masker) HasUnchecked() bool { return m.hasUnchecked.Load() }

// HasSeenData reports whether each mask has matched, and has shown whether it selects objects.
func (m *Masker) HasSeenData() bool {
	return !slices.ContainsFunc(m.masks, func(k *mask) bool { return !k.hasMatched || !k.hasData })
}

// Unmatched returns the masks that have applied to no record that was masked successfully.
func (m *Masker) Unmatched() (texts []string) {
	for _, k := range m.masks {
		if !k.hasMatched {
			texts = append(texts, k.text)
		}
	}
	return texts
}

// Unseen returns those of Unmatched that have not applied to a record that cannot be masked either.
func (m *Masker) Unseen() (texts []string) {
	for _, k := range m.masks {
		if !k.isSeen {
			texts = append(texts, k.text)
		}
	}
	return texts
}

// Apply sets the key, value and headers of r to masked copies, and does not change their bytes. decoder is for the
// cluster of r. After an error, r must be discarded. The error is an *ExposedError, or wraps ErrUnmaskable or
// ErrRepeatedOutsideValue, unless its cause concerns all records, as a failure of the registry does.
func (m *Masker) Apply(ctx context.Context, decoder *schema.Decoder, r *kgo.Record) error {
	m.action = replace
	err := m.rewrite(ctx, decoder, r)
	if len(m.exposed) > 0 {
		return &ExposedError{slices.Clone(m.exposed)}
	}
	if err = m.addRepeats(err); err != nil {
		return err
	}
	for _, k := range m.matched {
		k.hasMatched = true
	}
	return nil
}

// addRepeats returns the error of a record for which rewrite has returned err. A repeat in a key or a header takes
// precedence over ErrUnmaskable, because omitting the record would not omit its tombstone.
func (m *Masker) addRepeats(err error) error {
	if err != nil && !errors.Is(err, ErrUnmaskable) {
		return err
	}
	repeat := m.secrets.checkRepeats(m.parts)
	if errors.Is(repeat, ErrRepeatedOutsideValue) {
		return repeat
	}
	return cmp.Or(err, repeat)
}

// Inspect returns the fields for which Apply would return an *ExposedError. It costs less, and does not change r. The
// result is valid until the next call of m. The error wraps ErrRepeatedOutsideValue, or is a failure of the
// registry. See also CoveredNames.
func (m *Masker) Inspect(ctx context.Context, decoder *schema.Decoder, r *kgo.Record) ([]Exposure, error) {
	m.action = inspect
	err := m.rewrite(ctx, decoder, new(*r))
	for i := range m.parts {
		m.limits.hasZero = m.limits.hasZero || slices.ContainsFunc(m.parts[i].leaves, isZero)
	}
	if len(m.exposed) == 0 {
		err = m.addRepeats(err)
	}
	if err != nil && !errors.Is(err, ErrUnmaskable) {
		return nil, err
	}
	return m.exposed, nil
}

// Blank is like Apply, but removes the data, and leaves a key or value that has masks decoded. Records that
// differ only in their pseudonyms become equal. removed holds the fields that each mask has selected.
func (m *Masker) Blank(ctx context.Context, decoder *schema.Decoder, r *kgo.Record) (removed [][]string, _ error) {
	m.action, m.removed = blank, make([][]string, len(m.masks))
	return m.removed, m.rewrite(ctx, decoder, r)
}

// match notes that k has selected data of the current record.
func (m *Masker) match(k *mask, data string) {
	m.matched = append(m.matched, k)
	k.isSeen = k.isSeen || m.action == replace
	k.isFilled = k.isFilled || data != "" && data != `""` && data != "null"
	if m.action == blank {
		m.removed[k.index] = append(m.removed[k.index], data)
	}
}

func (m *Masker) rewrite(ctx context.Context, decoder *schema.Decoder, r *kgo.Record) (err error) {
	m.matched, m.exposed = m.matched[:0], m.exposed[:0]
	for _, k := range m.masks {
		k.isFilled = false
	}
	record := m.record.Reset(r, true)
	decoder.Decode(ctx, record)
	key, value := &m.parts[0], &m.parts[1]
	key.reset(r.Key, decoder.PlainKey)
	value.reset(r.Value, decoder.PlainValue)
	if r.Key, err = m.rewritePart(ctx, decoder, record, key); err == nil {
		r.Value, err = m.rewritePart(ctx, decoder, record, value)
	}
	m.parts = m.parts[:2]
	r.Headers = slices.Clone(r.Headers)
	for i, h := range r.Headers {
		p := part{name: headerPrefix + h.Key, raw: h.Value}
		var headerErr error
		r.Headers[i].Value, headerErr = m.rewriteHeader(h.Key, &p)
		m.parts, err = append(m.parts, p), cmp.Or(err, headerErr)
	}
	lacksData := slices.ContainsFunc(m.masks, func(k *mask) bool { return !k.isFilled })
	hasKeyOrHeaders := len(key.raw) > 0 || len(r.Headers) > 0
	if lacksData && hasKeyOrHeaders && err == nil && m.action != blank && !m.HasUnchecked() {
		m.hasUnchecked.Store(true)
	}
	if m.limits.isFull.Load() {
		return errTooManyClaims
	}
	concernsAllRecords := schema.IsLookupFailure(err) || errors.Is(err, schema.ErrNoRegistry) ||
		errors.Is(err, schemaformat.ErrWriteRule)
	if err == nil || concernsAllRecords {
		return err
	}
	return admin.Errorf(ErrUnmaskable, "%v", err)
}

// rewriteHeader returns the masked value of a header.
func (m *Masker) rewriteHeader(name string, p *part) ([]byte, error) {
	address := headerPrefix + recordpath.NormalizeName(name)
	p.masks, p.keeps = masksOf(m.masks, address), masksOf(m.keeps, address)
	var namesakes []*mask
	for _, k := range m.appendNamed(nil, name) {
		switch {
		case len(p.keeps) > 0:
		case k.isBare:
			p.masks = append(p.masks, k)
		case len(p.raw) > 0:
			namesakes = append(namesakes, k)
		}
	}
	if len(p.masks) > 0 {
		return m.replaceBytes(p, p.masks[0])
	}
	for _, k := range namesakes {
		m.expose(Exposure{Mask: k.text, Path: "@" + p.name, Remedy: k.bareText})
	}
	p.root, _ = parseBytes(p.raw)
	if err := m.findLeaves(p); err != nil || len(p.leaves) == 0 {
		return p.raw, err
	}
	return m.replaceLeaves(p.raw, p)
}

// rewritePart returns a masked key or value of r.
func (m *Masker) rewritePart(ctx context.Context, decoder *schema.Decoder, r *admin.Record, p *part) ([]byte, error) {
	decoded, document := p.decoded, p.decoded.JSON
	if document == nil {
		document = p.raw
	}
	entire := slices.IndexFunc(p.masks, func(k *mask) bool { return len(k.path) == 0 })
	switch {
	case len(p.raw) == 0:
		p.root, _ = parseBytes(document)
		return p.raw, nil
	case len(p.masks) == 0: // It may have any form.
		p.root, _ = parseBytes(document)
	case entire >= 0 && decoded.JSON == nil && (decoded.Err == nil || errors.Is(decoded.Err, schema.ErrOtherFraming)):
		return m.replaceBytes(p, p.masks[entire])
	case decoded.Err != nil:
		return nil, decoded.Err
	case !jsontext.Value(document).IsValid(): // It also rejects repeated names.
		return nil, explainInvalidJSON(p.name, document)
	default:
		p.root = gjson.ParseBytes(document)
	}

	switch err := m.findLeaves(p); {
	case err != nil:
		return nil, err
	case len(p.masks) == 0 && len(p.leaves) == 0:
		return p.raw, nil
	case m.action != inspect && p.hasFormat(schema.Protobuf) && bytes.Contains(document, []byte(`"@unknown":`)):
		return nil, fmt.Errorf("the %s has fields that its schema lacks", p.name)
	case decoded.JSON == nil || m.action == blank:
		return m.replaceLeaves(document, p)
	case len(p.leaves) == 0:
		return p.raw, nil
	}
	return m.rewriteEncoded(ctx, decoder, r, p)
}

// explainInvalidJSON returns the error for a key or a value in which no field can be selected.
func explainInvalidJSON(partName string, document []byte) error {
	_, err := jsontext.NewDecoder(bytes.NewReader(document)).ReadValue()
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
		return fmt.Errorf("the %s has an object with two fields named %.100q", partName, syntax.JSONPointer.LastToken())
	}
	return fmt.Errorf("the %s is neither valid JSON nor encoded with a known schema", partName)
}

// rewriteEncoded returns a masked key or value of r, whose leaves are those of its decoded form.
func (m *Masker) rewriteEncoded(
	ctx context.Context, decoder *schema.Decoder, r *admin.Record, p *part,
) ([]byte, error) {
	encodePrimitive := recordwriter.PrimitiveEncoder(p.decoded.Format)
	if encodePrimitive == nil {
		shape, err := m.findShape(ctx, decoder, r.Topic, p)
		if err != nil {
			return nil, err
		}
		p.describe(shape)
		m.learnLimits(p)
	}
	switch masked, err := m.replaceLeaves(p.decoded.JSON, p); {
	case err != nil || m.action == inspect:
		return p.raw, err
	case encodePrimitive != nil:
		return encodePrimitive(masked)
	case !p.hasSchemaID():
		return p.plain.Encode(masked)
	default:
		return decoder.Reencode(ctx, r, p.isKey, masked)
	}
}

func (m *Masker) findShape(
	ctx context.Context, decoder *schema.Decoder, topic string, p *part,
) (shape *schemaformat.Shape, err error) {
	key := shapeKey{topic, p.decoded.SchemaGUID, p.decoded.Message, p.decoded.SchemaID, p.isKey}
	switch shape = m.shapes[key]; {
	case shape != nil:
	case p.hasSchemaID():
		shape, err = decoder.ShapeOf(ctx, topic, p.isKey, p.decoded)
	default:
		shape, err = p.plain.Shape()
	}
	if err == nil {
		m.shapes[key] = shape
	}
	return shape, err
}

// findLeaves sets p.leaves, and adds to m.exposed.
func (m *Masker) findLeaves(p *part) (err error) {
	p.findKept()
	selectField := func(k *mask, field gjson.Result) {
		m.match(k, field.Raw)
		if m.action == blank && field.Type == gjson.JSON { // Pseudonyms can change the order of a map.
			p.leaves = append(p.leaves, leaf{Result: field})
		} else {
			m.maskField(p, k, field)
		}
	}
	for _, k := range p.masks {
		isScalar := p.root.Type != gjson.JSON && p.root.Type != gjson.Null
		switch {
		case k.isBare && isScalar:
			err = fmt.Errorf("the %s has no fields", p.name)
		case k.isBare:
		case !k.path.Visit(p.root, func(field gjson.Result) { selectField(k, field) }):
			err = fmt.Errorf("the path %s meets text, a number or an array where it needs an object", k.text)
		}
	}
	m.found = m.appendNamesakes(m.found[:0], p)
	defer clear(m.found) // They would retain this record.
	for _, n := range m.found {
		if n.mask.isBare && !n.isEmbedded {
			selectField(n.mask, n.value)
		}
	}
	slices.SortFunc(p.leaves, compareLeaves)
	if m.action == blank {
		return err
	}
	return cmp.Or(m.checkNamesakes(p), err)
}

// replaceLeaves replaces p.leaves, and keeps every other byte of document.
func (m *Masker) replaceLeaves(document []byte, p *part) (_ []byte, err error) {
	if m.action == inspect {
		return document, nil
	}
	const spareBytes = 32 // A pseudonym is often longer than its original.
	masked, end := make([]byte, 0, len(document)+spareBytes), 0
	for _, leaf := range p.leaves {
		if leaf.Index < end { // Two masks overlap.
			continue
		}
		masked = append(masked, document[end:leaf.Index]...)
		end = leaf.Index + len(leaf.Raw)
		if m.action == blank {
			continue
		}
		if masked, err = m.appendPseudonym(masked, leaf, p.described[leaf.Index], p.isKey); err != nil {
			return nil, fmt.Errorf("failed to mask %s: %w", p.maskFor(leaf.Index), err)
		}
	}
	return append(masked, document[end:]...), nil
}

// replaceBytes masks a key, value or header that has no schema, and that k selects entirely.
func (m *Masker) replaceBytes(p *part, k *mask) ([]byte, error) {
	raw := p.raw
	for _, other := range p.masks {
		m.match(other, string(raw))
	}
	root, isJSON := parseBytes(raw)
	p.root = root
	p.findKept()
	m.maskField(p, k, root)
	isText := utf8.Valid(raw) && !bytes.ContainsRune(raw, 0)
	switch {
	case len(raw) == 0:
		return raw, nil
	case isJSON:
		return m.replaceLeaves(raw, p)
	case m.action != replace:
		return []byte{}, nil
	case !isText:
		return m.pseudonyms.binary(raw), nil
	}
	text, isDistinct := m.fitText(root.Str, nil, p.isKey)
	if p.isKey && !isDistinct {
		return nil, fmt.Errorf("failed to mask @key: %w", errNoDistinctPseudonym)
	}
	return []byte(text), nil
}
