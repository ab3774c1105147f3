package recordredrive

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/records/recordpath"
)

// maxAmbiguous limits the repairs for which both types of the value are tried.
const maxAmbiguous = 4

// Repair sets a field of a value.
type Repair struct {
	path recordpath.Path
	// The new value as JSON of any type, and as a string. They differ only if it can be either, as 12 can.
	literal, text string
}

// ParseRepairs parses assignments of the form PATH=VALUE, in which a field that is a string remains one, or PATH:=JSON.
// The error wraps admin.ErrInvalidArgument.
func ParseRepairs(assignments []string) (repairs []Repair, _ error) {
	for _, assignment := range assignments {
		left := recordpath.Split(assignment, '=')[0]
		_, value, hasValue := strings.Cut(assignment[strings.Index(assignment, left)+len(left):], "=")
		left, isLiteral := strings.CutSuffix(left, ":")
		path, err := recordpath.Parse(left)
		text, quoteErr := jsontext.AppendQuote(nil, value)
		repair, parsed := Repair{path, strings.TrimSpace(value), string(text)}, jsontext.Value(value)
		switch err = cmp.Or(err, quoteErr); {
		case !hasValue:
			err = errors.New("it has no =")
		case isLiteral && !parsed.IsValid():
			err = errors.New("the value after := is not JSON")
		case !parsed.IsValid():
			repair.literal = repair.text
		case isLiteral || parsed.Kind() == jsontext.KindString || parsed.Kind() == jsontext.KindNull:
			repair.text = repair.literal
		}
		if err != nil {
			return nil, admin.Errorf(admin.ErrInvalidArgument,
				"invalid assignment %q: %v; write it like currency=EUR or items[0].count=2", assignment, err)
		}
		repairs = append(repairs, repair)
	}
	return repairs, nil
}

// decode returns l as a record of its destination, whose subjects tell which schema it has.
func (r *Redriver) decode(ctx context.Context, l *letter) *admin.Record {
	r.Source.Reset(&kgo.Record{Topic: l.to.Topic, Key: l.Key, Value: l.Value, Headers: l.Headers})
	return r.Source.Decoded(ctx)
}

// repair applies the Repairs to the value of l. Only a schema tells the type of a field that is null, so if it rejects
// the result, repair tries the other types of the new values.
func (r *Redriver) repair(ctx context.Context, l *letter) (firstErr error) {
	record := r.decode(ctx, l)
	decoded, document := record.DecodedValue, string(l.Value)
	encode := func(text []byte) ([]byte, error) { return r.Source.Decoder.Reencode(ctx, record, false, text) }
	switch {
	case decoded.Err != nil:
		return decoded.Err
	case decoded.JSON == nil && !jsontext.Value(l.Value).IsValid():
		return errors.New("the value is neither JSON nor encoded with a known schema")
	case decoded.JSON == nil:
		encode = func(text []byte) ([]byte, error) { return text, nil }
	case decoded.Format == "AVRO" && strings.Count(string(decoded.JSON), "\uFFFD") > strings.Count(document, "\uFFFD"):
		return errors.New("a string of the value is not valid UTF-8, so encoding it again would change it")
	case decoded.SchemaID == 0 && decoded.SchemaGUID == "":
		document, encode = string(decoded.JSON), r.Source.Decoder.PlainValue.Encode
	default:
		document = string(decoded.JSON)
	}
	for swaps := range 1 << min(len(r.Repairs), maxAmbiguous) {
		edited := document
		for i, repair := range r.Repairs {
			if edited = repair.apply(edited, swaps>>i&1 == 1); edited == "" {
				return cmp.Or(firstErr, fmt.Errorf("the value has no place for %s", repair.path))
			}
		}
		value, err := encode([]byte(edited))
		if err == nil {
			l.Value = value
			return nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}

// apply replaces the values at the path, or adds the member to objects that lack it. It keeps every other byte of the
// document. It returns "" if the path leads nowhere.
func (p Repair) apply(document string, swapsType bool) string {
	type edit struct {
		start, end int
		text       string
	}
	var edits []edit
	choose := func(old gjson.Result) string {
		if (old.Type == gjson.String) != swapsType {
			return p.text
		}
		return p.literal
	}
	root, last := gjson.Parse(document), p.path[len(p.path)-1:]
	p.path.Visit(root, func(old gjson.Result) {
		edits = append(edits, edit{old.Index, old.Index + len(old.Raw), choose(old)})
	})
	wildcards, _ := p.path.CutWildcards()
	if name, ok := last.Name(); ok && (len(edits) == 0 || len(wildcards) > 0) {
		p.path[:len(p.path)-1].Visit(root, func(parent gjson.Result) {
			if parent.IsObject() && !last.Get(parent).Exists() {
				members := strings.TrimSpace(parent.Raw[:strings.LastIndexByte(parent.Raw, '}')])
				member, _ := jsontext.AppendQuote([]byte(",")[:min(len(members)-1, 1)], name)
				end := parent.Index + len(members)
				edits = append(edits, edit{end, end, string(member) + ":" + choose(gjson.Result{})})
			}
		})
	}
	if len(edits) == 0 {
		return ""
	}
	slices.SortFunc(edits, func(a, b edit) int { return a.start - b.start })
	var edited strings.Builder
	end := 0
	for _, e := range edits {
		edited.WriteString(document[end:e.start] + e.text)
		end = e.end
	}
	return edited.String() + document[end:]
}
