package recordinput

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/textfile"
	"minikafka/records/recordpath"
	"minikafka/records/recordquery"
	"minikafka/records/recordwriter"
)

// maxColumns limits the header, whose names are compared with each other and with a schema's.
const maxColumns = 2000

var errNoField = errors.New("the schema has no such field")

// csvReader turns the rows of a table into JSON objects.
type csvReader struct {
	rows  *textfile.CSVReader
	shape *schemaformat.Shape // Nil if all cells are text.
	key   *KeyField

	header      []string // Nil until the first row is read.
	isSpaced    bool     // A space follows each separator, as the header shows.
	root        member
	keyColumn   *member
	numbers     []int // The columns whose cells are numbers.
	decimalMark byte  // It is 0 until a number has shown it.
	current     row
	// ahead holds the rows that were read to find decimalMark, and aheadErr the error after them.
	ahead    []row
	aheadErr error
}

type row struct {
	cells          []string
	line, lastLine int
}

// member is a member of the JSON: a column, or an object whose members are columns such as address.city.
type member struct {
	schemaformat.ShapeField
	choices  []schemaformat.ShapeChoice // The alternatives of Shape.
	column   int
	children []*member
	object   schemaformat.ShapeChoice // The alternative that has the children.
}

func newMember(f schemaformat.ShapeField, column int) *member {
	return &member{ShapeField: f, choices: f.Shape.Alternatives(), column: column}
}

// CSV returns a source of the rows of in. The first row names the fields, and each other one becomes a value in JSON.
// shape, unless nil, gives the types of the cells. key may be nil.
func CSV(in io.Reader, maxBytes int, shape *schemaformat.Shape, key *KeyField) recordwriter.Source {
	rows := textfile.NewCSVReader("the input", bufio.NewReaderSize(in, 64<<10), int64(maxBytes))
	c := &csvReader{rows: rows, shape: shape, key: key}
	return c.read
}

func (c *csvReader) readRow() (row, error) {
	cells, err := c.rows.Read()
	r := row{cells, c.rows.Line(), c.rows.Line()}
	for i, cell := range cells {
		r.lastLine += strings.Count(cell, "\n")
		if i > 0 && c.isSpaced {
			cell = strings.TrimPrefix(cell, " ")
		}
		cells[i] = recordquery.UnescapeFormula(cell)
	}
	return r, err
}

func (c *csvReader) read(r *recordwriter.Record) error {
	if c.header == nil {
		first, err := c.readRow()
		if err != nil {
			return err
		}
		if err := c.parseHeader(first.cells); err != nil {
			return fmt.Errorf("the header in line %d: %w", first.line, err)
		}
	}
	next, err := row{}, c.aheadErr
	if len(c.ahead) > 0 {
		next, c.ahead, err = c.ahead[0], c.ahead[1:], nil
	} else if err == nil {
		next, err = c.readRow()
	}
	if err != nil {
		return err
	}
	c.current, r.Position = next, recordwriter.Position{Line: next.line, LastLine: next.lastLine}
	if err := c.checkRow(next.cells); err != nil {
		return err
	}
	r.Value.Data, err = c.appendObject(make([]byte, 0, 32*len(next.cells)), &c.root, next.cells)
	if err == nil && c.key != nil {
		r.Key.Data, err = c.readKey(next.cells)
	}
	return err
}

func (c *csvReader) checkRow(cells []string) error {
	isHeader := len(cells) > 1
	for i, name := range c.header {
		cell := strings.TrimSpace(cells[i])
		if name == "" && cell != "" {
			return fmt.Errorf("column %d has no name, but has the cell %.40q; "+
				"the first row must name all columns, so remove any title above it", i+1, cell)
		}
		isHeader = isHeader && cell == name
	}
	if isHeader {
		return errors.New("the row repeats the header; remove it")
	}
	return nil
}

func (c *csvReader) parseHeader(cells []string) error {
	if len(cells) > maxColumns {
		return fmt.Errorf("it has more than %d columns", maxColumns)
	}
	c.isSpaced = true
	for i, cell := range cells {
		if strings.Contains(cell, "\r") {
			return errors.New("its lines end with a carriage return alone; save it with LF or CRLF")
		}
		c.header = append(c.header, strings.TrimSpace(cell))
		c.isSpaced = c.isSpaced && (i == 0 || strings.HasPrefix(cell, " "))
	}
	if first := c.header[0]; first != "" && strings.Trim(first, "0123456789-+.,:/ TZ") == "" && first[0] <= '9' {
		return fmt.Errorf("%.40q is data and not a name; add a first row that names the columns", first)
	}
	c.root = *newMember(schemaformat.ShapeField{Shape: schemaformat.NewShape(schemaformat.AnyKind)}, -1)
	if c.shape != nil {
		c.root = *newMember(schemaformat.ShapeField{Shape: c.shape}, -1)
	}
	keyIndex := -1
	if c.key != nil {
		if keyIndex = findName(c.header, c.key.name); keyIndex < 0 {
			return fmt.Errorf("no column is named %q; the first row has %.300s, so remove any title above the names",
				c.key.name, strings.Join(c.header, ", "))
		}
	}
	for i, name := range c.header {
		if name == "" {
			continue
		}
		m, err := c.root.addColumn(name, i)
		if isOnlyKey := i == keyIndex && errors.Is(err, errNoField); err != nil && !isOnlyKey {
			return fmt.Errorf("column %.60q: %w", name, err)
		}
		if i == keyIndex {
			c.keyColumn = c.key.columnOf(m, i)
		}
		if m != nil && m.hasOnlyNumbers() {
			c.numbers = append(c.numbers, i)
		}
	}
	return nil
}

