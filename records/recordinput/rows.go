package recordinput

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"minikafka/internal/lib/textfile"
	"minikafka/records/recordquery"
	"minikafka/records/recordwriter"
)

// This file reads the rows of a table, and undoes the habits of the program that wrote it.

type row struct {
	recordwriter.Position
	cells []textfile.CSVCell
}

// readRow returns the next row of the input. The next call reuses its cells.
func (c *csvReader) readRow() (row, error) {
	cells, err := c.rows.ReadCells()
	return row{recordwriter.Position{Line: c.rows.Line(), LastLine: c.rows.LastLine()}, cells}, err
}

// advance sets c.current to the next row that is not blank.
func (c *csvReader) advance() error {
	for {
		next, err := row{}, c.aheadErr
		if len(c.ahead) > 0 {
			next, c.ahead, err = c.ahead[0], c.ahead[1:], nil
		} else if err == nil {
			next, err = c.readRow()
		}
		if err != nil {
			return err
		}
		c.current = row{next.Position, append(c.current.cells[:0], next.cells...)}
		if isBlank := c.cleanCells(c.current.cells); !isBlank {
			return nil
		}
	}
}

func (c *csvReader) cleanCells(cells []textfile.CSVCell) (isBlank bool) {
	// A program that quotes everything writes "" for no value. R does not: it writes NA, and quotes all text.
	quotesAll := c.isQuoting && !c.hasIndex && !slices.ContainsFunc(cells, isUnquoted)
	isFromR := c.isQuoting && c.shape != nil && !slices.ContainsFunc(cells, isUnquotedText)
	isBlank = quotesAll
	for i := range cells {
		cell := &cells[i]
		if i > 0 && c.isSpaced && !cell.IsQuoted {
			cell.Text = strings.TrimPrefix(cell.Text, " ")
		}
		if isFromR && !cell.IsQuoted && cell.Text == "NA" {
			cell.Text = ""
		}
		cell.Text = recordquery.UnescapeFormula(cell.Text)
		cell.IsQuoted = cell.IsQuoted && (!quotesAll || cell.Text != "")
		isBlank = isBlank && cell.IsBlank()
	}
	return isBlank
}

func isUnquoted(cell textfile.CSVCell) bool { return !cell.IsQuoted }

func isUnquotedText(cell textfile.CSVCell) bool {
	first, _ := utf8.DecodeRuneInString(cell.Text)
	wordsOfR := []string{"NA", "NaN", "Inf", "TRUE", "FALSE"}
	return !cell.IsQuoted && unicode.IsLetter(first) && !slices.Contains(wordsOfR, cell.Text)
}

// peekRows yields the cells of the current row and of a limited number of later ones, which advance still returns.
func (c *csvReader) peekRows(yield func([]textfile.CSVCell) bool) {
	const maxRows, maxBytes, cellBytes = 1000, 4 << 20, 24
	cells, size := c.current.cells, 0
	for i := 0; yield(cells); i++ {
		for _, cell := range cells {
			size += len(cell.Text) + cellBytes
		}
		if i == len(c.ahead) && c.aheadErr == nil && i < maxRows && size < maxBytes {
			c.readAhead()
		}
		if i == len(c.ahead) {
			return
		}
		cells = c.ahead[i].cells
	}
}

func (c *csvReader) readAhead() {
	var next row
	if next, c.aheadErr = c.readRow(); c.aheadErr != nil {
		return
	}
	next.cells = slices.Clone(next.cells)
	for i := range next.cells {
		next.cells[i].Text = strings.Clone(next.cells[i].Text) // It would retain a line that may be far longer.
	}
	c.ahead = append(c.ahead, next)
}

// findEvidence returns the first result of show that is not 0: for cell, or else for the cells of this and later rows
// that cannot be text. A table has one decimal mark, and one order of day and month.
func (c *csvReader) findEvidence(cell string, show func(cell string) byte, appliesTo func(*member) bool) byte {
	if evidence := show(cell); evidence != 0 {
		return evidence
	}
	for cells := range c.peekRows {
		for i, m := range c.leaves {
			if m == nil || m.allowsText || !appliesTo(m) {
				continue
			}
			if evidence := show(strings.TrimSpace(cells[i].Text)); evidence != 0 {
				return evidence
			}
		}
	}
	return 0
}
