package recordinput

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/tidwall/gjson"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/textfile"
	"minikafka/records/recordpath"
	"minikafka/records/recordquery"
)

const (
	// maxLoaders limits the schemas for which a CSVExport remembers the mapping of its columns.
	maxLoaders = 256
	// maxLosses limits the warnings of a CSVExport.
	maxLosses = 10
)

// CSVExport writes the columns of records as CSV that loads as the same fields. It reads the cells back with the code
// of CSV and the record's schema, so its warnings name exactly the values that would change. That the values of a
// record without a schema load as text is the nature of CSV, and deserves no warning.
type CSVExport struct {
	out       *bufio.Writer
	selection *recordquery.Selection
	paths     []recordpath.Path // That of each column, or nil if it is no field.
	header    []string
	hasFields bool
	loaders   map[messageType]*csvReader // A loader is nil without a schema, or if it rejects the header.

	subjects, losses []string // Each loss is the first one of its subject.

	// These describe the current record.
	record    *admin.Record
	row       []recordquery.Cell
	cells     []textfile.CSVCell // As the loader reads them.
	isQuoted  []bool
	got, want []byte
}

type messageType struct {
	schema  any
	message string
}

// NewCSVExport writes the header of a selection to out.
func NewCSVExport(out *bufio.Writer, selection *recordquery.Selection) *CSVExport {
	header := selection.Names()
	x := &CSVExport{
		out: out, selection: selection, paths: selection.Paths(), header: header,
		loaders: map[messageType]*csvReader{},
		cells:   make([]textfile.CSVCell, len(header)), isQuoted: make([]bool, len(header)),
	}
	for i, path := range x.paths {
		x.hasFields = x.hasFields || path != nil
		if name, _ := path.Name(); len(path) == 1 && name == header[i] && needsPathQuotes(name, i) {
			header[i] = string(quote(nil, name))
		}
	}
	recordquery.NewCSVWriter(out, header)
	return x
}

// needsPathQuotes reports whether a header would not load as a name unless it is quoted as in a path.
func needsPathQuotes(name string, column int) bool {
	isMisread := column == 0 && (strings.HasPrefix(name, "sep=") || looksLikeData(name))
	return isMisread || name == "" || name != strings.TrimSpace(name) || name[0] == '"' ||
		strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsGraphic(r) })
}

// Write writes the row of r.
func (x *CSVExport) Write(r *admin.Record) error {
	x.record, x.row = r, x.selection.Row(r)
	if x.hasFields {
		x.prepareRow()
	}
	_, err := x.out.Write(recordquery.AppendCSVRow(x.out.AvailableBuffer(), x.row, x.isQuoted))
	return err
}

// prepareRow marks the values that the loader could mistake for others, and notes those that it still would.
func (x *CSVExport) prepareRow() {
	loader := x.findLoader()
	repeatsHeader, isEmpty := len(x.row) > 1, true
	for i, cell := range x.row {
		repeatsHeader = repeatsHeader && strings.TrimSpace(cell.Text) == x.header[i]
	}
	for i := range x.row {
		x.isQuoted[i] = repeatsHeader
		if loader != nil && loader.leaves[i] != nil {
			x.markCell(loader.leaves[i])
		}
		cell := x.row[i]
		x.cells[i].Text = cell.Text
		x.cells[i].IsQuoted = x.isQuoted[i] || cell.Kind == recordquery.String && x.cells[i].IsBlank()
		isEmpty = isEmpty && cell.Kind == recordquery.Null
		if strings.IndexByte(cell.Text, 0) >= 0 {
			x.addLoss(x.header[i], `has the character NUL, which is written as \u0000`)
		}
	}
	switch {
	case x.record.Value == nil:
		x.addLoss("the value", "is a tombstone")
	case !x.selection.Document().Exists(): // The selection warns about a value that is not JSON.
	case isEmpty && !x.markEmptyRow(loader):
		x.addLoss("the row", "has no value in any column")
	case loader != nil:
		x.checkChildren(loader, loader.root)
	}
}

