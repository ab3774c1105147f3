package recordwriter

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ErrForm is wrapped by the error for input that is not a record in the JSON form.
var ErrForm = errors.New("invalid JSON record")

// Parser reads the JSON form of a record, which is what consume prints, with these liberties:
//   - A key or a value can be any JSON value, which then stands for its compact text.
//   - {"base64": "AP8="} stands for bytes, and {"subject": "s", "json": 1} for JSON that is to be encoded.
//   - The timestamp can be in milliseconds, also as "timestampMs".
//   - Headers can be an object, and a header's name can be called "key".
//   - The members that kcat -J prints are understood.
//
// The zero value is ready for use. The bytes of a record remain valid.
type Parser struct {
	// ReadOther, unless nil, reads the value of a member that the form lacks. It reports whether it knows the name.
	ReadOther func(name string, d *jsontext.Decoder) (isKnown bool, err error)

	spare []byte            // Memory for the fields of many records.
	texts map[string]string // The names and other short strings that repeat, by their JSON.
}

// envelope holds the members that affect the others, which may precede them.
type envelope struct {
	isBase64               bool
	isKcat, hasKcatMembers bool
	exportError            string
}

// DecoderOptions returns the options of a decoder for Parse. It rejects text that is not Unicode.
func DecoderOptions() jsontext.Options { return jsontext.AllowDuplicateNames(true) }

// Parse reads the next value of d into r. An error about the input wraps ErrForm.
func (p *Parser) Parse(d *jsontext.Decoder, r *Record) error {
	var e envelope
	err := p.readObject(d, "a record", func(name string) error { return p.readMember(d, name, r, &e) })
	switch {
	case err == nil && e.exportError != "":
		return fmt.Errorf("input is an incomplete export: %s", e.exportError)
	case err == nil && e.hasKcatMembers && !e.isKcat:
		err = errors.New(`the fields "payload", "ts" and "broker" are only for the output of kcat -J; ` +
			`use "value" and "timestamp"`)
	case err == nil:
		err = cmp.Or(r.Key.resolve("key", e.isBase64), r.Value.resolve("value", e.isBase64))
	}
	for i := 0; i < len(r.Headers) && err == nil; i++ {
		err = r.Headers[i].Value.resolve("headers", e.isBase64)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrForm, plainSyntaxError(err))
	}
	return nil
}

// plainSyntaxError removes the package's name and the offset in the stream from a syntax error.
func plainSyntaxError(err error) error {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return syntax.Err
	}
	return err
}

// readObject calls readMember for each member of the next value, with its name. readMember reads the value.
func (p *Parser) readObject(d *jsontext.Decoder, what string, readMember func(name string) error) error {
	if token, err := d.ReadToken(); err != nil || token.Kind() != '{' {
		return cmp.Or(err, fmt.Errorf("%s must be an object, but starts with %.40s", what, token))
	}
	for d.PeekKind() != '}' {
		name, err := d.ReadValue()
		if err != nil {
			return err
		}
		if err := readMember(p.intern(name)); err != nil {
			return err
		}
	}
	_, err := d.ReadToken()
	return err
}

// intern returns the content of a JSON string.
func (p *Parser) intern(quoted jsontext.Value) string {
	const maxTexts, maxTextBytes = 256, 256
	if text, ok := p.texts[string(quoted)]; ok {
		return text
	}
	content, _ := jsontext.AppendUnquote(nil, quoted) // The decoder has validated it.
	if p.texts == nil {
		p.texts = map[string]string{}
	}
	if len(p.texts) < maxTexts && len(quoted) < maxTextBytes {
		p.texts[string(quoted)] = string(content)
	}
	return string(content)
}

// readMember reads the value of a member of a record. The case of its name does not matter.
func (p *Parser) readMember(d *jsontext.Decoder, name string, r *Record, e *envelope) (err error) {
	switch lower := strings.ToLower(name); lower {
	case "key":
		return p.readField(d, &r.Key)
	case "value", "payload":
		e.hasKcatMembers = e.hasKcatMembers || lower == "payload"
		return p.readField(d, &r.Value)
	case "headers":
		return p.readHeaders(d, r)
	case "timestamp", "timestampms", "ts":
		e.hasKcatMembers = e.hasKcatMembers || lower == "ts"
		r.Timestamp, err = readTimestamp(d, name)
	case "partition":
		var n int64
		n, r.HasPartition, err = readInteger(d, name, 32)
		r.Partition = int32(n)
	case "offset", "broker":
		e.hasKcatMembers = e.hasKcatMembers || lower == "broker"
		_, _, err = readInteger(d, name, 64)
	case "topic":
		r.Topic, err = p.readString(d, name)
	case "transaction":
		r.Transaction, err = p.readString(d, name)
	case "error":
		e.exportError, err = p.readString(d, name)
	case "tstype":
		e.isKcat = true
		_, err = p.readString(d, name)
	case "base64":
		var value jsontext.Value
		value, err = readKind(d, name, "true or false", "tf")
		e.isBase64 = value.Kind() == 't'
	default:
		return p.readRareMember(d, name, lower, r)
	}
	return err
}

