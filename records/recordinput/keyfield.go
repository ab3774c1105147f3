// Package recordinput derives records from input that is not in their own form: rows of CSV, and values whose key is
// one of their fields. It also exports the CSV that it loads, so that both directions have the same rules.
package recordinput

import (
	"encoding/json/jsontext"
	"fmt"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordpath"
)

// KeyField takes the key of a record from its value. It is safe for concurrent use.
type KeyField struct {
	name  string
	path  recordpath.Path
	err   error               // Why name is no path. It can still be the name of a column.
	shape *schemaformat.Shape // That of the key's schema, or nil.
}

// NewKeyField returns the KeyField for a path or a column. shape is that of the key's schema, or nil.
func NewKeyField(name string, shape *schemaformat.Shape) *KeyField {
	path, err := recordpath.Parse(name)
	return &KeyField{name, path, err, shape}
}

// Extract returns the key in valid JSON. With a schema, the key is JSON too.
func (k *KeyField) Extract(value []byte) ([]byte, error) {
	if k.err != nil {
		return nil, fmt.Errorf("invalid key field: %w", k.err)
	}
	var found gjson.Result
	count := 0
	k.path.Visit(gjson.ParseBytes(value), func(v gjson.Result) { found, count = v, count+1 })
	switch {
	case count > 1:
		return nil, fmt.Errorf("the key field %q has %d values", k.name, count)
	case count == 0:
		return nil, fmt.Errorf("the value has no key field %q", k.name)
	}
	return k.toKey(found)
}

// field returns the only field of the key's schema, if that is a record with one field.
func (k *KeyField) field() (f schemaformat.ShapeField, ok bool) {
	if k.shape == nil || k.shape.Kind != schemaformat.ObjectKind || len(k.shape.Fields) != 1 {
		return f, false
	}
	return k.shape.Fields[0], true
}

func (k *KeyField) toKey(v gjson.Result) ([]byte, error) {
	f, isRecord := k.field()
	switch {
	case v.Type == gjson.Null:
		return nil, fmt.Errorf("the key field %q is null", k.name)
	case k.shape == nil && v.Type == gjson.String:
		return []byte(v.Str), nil
	case isRecord && !v.IsObject():
		return fmt.Appendf(nil, "{%s:%s}", quote(nil, f.Name), v.Raw), nil
	case v.Type != gjson.JSON:
		return []byte(v.Raw), nil
	}
	key := jsontext.Value(v.Raw)
	err := key.Compact()
	return key, err
}

// quote appends valid UTF-8 as a JSON string.
func quote(dst []byte, text string) []byte {
	dst, _ = jsontext.AppendQuote(dst, text)
	return dst
}
