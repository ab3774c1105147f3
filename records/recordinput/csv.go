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

// csvReader turns the rows of a table into JSON objects.
type csvReader struct {
	rows  *textfile.CSVReader
	shape *schemaformat.Shape // Nil if all cells are text.
	key   *KeyField

	header    []string // Nil until the first row is read. A column without a name is "".
	firstRow  []textfile.CSVCell
	isSpaced  bool // A space follows each separator, as the header shows.
	isQuoting bool // All names are quoted although they need not be, as R and some other programs do.
	hasIndex  bool // The first column has no name. pandas and R number the rows there.
	index     rowIndex

	root        *member
	leaves      []*member // The member of each column, or nil.
	keyColumn   *member
	decimalMark byte // It is 0 until a number has shown it.
	dateOrder   byte // It is 0 until a date has shown it.
	current     row
	// ahead holds the rows that peekRows has read, and aheadErr the error after them.
	ahead    []row
	aheadErr error
	buffer   []byte
}

// CSV returns a source of the rows of in. The first row names the fields, and each other one becomes a value in JSON.
// shape, unless nil, gives the types of the cells. key may be nil. warn is called if a column that may hold data is
// skipped.
func CSV(
	in io.Reader, maxBytes int, shape *schemaformat.Shape, key *KeyField, warn func(string),
) recordwriter.Source {
	rows := textfile.NewCSVReader("the input", bufio.NewReaderSize(in, 64<<10), int64(maxBytes))
	c := &csvReader{rows: rows, shape: shape, key: key, index: rowIndex{warn: warn}}
	return c.read
}

func (c *csvReader) read(r *recordwriter.Record) (err error) {
	if c.header == nil {
		if err := c.readHeader(); err != nil {
			return err
		}
	}
	if err := c.advance(); err != nil {
		return err
	}
	cells := c.current.cells
	r.Position = c.current.Position
	if err := c.checkRow(cells); err != nil {
		return err
	}
	if c.buffer, err = c.appendChildren(c.buffer[:0], c.root, cells); err != nil {
		return err
	}
	if r.Value.Data = slices.Clone(c.buffer); c.key != nil {
		r.Key.Data, err = c.readKey(cells[c.keyColumn.column])
	}
	return err
}

func (c *csvReader) readHeader() error {
	err := c.advance()
	if err != nil {
		return err
	}
	for range c.countTitleRows() {
		c.current, c.ahead = c.ahead[0], c.ahead[1:]
	}
	if err = c.parseHeader(c.current.cells); err == nil {
		err = c.mapColumns()
	}
	if err != nil {
		return fmt.Errorf("the header in line %d: %w", c.current.Line, err)
	}
	return nil
}

// countTitleRows returns the number of mostly empty rows above a row that names the schema's fields. Without a schema,
// a title cannot be told from a header that lacks names.
func (c *csvReader) countTitleRows() (count int) {
	if c.shape == nil || len(c.current.cells) > maxColumns {
		return 0
	}
	root := newRoot(c.shape)
	isField := func(cell textfile.CSVCell) bool {
		path, _ := recordpath.Parse(cell.Text)
		return root.hasField(recordpath.Path(nil).Child(cell.Text)) || len(path) > 0 && root.hasField(path)
	}
	for cells := range c.peekRows {
		switch {
		case 2*countFunc(cells, textfile.CSVCell.IsBlank) >= len(cells):
			count++
		case count > 0 && 2*countFunc(cells, isField) > len(cells):
			return count
		default:
			return 0
		}
	}
	return 0
}

func countFunc[T any](items []T, accept func(T) bool) (count int) {
	for _, item := range items {
		if accept(item) {
			count++
		}
	}
	return count
}