// readRareMember reads what consume prints about the schema of a key or a value, or leaves the member to ReadOther.
func (p *Parser) readRareMember(d *jsontext.Decoder, name, lower string, r *Record) (err error) {
	field, suffix := &r.Value, ""
	if after, ok := strings.CutPrefix(lower, "key"); ok {
		field, suffix = &r.Key, after
	} else if after, ok := strings.CutPrefix(lower, "value"); ok {
		suffix = after
	}
	ref := cmp.Or(field.Schema, new(SchemaRef))
	switch suffix {
	case "format":
		ref.Format, err = p.readString(d, name)
	case "schemaid":
		var id int64
		id, _, err = readInteger(d, name, 32)
		ref.ID = int(id)
	case "schemaguid":
		ref.GUID, err = p.readString(d, name)
	case "schemahash":
		ref.Hash, err = p.readString(d, name)
	case "message":
		ref.Message, err = p.readString(d, name)
	case "error": // The field has its original bytes.
		_, err = p.readString(d, name)
	default:
		if p.ReadOther != nil {
			if isKnown, err := p.ReadOther(name, d); isKnown {
				return err
			}
		}
		return fmt.Errorf("unknown field %.60q", name)
	}
	field.Schema = ref
	return err
}

// readKind reads a value that is null or has one of kinds. want describes them.
func readKind(d *jsontext.Decoder, name, want, kinds string) (jsontext.Value, error) {
	value, err := d.ReadValue()
	if kind := value.Kind(); err == nil && kind != 'n' && strings.IndexByte(kinds, byte(kind)) < 0 {
		return nil, fmt.Errorf("field %q must be %s, but is %.40s", name, want, value)
	}
	return value, err
}

func (p *Parser) readString(d *jsontext.Decoder, name string) (string, error) {
	value, err := readKind(d, name, "a string", `"`)
	if value.Kind() != '"' {
		return "", err
	}
	return p.intern(value), nil
}

func readInteger(d *jsontext.Decoder, name string, bits int) (n int64, isSet bool, err error) {
	value, err := readKind(d, name, "an integer", "0")
	if value.Kind() != '0' {
		return 0, false, err
	}
	n, err = strconv.ParseInt(string(value), 10, bits)
	if err != nil {
		return 0, false, fmt.Errorf("field %q must be an integer of %d bits, but is %.40s", name, bits, value)
	}
	return n, true, nil
}

func readTimestamp(d *jsontext.Decoder, name string) (t time.Time, err error) {
	// Milliseconds from 1973 to 5138. Outside that range, a number is more likely in another unit.
	const minPlausible, maxPlausible = 1e11, 1e14
	isUnitNamed := !strings.EqualFold(name, "timestamp")
	if d.PeekKind() == '"' && !isUnitNamed {
		value, err := d.ReadValue()
		if err == nil && t.UnmarshalJSON(value) != nil {
			err = fmt.Errorf(`field %q must be a time such as "2030-01-31T09:30:00Z", or milliseconds, but is %.60s`,
				name, value)
		}
		return t, err
	}
	millis, isSet, err := readInteger(d, name, 64)
	switch {
	case !isSet, millis < 0 && name == "ts": // kcat prints -1 for a record without a timestamp.
		return t, err
	case millis < 0:
		return t, fmt.Errorf("%s must not be negative", name)
	case !isUnitNamed && (millis < minPlausible || millis > maxPlausible):
		return t, fmt.Errorf(`field %q is in milliseconds, and %d would be in the year %d; `+
			`convert it, or name the field "timestampMs" to keep it`, name, millis, time.UnixMilli(millis).UTC().Year())
	}
	return time.UnixMilli(millis), nil
}

// readField keeps the content of a string, or the compact text of another value. resolve completes the field.
func (p *Parser) readField(d *jsontext.Decoder, f *Field) error {
	const slabBytes = 64 << 10
	value, err := d.ReadValue()
	if err != nil {
		return err
	}
	f.Data, f.IsSet, f.kind = nil, true, byte(value.Kind())
	if f.kind == 'n' {
		return nil
	}
	if len(p.spare) < len(value) {
		p.spare = make([]byte, max(len(value), slabBytes))
	}
	if f.kind == '"' {
		f.Data, err = jsontext.AppendUnquote(p.spare[:0], value)
	} else {
		f.Data, err = jsontext.AppendFormat(p.spare[:0], value, DecoderOptions(), jsontext.PreserveRawStrings(true))
	}
	f.Data, p.spare = slices.Clip(f.Data), p.spare[len(f.Data):]
	return err
}

// resolve gives a field its meaning, once all members of its record are known.
func (f *Field) resolve(name string, isBase64 bool) (err error) {
	isDecoded := f.Schema != nil && f.Schema.Format != ""
	switch {
	case isDecoded && f.kind == '"':
		f.Data, err = jsontext.AppendQuote(nil, f.Data)
	case isDecoded && f.kind == 'n': // A schema can allow null. A tombstone has no format.
		f.Data = []byte("null")
	case isDecoded, f.Data == nil:
	case isBase64 && f.kind == '"':
		f.Data, err = decodeBase64(f.Data)
	case isBase64:
		err = fmt.Errorf(`it must be a string, because "base64" is true, but is %.40s`, f.Data)
	case f.kind == '{':
		err = f.resolveObject()
	}
	if err != nil {
		return fmt.Errorf("field %q: %w", name, err)
	}
	return nil
}