// findLoader returns the loader for the schema of the current record, or nil.
func (x *CSVExport) findLoader() *csvReader {
	decoded := &x.record.DecodedValue
	key := messageType{decoded.Schema, decoded.Message}
	loader, ok := x.loaders[key]
	if !ok {
		if len(x.loaders) == maxLoaders {
			clear(x.loaders)
		}
		loader = x.newLoader(decoded)
		x.loaders[key] = loader
	}
	return loader
}

func (x *CSVExport) newLoader(decoded *admin.Decoded) *csvReader {
	var shape *schemaformat.Shape
	var err error
	if decoded.Schema != nil {
		shape, err = decoded.Schema.Shape(decoded.Message)
	}
	loader := &csvReader{
		rows: &textfile.CSVReader{Separator: ','}, shape: shape, header: slices.Clone(x.header), decimalMark: '.',
		current: row{cells: x.cells}, aheadErr: io.EOF,
	}
	for i, path := range x.paths {
		if path == nil {
			loader.header[i] = ""
		}
	}
	if err == nil {
		err = loader.mapColumns()
	}
	if err != nil {
		cause, _, _ := strings.Cut(err.Error(), "; ")
		x.addLoss("the header", "does not load: "+cause)
		return nil
	}
	if shape == nil { // All cells load as text, so only the header can fail.
		return nil
	}
	for _, m := range loader.leaves {
		if m != nil && x.hasCertainPlace(m) {
			m.exactKind = exactKind(m)
		}
	}
	return loader
}

// exactKind returns the kind of cell that always loads into m unchanged, or Null. Such a cell needs no check.
func exactKind(m *member) recordquery.Kind {
	if m.isMixed || len(m.choices) == 0 {
		return recordquery.Null
	}
	switch s := m.choices[0].Shape; {
	case s.Kind == schemaformat.StringKind && (m.allowsEmpty || s.Time.Unit != 0):
		return recordquery.String // Decoding has formatted a time with a unit.
	case s.Kind == schemaformat.NumberKind, s.Kind == schemaformat.IntegerKind:
		return recordquery.Number
	case s.Kind == schemaformat.BoolKind:
		return recordquery.JSON
	}
	return recordquery.Null
}

// markCell spells out a null that differs from an absent field, and quotes text that spells another value.
func (x *CSVExport) markCell(m *member) {
	switch cell := &x.row[m.column]; {
	case cell.Kind == recordquery.Null && m.spellsNull():
		if x.paths[m.column].Get(x.selection.Document()).Raw == "null" {
			*cell = recordquery.Cell{Kind: recordquery.JSON, Text: "null"}
		}
	case cell.Kind != recordquery.String:
	case m.isNull(textfile.CSVCell{Text: cell.Text}):
		x.isQuoted[m.column] = true
	case m.isMixed && !x.isQuoted[m.column]:
		_, x.isQuoted[m.column] = parseLiteral(textfile.CSVCell{Text: cell.Text})
	}
}

// markEmptyRow keeps the loader from skipping a row without values, as it skips the blank rows of a spreadsheet. It
// quotes a cell in which "" is no text, and reports whether the row has one.
func (x *CSVExport) markEmptyRow(loader *csvReader) bool {
	if loader == nil {
		return false
	}
	i := slices.IndexFunc(loader.leaves, func(m *member) bool { return m != nil && !m.allowsEmpty })
	if i >= 0 {
		x.isQuoted[i] = true
	}
	return i >= 0
}

// checkChildren notes the children of m that would not load as they are.
func (x *CSVExport) checkChildren(loader *csvReader, m *member) {
	isFilled := func(child *member) bool { return !child.isEmpty(x.cells) }
	for _, child := range m.children {
		if child.loadsExactly(x.row[child.column]) {
			continue
		}
		switch isEmpty := child.isEmpty(x.cells); {
		case child.children == nil && x.row[child.column].Kind != recordquery.Null:
			x.checkCell(loader, child, isEmpty)
		case child.children == nil, isEmpty && child.isImplied && !m.isEmpty(x.cells):
			// An empty cell loads as it was, and so does an empty branch if another one has the value.
		case child.isImplied && countFunc(m.children, isFilled) > 1:
			x.addLoss(m.path.String(), "has a field with the name of a branch of its union")
		case !isEmpty || !child.IsOptional && !child.isNullable:
			x.checkChildren(loader, child)
		default:
			x.checkEmptyParent(child)
		}
	}
}

