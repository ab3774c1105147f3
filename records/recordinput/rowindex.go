package recordinput

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/textfile"
)

// rowIndex decides whether an unnamed first column can be skipped. pandas and R write row numbers there, but also any
// column that the user has made the index.
//
// Numbers that count the rows from 0 or 1 hold no data. Those of a filtered or sorted table cannot be told from small
// IDs, so they get a warning. Anything else is data, which needs a name.
type rowIndex struct {
	warn      func(string)
	next      uint64 // The number that continues the count. It is 0 before the first row.
	hasWarned bool
}

// check returns an error if a cell of the column is data. rows yields the cell's row and some later ones.
func (x *rowIndex) check(cell string, rows iter.Seq[[]textfile.CSVCell]) error {
	const remedy = "write a name at the start of the first row"
	number, ok := parseRowNumber(cell)
	isFirst := x.next == 0
	continuesCount := number == x.next || isFirst && number == 1
	if !ok || isFirst && !continuesCount && !hasLowRowNumber(rows) {
		return fmt.Errorf("column 1 has no name, and %.40q is no row number; %s, or save the table without its index",
			cell, remedy)
	}
	if !continuesCount && !x.hasWarned {
		x.hasWarned = true
		x.warn(fmt.Sprintf("skipping column 1, which has no name, although %d does not count the rows; "+
			"if the column holds data, %s", number, remedy))
	}
	x.next = number + 1
	return nil
}

// parseRowNumber rejects a leading zero, which only a code has.
func parseRowNumber(cell string) (_ uint64, ok bool) {
	cell = strings.TrimSpace(cell)
	number, err := strconv.ParseUint(cell, 10, 63)
	return number, err == nil && (cell[0] != '0' || len(cell) == 1)
}

// hasLowRowNumber reports whether one of rows starts with a number that a table of only these rows could have.
func hasLowRowNumber(rows iter.Seq[[]textfile.CSVCell]) bool {
	var numbers []uint64
	for cells := range rows {
		if number, ok := parseRowNumber(cells[0].Text); ok {
			numbers = append(numbers, number)
		}
	}
	return len(numbers) > 0 && slices.Min(numbers) <= uint64(len(numbers))
}
