package recordmask

import (
	"encoding/json/jsontext"
	"strings"

	"minikafka/admin"
	"minikafka/records/recordpath"
)

// Syntax names the forms of a mask.
const Syntax = "a name such as email, a path such as items[*].name, or @key, @key.PATH, @header:NAME or @value"

// The names of the parts of a record.
const keyPart, valuePart, headerPrefix = "key", "value", "header:"

// mask selects data to mask, or to keep.
type mask struct {
	text  string
	index int                  // Its position among all masks.
	part  string               // keyPart, valuePart, or headerPrefix and a normalized name.
	path  recordpath.LoosePath // Empty for an entire part.

	// field is path without its final wildcards and indexes.
	field recordpath.LoosePath
	// name is the normalized name of that field or of the header. It is empty if the mask has none.
	name string
	// isBare is true if the mask is only the name. It then selects that field at every depth of every part.
	isBare   bool
	bareText string // The bare mask for name.

	isSeen     bool // It has matched a record, even if that cannot be masked.
	hasMatched bool
	hasData    bool // It has selected more than null or an empty object or array.
	isFilled   bool // It has selected more than null or empty text in the current record.
}

// parseMasks parses lists of masks. noun names one in an error.
func parseMasks(noun string, lists []string) (masks []*mask, _ error) {
	for i, text := range recordpath.SplitLists(lists) {
		k := &mask{text: text, index: i, part: valuePart}
		var path recordpath.Path
		var err error
		header, isHeader := strings.CutPrefix(text, "@"+headerPrefix)
		switch {
		case isHeader:
			k.part = headerPrefix + recordpath.NormalizeName(header)
		case text == "@key":
			k.part = keyPart
		case strings.HasPrefix(text, "@key."), strings.HasPrefix(text, "@key["):
			k.part = keyPart
			path, err = recordpath.Parse(strings.TrimPrefix(text, "@key"))
		case text != "@value":
			path, err = recordpath.Parse(text)
		}
		if err != nil {
			return nil, admin.Errorf(admin.ErrInvalidArgument, "invalid %s %q: %v; write %s", noun, text, err, Syntax)
		}
		field, name := path.LastField()
		if isHeader {
			name = header
		}
		k.path, k.field = path.Loosen(), field.Loosen()
		k.name, k.bareText = recordpath.NormalizeName(name), bareMask(name)
		isAnchored := strings.HasPrefix(text, ".") || strings.HasPrefix(text, "$.")
		k.isBare = k.part == valuePart && len(k.path) == 1 && k.name != "" && !isAnchored
		masks = append(masks, k)
	}
	return masks, nil
}

// masksOf returns the masks that address a part.
func masksOf(masks []*mask, part string) (selected []*mask) {
	for _, k := range masks {
		if k.part == part {
			selected = append(selected, k)
		}
	}
	return selected
}

// bareMask returns the mask that selects a name at every depth.
func bareMask(name string) string {
	if !strings.ContainsFunc(name, isPunctuation) {
		return name
	}
	quoted, _ := jsontext.AppendQuote(nil, name) // It replaces invalid UTF-8.
	return string(quoted)
}

// appendNamed appends the masks that have or cover the name of a member or a header. A name with dots stands for nested
// members.
func (m *Masker) appendNamed(masks []*mask, name string) []*mask {
	for part := range strings.SplitSeq(recordpath.NormalizeName(name), ".") {
		before := len(masks)
		for _, k := range m.named {
			if k.name == part {
				masks = append(masks, k)
			}
		}
		if k := m.covered.masks[part]; k != nil && len(masks) == before {
			masks = append(masks, k)
		}
	}
	return masks
}