func decodeBase64(text []byte) ([]byte, error) {
	data, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	if err != nil {
		return nil, fmt.Errorf("invalid base64 %.40q: %w; use the standard alphabet and padding", text, err)
	}
	return data, nil
}

// resolveObject interprets an object that stands for bytes or for encoded JSON. Any other is the field's content.
func (f *Field) resolveObject() (err error) {
	firstName, _, _ := bytes.Cut(f.Data[min(len(`{"`), len(f.Data)):], []byte(`"`))
	isFirst := func(name string) bool { return strings.EqualFold(name, string(firstName)) }
	if !slices.ContainsFunc([]string{"base64", "subject", "json", "schemaId"}, isFirst) {
		return nil
	}
	// The usual spelling of bytes needs no second parse.
	if text, ok := bytes.CutPrefix(f.Data, []byte(`{"base64":"`)); ok && bytes.IndexByte(text, '"') == len(text)-2 {
		if data, err := decodeBase64(text[:len(text)-2]); err == nil {
			f.Data = data
			return nil
		}
	}
	var wrapper struct {
		Base64   *string        `json:"base64"`
		Subject  string         `json:"subject"`
		JSON     jsontext.Value `json:"json"`
		SchemaID int            `json:"schemaId"` // The test API's responses have it.
	}
	isWrapper := json.Unmarshal(f.Data, &wrapper, DecoderOptions(), json.RejectUnknownMembers(true),
		json.MatchCaseInsensitiveNames(true)) == nil
	switch {
	case !isWrapper:
	case wrapper.Base64 != nil && wrapper.Subject != "":
		return errors.New(`it has both "base64" and "subject"`)
	case wrapper.Base64 != nil:
		f.Data, err = decodeBase64([]byte(*wrapper.Base64))
	case wrapper.Subject != "" && wrapper.JSON != nil:
		f.Data, f.Schema = wrapper.JSON, &SchemaRef{Subject: wrapper.Subject}
	}
	return err
}

// readHeaders reads a list of headers, a list of alternating names and values, or an object, which is sorted by name.
func (p *Parser) readHeaders(d *jsontext.Decoder, r *Record) error {
	// Each header needs 20 times its smallest input in memory.
	const maxHeaders = 100_000
	add := func(name string) (*Header, error) {
		if len(r.Headers) == maxHeaders {
			return nil, fmt.Errorf("it has more than %d headers", maxHeaders)
		}
		r.Headers = append(r.Headers, Header{Name: name})
		return &r.Headers[len(r.Headers)-1], nil
	}
	addNamed := func(name string) error {
		h, err := add(name)
		if err != nil {
			return err
		}
		return p.readField(d, &h.Value)
	}
	kind := d.PeekKind()
	if kind != '{' && kind != '[' {
		_, err := readKind(d, "headers", "a list or an object", "")
		return err
	}
	r.Headers = []Header{}
	if kind == '{' {
		err := p.readObject(d, "headers", addNamed)
		slices.SortStableFunc(r.Headers, func(a, b Header) int { return strings.Compare(a.Name, b.Name) })
		return err
	}
	_, err := d.ReadToken()
	for err == nil && d.PeekKind() != ']' {
		if d.PeekKind() != '"' {
			var h *Header
			if h, err = add(""); err == nil {
				err = p.readHeader(d, h)
			}
			continue
		}
		var name string
		if name, err = p.readString(d, "headers"); err == nil && d.PeekKind() == ']' {
			return fmt.Errorf(`the header %.60q has no value; write {"name":"…","value":"…"}`, name)
		} else if err == nil {
			err = addNamed(name)
		}
	}
	if err == nil {
		_, err = d.ReadToken()
	}
	return err
}

func (p *Parser) readHeader(d *jsontext.Decoder, h *Header) error {
	format := ""
	err := p.readObject(d, `each of "headers"`, func(member string) (err error) {
		lower := strings.ToLower(member)
		switch lower {
		case "value":
			return p.readField(d, &h.Value)
		case "valueformat":
			format, err = p.readString(d, member)
			return err
		}
		if lower != "name" && lower != "key" && lower != "namebase64" {
			return fmt.Errorf(`unknown field %.60q in a header; use "name" and "value"`, member)
		}
		name, err := p.readString(d, member)
		if err == nil && lower == "namebase64" { // The name is not UTF-8.
			var data []byte
			data, err = decodeBase64([]byte(name))
			name = string(data)
		}
		if name != "" && h.Name != "" {
			return fmt.Errorf("header %.60q has two names", h.Name)
		}
		h.Name += name
		return err
	})
	if err != nil || format == "" {
		return err
	}
	return h.Value.encodeInteger(format)
}