// findName returns the index of name, or else of the only name that differs from it in case and punctuation, or -1.
func findName(names []string, name string) int {
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	wanted, found := recordpath.NormalizeName(name), -1
	for i, other := range names {
		if recordpath.NormalizeName(other) == wanted {
			if found >= 0 {
				return -1
			}
			found = i
		}
	}
	return found
}

// addColumn adds the member that a column names to the object m, and returns it.
func (m *member) addColumn(name string, column int) (*member, error) {
	i := slices.IndexFunc(m.choices, func(c schemaformat.ShapeChoice) bool {
		kind := c.Shape.Kind
		return kind == schemaformat.ObjectKind || kind == schemaformat.MapKind || kind == schemaformat.AnyKind
	})
	if i < 0 {
		return nil, errors.New("the schema has no record there")
	}
	m.object = m.choices[i]
	f, rest, err := findField(m.object.Shape, name)
	if err != nil {
		return nil, err
	}
	i = slices.IndexFunc(m.children, func(child *member) bool { return child.Name == f.Name })
	if i >= 0 && (rest == "" || m.children[i].children == nil) {
		return nil, fmt.Errorf("an earlier column also sets the field %.60q", f.Name)
	}
	child := newMember(f, column)
	if i >= 0 {
		child = m.children[i]
	}
	leaf := child
	if rest != "" {
		leaf, err = child.addColumn(rest, column)
	}
	if err == nil && i < 0 {
		m.children = append(m.children, child)
	}
	return leaf, err
}

// findField returns the field of an object that a column names. rest is the path within the field, if any.
func findField(object *schemaformat.Shape, name string) (f schemaformat.ShapeField, rest string, _ error) {
	names := make([]string, len(object.Fields))
	for i, f := range object.Fields {
		names[i] = f.Name
	}
	first, rest, _ := strings.Cut(name, ".")
	if i := findName(names, name); i >= 0 {
		return object.Fields[i], "", nil
	} else if i := findName(names, first); i >= 0 && strings.Count(rest, ".") < 32 {
		return object.Fields[i], rest, nil
	}
	switch {
	case object.Items != nil && (object.IsOpen || object.Kind == schemaformat.MapKind):
		return schemaformat.ShapeField{Name: name, Shape: object.Items, IsOptional: true}, "", nil
	case object.IsOpen || object.Kind == schemaformat.AnyKind:
		return schemaformat.ShapeField{Name: name, Shape: schemaformat.NewShape(schemaformat.AnyKind)}, "", nil
	}
	return f, "", fmt.Errorf("%w, only %.300s; the first row must name the fields, so remove any title above it",
		errNoField, strings.Join(names, ", "))
}

func (m *member) allows(kind schemaformat.ShapeKind) bool {
	return slices.ContainsFunc(m.choices, func(c schemaformat.ShapeChoice) bool { return c.Shape.Kind == kind })
}

func (m *member) allowsText() bool {
	return m.allows(schemaformat.StringKind) || m.allows(schemaformat.AnyKind)
}

func (m *member) hasOnlyNumbers() bool {
	return !m.allowsText() && (m.allows(schemaformat.IntegerKind) || m.allows(schemaformat.NumberKind))
}

// isEmpty reports whether m has no content in a row. White space is content only in text.
func (m *member) isEmpty(cells []string) bool {
	if m.children != nil {
		return !slices.ContainsFunc(m.children, func(child *member) bool { return !child.isEmpty(cells) })
	}
	return cells[m.column] == "" || strings.TrimSpace(cells[m.column]) == "" && !m.allowsText()
}

func (c *csvReader) appendObject(dst []byte, m *member, cells []string) (_ []byte, err error) {
	if m.object.Tag != "" {
		dst = append(quote(append(dst, '{'), m.object.Tag), ':')
	}
	dst = append(dst, '{')
	for _, child := range m.children {
		isEmpty := child.isEmpty(cells)
		isNull := isEmpty && child.allows(schemaformat.NullKind)
		if isEmpty && child.IsOptional && !isNull {
			continue
		}
		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}
		switch dst = append(quote(dst, child.Name), ':'); {
		case isNull:
			dst = append(dst, "null"...)
		case child.children != nil:
			dst, err = c.appendObject(dst, child, cells)
		default:
			dst, err = c.appendCell(dst, child, cells)
		}
		if err != nil {
			return nil, err
		}
	}
	if m.object.Tag != "" {
		dst = append(dst, '}')
	}
	return append(dst, '}'), nil
}

// columnOf returns how to read the key from a column. inValue is the column's member of the value, or nil.
func (k *KeyField) columnOf(inValue *member, column int) *member {
	shape := k.shape
	if f, ok := k.field(); ok {
		shape = f.Shape
	}
	if shape != nil {
		return newMember(schemaformat.ShapeField{Shape: shape}, column)
	}
	if inValue == nil {
		return newMember(schemaformat.ShapeField{Shape: schemaformat.NewShape(schemaformat.AnyKind)}, column)
	}
	m := newMember(inValue.ShapeField, column)
	for i := range m.choices {
		m.choices[i].Tag = ""
	}
	return m
}

func (c *csvReader) readKey(cells []string) ([]byte, error) {
	if strings.TrimSpace(cells[c.keyColumn.column]) == "" {
		return nil, fmt.Errorf("the key column %q is empty", c.header[c.keyColumn.column])
	}
	text, err := c.appendCell(nil, c.keyColumn, cells)
	if err != nil {
		return nil, err
	}
	return c.key.toKey(gjson.ParseBytes(text))
}
