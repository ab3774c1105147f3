// Package recordquery counts, sorts and projects records, for `minikafka consume` and the console. It does not read
// them. A Pipeline selects and orders the records, and a Tally counts them or a Selection takes their columns.
// A RowWriter prints the result. No type of this package is safe for concurrent use.
package recordquery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"minikafka/admin"
	"minikafka/internal/lib/units"
	"minikafka/internal/spec/deadletter"
	"minikafka/records/recordfilter"
	"minikafka/records/recordpath"
)

// maxColumns limits a list of columns, each of which scans the value again.
const maxColumns = 256

// column is a field of the value, or another part of a record.
type column struct {
	text string // As the user wrote it.
	name string // For the header of the result.
	// part is nil for a field.
	part func(*admin.Record) Cell
	// A field is at path within each value at elements, which is empty unless the field has a wildcard.
	elements, path recordpath.Path
	wasFound       bool
	// numberType is the type of a binary number, or empty. misfits counts the data of another size.
	numberType string
	misfits    int64
}

// columnSyntax is the advice for an invalid column.
const columnSyntax = "a path such as customer.id, or @key, @value, @value:int64, @header:NAME, @topic, " +
	"@partition, @offset, @time or @time:1h"

// parseColumns parses lists of columns that are separated by commas.
func parseColumns(lists []string) (columns []*column, err error) {
	texts := recordpath.SplitLists(lists)
	if len(texts) > maxColumns {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "too many columns: at most %d", maxColumns)
	}
	for i, text := range texts {
		c, err := parseColumn(text)
		if err != nil {
			return nil, admin.Errorf(admin.ErrInvalidArgument, "invalid column %q: %v; write %s",
				text, err, columnSyntax)
		}
		if slices.Contains(texts[:i], text) {
			return nil, admin.Errorf(admin.ErrInvalidArgument, "column %s is given twice", text)
		}
		columns = append(columns, c)
	}
	// If a list has both a.b and "a.b", the first must not find the second.
	for _, c := range columns {
		if slices.ContainsFunc(columns, c.spellsNameOf) {
			c.path = c.path.Exact()
		}
	}
	return columns, nil
}

// spellsNameOf reports whether the steps of c, with dots between them, are the one name that other has.
func (c *column) spellsNameOf(other *column) bool {
	if len(c.path) < 2 || len(other.path) != 1 {
		return false
	}
	joined, ok := c.path.Name()
	name, _ := other.path.Name()
	return ok && joined == name
}

func recordParts() map[string]func(*admin.Record) Cell {
	return map[string]func(*admin.Record) Cell{
		"@key":       func(r *admin.Record) Cell { return bytesCell(r.Key, r.DecodedKey.JSON) },
		"@value":     func(r *admin.Record) Cell { return bytesCell(r.Value, r.DecodedValue.JSON) },
		"@topic":     func(r *admin.Record) Cell { return Cell{String, r.Topic} },
		"@partition": func(r *admin.Record) Cell { return intCell(int64(r.Partition)) },
		"@offset":    func(r *admin.Record) Cell { return intCell(r.Offset) },
		"@time":      timePart(time.Millisecond),
	}
}

// parseColumn treats an unknown name with @ as a field, because JSON logs have fields such as @timestamp.
func parseColumn(text string) (*column, error) {
	c := &column{text: text, name: strings.TrimPrefix(text, "@"), part: recordParts()[text]}
	if name, ok := strings.CutPrefix(text, "@header:"); ok {
		c.part = headerPart(name)
	} else if length, ok := strings.CutPrefix(text, "@time:"); ok {
		interval, err := units.ParseDuration(length)
		if err != nil || interval <= 0 || interval%time.Millisecond != 0 {
			return nil, fmt.Errorf("%s is not an interval such as 15m, 1h or 1d", length)
		}
		c.name, c.part = "time", timePart(interval)
	} else if part, typ, ok := strings.Cut(text, ":"); ok && (part == "@key" || part == "@value") {
		if !slices.Contains([]string{"int32", "int64", "float64"}, typ) {
			return nil, fmt.Errorf("%s is not int32, int64 or float64", typ)
		}
		c.name, c.numberType, c.part = part[1:], typ, c.binaryPart(part == "@key")
	}
	if c.part != nil {
		return c, nil
	}
	path, err := recordpath.Parse(text)
	c.name = text
	if name, ok := path.Name(); ok && len(path) == 1 {
		c.name = name
	}
	c.elements, c.path = path.CutWildcards()
	return c, err
}