func (c *csvReader) checkRow(cells []textfile.CSVCell) error {
	isHeader := len(cells) > 1
	for i, name := range c.header {
		isHeader = isHeader && strings.TrimSpace(cells[i].Text) == name && cells[i].IsQuoted == c.firstRow[i].IsQuoted
		switch {
		case name != "" || cells[i].IsBlank():
		case i == 0 && c.hasIndex:
			if err := c.index.check(cells[i].Text, c.peekRows); err != nil {
				return err
			}
		default:
			return fmt.Errorf("column %d has no name, but has the cell %.40q; "+
				"the first row must name all columns, so remove any title above it", i+1, cells[i].Text)
		}
	}
	if isHeader {
		return errors.New("the row repeats the header; remove it")
	}
	return nil
}

// looksLikeData reports whether the first name of a header is a number or a time.
func looksLikeData(name string) bool {
	return name != "" && strings.Trim(name, "0123456789-+.,:/ TZ") == "" && name[0] <= '9'
}

func (c *csvReader) parseHeader(cells []textfile.CSVCell) error {
	if len(cells) > maxColumns {
		return fmt.Errorf("it has more than %d columns", maxColumns)
	}
	c.firstRow, c.isSpaced = slices.Clone(cells), true
	for i, cell := range cells {
		if strings.Contains(cell.Text, "\r") && !cell.IsQuoted { // The whole file may be in this row.
			return errors.New("a name has a carriage return; save the file with LF or CRLF line ends")
		}
		c.header = append(c.header, strings.TrimSpace(cell.Text))
		c.isSpaced = c.isSpaced && (i == 0 || strings.HasPrefix(cell.Text, " "))
		c.isQuoting = c.isQuoting || !strings.ContainsAny(cell.Text, recordquery.QuotedInHeader)
	}
	c.isQuoting = c.isQuoting && !slices.ContainsFunc(cells, isUnquoted)
	c.hasIndex = len(cells) > 1 && c.header[0] == "" && !slices.Contains(c.header[1:], "")
	if looksLikeData(c.header[0]) {
		return fmt.Errorf("%.40q is data and not a name; add a first row that names the columns", c.header[0])
	}
	return nil
}

// mapColumns finds the member of each column of c.header.
func (c *csvReader) mapColumns() error {
	c.root, c.leaves = newRoot(c.shape), make([]*member, len(c.header))
	keyIndex := -1
	if c.key != nil {
		if keyIndex = c.key.findColumn(c.header); keyIndex < 0 {
			return fmt.Errorf("no column is named %q; the first row has %.300s, so remove any title above the names",
				c.key.name, strings.Join(c.header, ", "))
		}
	}
	for i, name := range c.header {
		if name == "" {
			continue
		}
		m, err := c.root.addColumn(c.header, i)
		if isOnlyKey := i == keyIndex && errors.Is(err, errNoField); err != nil && !isOnlyKey {
			return fmt.Errorf("column %.60q: %w", name, err)
		}
		if c.leaves[i] = m; c.shape == nil {
			m.IsOptional = false // An empty cell is empty text.
		}
		if i == keyIndex {
			c.keyColumn = c.key.columnOf(m, i)
		}
	}
	return nil
}

// findColumn returns the index of the key's column, or -1.
func (k *KeyField) findColumn(header []string) int {
	if i := findName(header, k.name); i >= 0 || k.err != nil {
		return i
	}
	name, hasName := k.path.Name()
	return slices.IndexFunc(header, func(text string) bool {
		path, err := recordpath.Parse(text)
		return hasName && text == name || err == nil && path.Equal(k.path)
	})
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
		return newMember(schemaformat.ShapeField{Shape: schemaformat.NewShape(schemaformat.StringKind)}, column)
	}
	m := newMember(inValue.ShapeField, column)
	for i := range m.choices {
		m.choices[i].Tag = ""
	}
	return m
}

func (c *csvReader) readKey(cell textfile.CSVCell) (_ []byte, err error) {
	if cell.IsBlank() {
		return nil, fmt.Errorf("the key column %q is empty", c.header[c.keyColumn.column])
	}
	if c.buffer, err = c.appendCell(c.buffer[:0], c.keyColumn, cell); err != nil {
		return nil, err
	}
	return c.key.toKey(gjson.ParseBytes(c.buffer))
}