// loadsExactly reports whether a cell is known to load into m unchanged. An integer with an exponent may not.
func (m *member) loadsExactly(cell recordquery.Cell) bool {
	if cell.Kind != m.exactKind || cell.Kind == recordquery.Null {
		return false
	}
	return cell.Kind != recordquery.Number || !strings.Contains(cell.Text, "e") && !strings.Contains(cell.Text, "E")
}

// checkEmptyParent checks an object or an array that loads as null or is omitted, because all its columns are empty.
func (x *CSVExport) checkEmptyParent(m *member) {
	value := m.path.Get(x.selection.Document())
	isDefault := x.record.DecodedValue.Format == string(schemaformat.Protobuf) &&
		(value.Raw == "[]" || value.Raw == "{}" && m.allows(schemaformat.MapKind))
	isLoaded := !value.Exists() || value.Type == gjson.Null && !m.spellsNull() || isDefault
	if !isLoaded {
		x.addLoss(m.path.String(), fmt.Sprintf("is %.40s, but its columns are empty", value.Raw))
	}
}

// isInPlace reports whether the cell of m came from the place where the loader puts it. The header a.b can stand for
// a nested member or for a name with a dot.
func (x *CSVExport) isInPlace(m *member) bool {
	return x.hasCertainPlace(m) || m.path.Exact().Get(x.selection.Document()).Exists()
}

func (x *CSVExport) hasCertainPlace(m *member) bool {
	return m.path.Equal(x.paths[m.column]) && (len(m.path) == 1 || !m.isUndefined)
}

func (x *CSVExport) checkCell(loader *csvReader, m *member, isEmpty bool) {
	cell, name := x.row[m.column], x.header[m.column]
	got, err := loader.appendCell(x.got[:0], m, x.cells[m.column])
	x.got, x.want = got, cell.AppendJSON(x.want[:0])
	switch {
	case isEmpty:
		x.addLoss(name, fmt.Sprintf("is %.40s, which loads as no value", x.want))
	case err != nil:
		cause, _, _ := strings.Cut(err.Error(), "; ")
		x.addLoss(name, "does not load ("+cause+")")
	case !bytes.Equal(x.got, x.want) && !m.isSameValue(string(x.got), cell):
		x.addLoss(name, fmt.Sprintf("is %.40s, which loads as %.40s", x.want, x.got))
	case !x.isInPlace(m):
		x.addLoss(name, "loads as the field "+m.path.String())
	}
}

// isSameValue reports whether JSON that is spelled differently from a cell encodes as the cell's value.
func (m *member) isSameValue(loaded string, cell recordquery.Cell) bool {
	value := gjson.Parse(loaded)
	if value.IsObject() && m.choices[0].Tag != "" { // Decoding omits a tag that the value implies.
		for _, branch := range value.ForEach {
			value = branch
		}
	}
	switch {
	case value.Type == gjson.String:
		return cell.Kind == recordquery.String && value.Str == cell.Text
	case value.Type == gjson.Number && cell.Kind == recordquery.Number:
		return schemaformat.ParseDecimal(value.Raw) == schemaformat.ParseDecimal(cell.Text)
	}
	// Protobuf's 64-bit integers decode as text.
	return value.Raw == cell.Text && (cell.Kind != recordquery.String || !m.allowsText)
}

func (x *CSVExport) addLoss(subject, predicate string) {
	if len(x.losses) == maxLosses || slices.Contains(x.subjects, subject) {
		return
	}
	r := x.record
	x.subjects = append(x.subjects, subject)
	x.losses = append(x.losses, fmt.Sprintf(
		"CSV cannot represent %s-%d at offset %d: %s %s; to produce the records again, export JSON",
		r.Topic, r.Partition, r.Offset, subject, predicate))
}

// Warnings returns those of the selection, and what would change if the rows so far were loaded with the schemas of
// their records.
func (x *CSVExport) Warnings() []string { return append(x.selection.Warnings(), x.losses...) }