// binaryPart returns the key or the value as a number of c.numberType.
func (c *column) binaryPart(isKey bool) func(*admin.Record) Cell {
	return func(r *admin.Record) Cell {
		data := r.Value
		if isKey {
			data = r.Key
		}
		cell, ok := binaryCell(data, c.numberType)
		if !ok {
			c.misfits++
		}
		return cell
	}
}

// headerPart returns the last header with a name, as Kafka's Headers.lastHeader does.
func headerPart(name string) func(*admin.Record) Cell {
	var last []byte
	visit := func(n, value []byte) bool {
		if string(n) == name {
			last = value
		}
		return true
	}
	return func(r *admin.Record) Cell {
		last = nil
		r.Headers(visit)
		if n, isInteger := deadletter.Integer(name, last); isInteger {
			return intCell(n)
		}
		return bytesCell(last, nil)
	}
}

// timePart returns the start of a record's interval in UTC. The texts have one length, so they sort in time order.
func timePart(interval time.Duration) func(*admin.Record) Cell {
	layout := time.RFC3339
	if interval%time.Second != 0 {
		layout = "2006-01-02T15:04:05.000Z07:00"
	}
	var start time.Time
	var cell Cell
	return func(r *admin.Record) Cell {
		if r.Timestamp.UnixMilli() == -1 { // Kafka's NO_TIMESTAMP.
			return Cell{}
		}
		if t := r.Timestamp.Truncate(interval); cell.Kind == Null || !t.Equal(start) {
			start, cell = t, Cell{String, t.UTC().Format(layout)}
		}
		return cell
	}
}

// cell returns the value of c. For a field, within is the document, or one of the values at c.elements.
func (c *column) cell(r *admin.Record, within gjson.Result) (cell Cell) {
	if c.part != nil {
		cell = c.part(r)
		c.wasFound = c.wasFound || cell.Kind != Null
		return cell
	}
	c.path.Visit(within, func(value gjson.Result) { cell, c.wasFound = jsonCell(value), true })
	return cell
}

// columnSet is the part that a Selection and a Tally share.
type columnSet struct {
	columns                     []*column
	hasFields, hasKey, hasValue bool
	records, notJSON            int64
}

func newColumnSet(columns []*column) columnSet {
	s := columnSet{columns: columns}
	for _, c := range columns {
		s.hasFields = s.hasFields || c.part == nil
		s.hasKey = s.hasKey || c.text == "@key"
		s.hasValue = s.hasValue || c.text == "@value"
	}
	return s
}

// NeedsKey reports whether the caller must set DecodedKey of the records that have a schema.
func (s *columnSet) NeedsKey() bool { return s.hasKey }

// NeedsValue is like NeedsKey for DecodedValue.
func (s *columnSet) NeedsValue() bool { return s.hasFields || s.hasValue }

// document returns the value of r, or nothing if it is not JSON.
func (s *columnSet) document(r *admin.Record) gjson.Result {
	s.records++
	switch {
	case !s.hasFields || r.Value == nil:
		return gjson.Result{}
	case r.DecodedValue.JSON != nil:
		return gjson.ParseBytes(r.DecodedValue.JSON)
	case gjson.ValidBytes(r.Value):
		return gjson.ParseBytes(r.Value)
	}
	if document := recordfilter.ReplaceNonFinite(r.Value); gjson.ValidBytes(document) {
		return gjson.ParseBytes(document)
	}
	s.notJSON++
	return gjson.Result{}
}

