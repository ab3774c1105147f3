package recordquery

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math/big"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordpath"
)

// The memory of a group, of each of its values besides the text, and of each of its sums.
const groupBytes, groupCellBytes, groupSumBytes = 112, 32, 80

// Tally counts records, and adds their numbers, for each combination of the values of some columns.
type Tally struct {
	columnSet
	by, sums []*column
	// elements is the wildcard of the columns in by. If there is one, the Tally counts the elements that it selects.
	elements recordpath.Path

	groups          map[string]*group
	bytes, maxBytes int

	// These are reused for each record.
	id    []byte
	cells []Cell
	term  big.Int
}

type group struct {
	cells []Cell
	count int64
	sums  []sum
}

// NewTally returns a Tally that holds at most maxBytes. by and sums are lists of columns, as for NewSelection.
// Without by, all records form one group. The error wraps admin.ErrInvalidArgument.
func NewTally(by, sums []string, maxBytes int) (_ *Tally, err error) {
	t := &Tally{groups: map[string]*group{}, maxBytes: maxBytes}
	if t.by, err = parseColumns(by); err != nil {
		return nil, err
	}
	if t.sums, err = parseColumns(sums); err != nil {
		return nil, err
	}
	t.columnSet = newColumnSet(slices.Concat(t.by, t.sums))
	if len(t.by) == 0 {
		t.groups[""] = &group{sums: make([]sum, len(t.sums))}
	}
	first := slices.IndexFunc(t.by, func(c *column) bool { return len(c.elements) > 0 })
	if first < 0 {
		return t, nil
	}
	t.elements = t.by[first].elements
	for i, c := range t.columns {
		// Any other number would be added once for each element.
		needsSameElements := len(c.elements) > 0 || i >= len(t.by)
		if needsSameElements && !c.elements.Equal(t.elements) {
			return nil, admin.Errorf(admin.ErrInvalidArgument,
				"%s counts the elements of an array, so %s must be a field of the same elements",
				t.by[first].text, c.text)
		}
	}
	return t, nil
}

// Add counts r. The error wraps admin.ErrRejected if the groups exceed the limit, or a sum meets a value that is
// neither a number nor null. A string that holds a number counts as one: Protobuf's int64 decodes so.
func (t *Tally) Add(r *admin.Record) (err error) {
	document := t.document(r)
	t.elements.Visit(document, func(element gjson.Result) {
		if err == nil {
			err = t.addElement(r, document, element)
		}
	})
	return err
}

func (t *Tally) addElement(r *admin.Record, document, element gjson.Result) error {
	t.id, t.cells = t.id[:0], t.cells[:0]
	for _, c := range t.by {
		within := document
		if len(c.elements) > 0 {
			within = element
		}
		cell := c.cell(r, within)
		t.id, t.cells = appendIdentity(t.id, cell), append(t.cells, cell)
	}
	g := t.groups[string(t.id)]
	if g == nil {
		t.bytes += groupBytes + 2*len(t.id) + groupCellBytes*len(t.by) + groupSumBytes*len(t.sums)
		if t.bytes > t.maxBytes {
			return admin.Errorf(admin.ErrRejected,
				"too many different values: the first %d fill the memory limit of %d MiB; "+
					"count by a column with fewer values, or select fewer records by time, partition or filter",
				len(t.groups), t.maxBytes>>20)
		}
		g = &group{cells: make([]Cell, len(t.by)), sums: make([]sum, len(t.sums))}
		for i, cell := range t.cells {
			g.cells[i] = Cell{cell.Kind, strings.Clone(cell.Text)} // The text would retain its document.
		}
		t.groups[string(t.id)] = g
	}
	g.count++

	var err error
	for i, c := range t.sums {
		c.elements[len(t.elements):].Visit(element, func(within gjson.Result) {
			cell := c.cell(r, within)
			if cell.Kind == Null || err != nil {
				return
			}
			if c.misfits > 0 || !g.sums[i].add(cell.Text, &t.term) {
				err = c.sumError(r, cell)
			}
		})
	}
	return err
}

func (c *column) sumError(r *admin.Record, cell Cell) error {
	problem := "is not a number"
	if c.misfits > 0 {
		problem = "does not have the size of " + c.numberType
	} else if c.text == "@value" && len(r.Value) == 8 && strings.HasPrefix(cell.Text, "0x") {
		problem += "; if it is a binary count, as Kafka Streams writes it, use @value:int64"
	}
	return admin.Errorf(admin.ErrRejected, "cannot add %s of %s-%d at offset %d: %s %s",
		c.text, r.Topic, r.Partition, r.Offset, humanize.Name(cell.Text), problem)
}

// appendIdentity appends what tells the groups of a column apart. As for a filter, 7, 7.0 and "7" are one value.
func appendIdentity(id []byte, cell Cell) []byte {
	if cell.Kind == Null {
		return append(id, 0)
	}
	text := cell.Text
	if cell.Kind == Number && strings.Contains(text, ".") && !strings.ContainsAny(text, "eE") {
		text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return append(binary.AppendUvarint(id, uint64(len(text))+1), text...)
}

// Names returns the header of the rows: the columns of the groups, "count", and "sum(COLUMN)" for each sum.
func (t *Tally) Names() []string {
	names := columnNames(t.by)
	if i := slices.Index(names, "count"); i >= 0 {
		names[i] = ".count"
	}
	names = append(names, "count")
	for _, name := range columnNames(t.sums) {
		names = append(names, "sum("+name+")")
	}
	return names
}

// HasTime reports whether the records are counted by their time.
func (t *Tally) HasTime() bool { return slices.ContainsFunc(t.by, isTime) }

func isTime(c *column) bool { return c.part != nil && c.name == "time" }

// RowsByCount yields a row for each group, the largest first. A row is valid until the next one.
func (t *Tally) RowsByCount() iter.Seq[[]Cell] { return t.rows(-1) }

// RowsByTime is like RowsByCount, but yields the earliest interval first if HasTime is true.
func (t *Tally) RowsByTime() iter.Seq[[]Cell] { return t.rows(slices.IndexFunc(t.by, isTime)) }

func (t *Tally) rows(firstColumn int) iter.Seq[[]Cell] {
	groups := make([]*group, 0, len(t.groups))
	for _, g := range t.groups {
		groups = append(groups, g)
	}
	slices.SortFunc(groups, func(a, b *group) int {
		if firstColumn >= 0 && a.cells[firstColumn] != b.cells[firstColumn] {
			return compareCells(a.cells[firstColumn], b.cells[firstColumn])
		}
		if a.count != b.count {
			return cmp.Compare(b.count, a.count)
		}
		return slices.CompareFunc(a.cells, b.cells, compareCells)
	})
	return func(yield func([]Cell) bool) {
		var row []Cell
		for _, g := range groups {
			row = append(append(row[:0], g.cells...), intCell(g.count))
			for i := range g.sums {
				row = append(row, g.sums[i].cell())
			}
			if !yield(row) {
				return
			}
		}
	}
}

// compareCells breaks ties. It puts partition 2 before partition 10.
func compareCells(a, b Cell) int {
	if a.Kind == Number && b.Kind == Number && len(a.Text) != len(b.Text) {
		return cmp.Compare(len(a.Text), len(b.Text))
	}
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), strings.Compare(a.Text, b.Text))
}