// Warnings returns the reasons why the result so far may not be what the user meant.
func (s *columnSet) Warnings() (warnings []string) {
	if s.notJSON > 0 {
		warnings = append(warnings, fmt.Sprintf(
			"%d of %d values are not JSON and were not decoded, so they have no fields", s.notJSON, s.records))
	}
	for _, c := range s.columns {
		if c.misfits > 0 {
			warnings = append(warnings, fmt.Sprintf("the %s does not have the size of %s in %d of %d records",
				c.name, c.numberType, c.misfits, s.records))
		}
		canBeMisspelled := c.part == nil && s.notJSON < s.records || strings.HasPrefix(c.text, "@header:")
		if c.wasFound || !canBeMisspelled || s.records == 0 {
			continue
		}
		advice := "check the name"
		if name := strings.TrimPrefix(c.text, "@"); recordParts()["@"+name] != nil {
			advice = "for the record's " + name + ", write @" + name
		} else if name == "timestamp" {
			advice = "for the record's timestamp, write @time"
		}
		warnings = append(warnings, fmt.Sprintf("none of the records has %s; %s", c.text, advice))
	}
	return warnings
}

// columnNames returns distinct names: a column keeps its @ or its quotes if another one has its name.
func columnNames(columns []*column) (names []string) {
	for _, c := range columns {
		name := c.name
		isRival := func(other *column) bool { return other != c && (other.name == name || other.text == name) }
		if slices.ContainsFunc(columns, isRival) {
			name = c.text
		}
		names = append(names, name)
	}
	return names
}

// Selection converts records to rows.
type Selection struct {
	columnSet
	row   []Cell
	value gjson.Result
}

// NewSelection returns the Selection for lists of columns, which are separated by commas. A column is the path of a
// field, or @key, @value, @header:NAME, @topic, @partition, @offset, @time or @time:INTERVAL. @key:TYPE and
// @value:TYPE read a big-endian int32, int64 or float64. The default is the position, the time, the key and the value.
// The error wraps admin.ErrInvalidArgument.
func NewSelection(lists []string) (*Selection, error) {
	if len(lists) == 0 {
		lists = []string{"@topic,@partition,@offset,@time,@key,@value"}
	}
	columns, err := parseColumns(lists)
	return &Selection{columnSet: newColumnSet(columns)}, err
}

// Names returns the header of the rows.
func (s *Selection) Names() []string { return columnNames(s.columns) }

// Paths returns the path of each column, or nil for a column that is no field.
func (s *Selection) Paths() (paths []recordpath.Path) {
	for _, c := range s.columns {
		paths = append(paths, slices.Concat(c.elements, c.path))
	}
	return paths
}

// Document returns the value of the last record of Row. It does not exist if that is not JSON, or no column is a field.
func (s *Selection) Document() gjson.Result { return s.value }

// Row returns the cells of r, which are valid until the next call. A path with a wildcard gives a JSON array.
func (s *Selection) Row(r *admin.Record) []Cell {
	document := s.document(r)
	s.row, s.value = s.row[:0], document
	for _, c := range s.columns {
		if len(c.elements) == 0 {
			s.row = append(s.row, c.cell(r, document))
			continue
		}
		s.row = append(s.row, c.arrayCell(r, document))
	}
	return s.row
}

// arrayCell returns the values of a column with a wildcard, or null if the document has nothing that it applies to.
func (c *column) arrayCell(r *admin.Record, document gjson.Result) Cell {
	hasContainer := false
	c.elements[:len(c.elements)-1].Visit(document, func(value gjson.Result) {
		hasContainer = hasContainer || value.Type == gjson.JSON
	})
	if !hasContainer {
		return Cell{}
	}
	array := []byte{'['}
	c.elements.Visit(document, func(element gjson.Result) {
		if len(array) > 1 {
			array = append(array, ',')
		}
		array = c.cell(r, element).AppendJSON(array)
	})
	return Cell{JSON, string(array) + "]"}
}

// FieldPaths returns the printed paths of at most limit fields of r's value. Each is a column for NewSelection.
func FieldPaths(r *admin.Record, limit int) (paths []string) {
	s := columnSet{hasFields: true}
	for path := range recordpath.Leaves(s.document(r)) {
		if len(paths) == limit {
			break
		}
		paths = append(paths, path.String())
	}
	return paths
}
