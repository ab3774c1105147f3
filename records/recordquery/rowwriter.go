package recordquery

import (
	"bufio"
	"encoding/json/jsontext"
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"minikafka/internal/lib/humanize"
)

// RowWriter writes one row.
type RowWriter func(row []Cell) error

// NewJSONWriter returns a RowWriter that writes each row as a JSON object on one line.
func NewJSONWriter(w *bufio.Writer, names []string) RowWriter {
	return func(row []Cell) error {
		line := append(w.AvailableBuffer(), '{')
		for i, cell := range row {
			if i > 0 {
				line = append(line, ',')
			}
			line = append(appendJSON(line, Cell{String, names[i]}), ':')
			line = appendJSON(line, cell)
		}
		_, err := w.Write(append(line, "}\n"...))
		return err
	}
}

func appendJSON(dst []byte, cell Cell) []byte {
	switch cell.Kind {
	case Null:
		return append(dst, "null"...)
	case String:
		dst, _ = jsontext.AppendQuote(dst, cell.Text) // It replaces invalid UTF-8.
		return dst
	case Number, JSON:
	}
	return append(dst, cell.Text...)
}

// NewTableWriter writes a header, and returns a RowWriter that aligns the columns of rows. Unlike text/tabwriter, it
// holds no copy of them.
func NewTableWriter(w *bufio.Writer, names []string, rows iter.Seq[[]Cell]) RowWriter {
	const maxWidth, gap = 60, 2
	header, widths := make([]Cell, len(names)), make([]int, len(names))
	measure := func(row []Cell) {
		for i, cell := range row {
			widths[i] = max(widths[i], min(maxWidth, utf8.RuneCountInString(tableText(cell))))
		}
	}
	for i, name := range names {
		header[i] = Cell{JSON, strings.ToUpper(name)}
	}
	measure(header)
	for row := range rows {
		measure(row)
	}
	write := func(row []Cell) error {
		padding := 0
		for i, cell := range row {
			text := tableText(cell)
			_, _ = w.WriteString(strings.Repeat(" ", padding))
			_, _ = w.WriteString(text)
			padding = gap + max(0, widths[i]-utf8.RuneCountInString(text))
		}
		return w.WriteByte('\n')
	}
	_ = write(header) // w keeps an error for its next write.
	return write
}

func tableText(cell Cell) string {
	const null = "(none)"
	switch {
	case cell.Kind == Null:
		return null
	case cell.Text == null:
		return `"` + null + `"`
	case cell.Kind == String:
		return humanize.Name(cell.Text)
	}
	return humanize.Line(cell.Text)
}

// NewCSVWriter writes a header row, and returns a RowWriter for CSV. Null is an empty cell, and empty text is "".
// Text that a spreadsheet would take for a formula gets an apostrophe in front, but a negative number does not.
func NewCSVWriter(w *bufio.Writer, names []string) RowWriter {
	write := func(row []Cell) error {
		line := w.AvailableBuffer()
		for i, cell := range row {
			if i > 0 {
				line = append(line, ',')
			}
			// Readers skip an empty line.
			if cell.Kind != Null || len(row) == 1 {
				line = appendCSV(line, cell)
			}
		}
		_, err := w.Write(append(line, '\n'))
		return err
	}
	header := make([]Cell, len(names))
	for i, name := range names {
		header[i] = Cell{String, name}
	}
	_ = write(header) // w keeps an error for its next write.
	return write
}

// appendCSV differs from encoding/csv in that it quotes empty text, and the separators of other locales.
func appendCSV(dst []byte, cell Cell) []byte {
	text := cell.Text
	if cell.Kind == String && needsApostrophe(text) {
		text = "'" + text
	}
	if text != "" && !strings.ContainsAny(text, "\",;\t\r\n") {
		return append(dst, text...)
	}
	return append(append(append(dst, '"'), strings.ReplaceAll(text, `"`, `""`)...), '"')
}

// isFormula skips what an import may trim, and includes the full-width signs that East Asian spreadsheets accept.
func isFormula(text string) bool {
	isTrimmed := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }
	first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(text, isTrimmed))
	return strings.ContainsRune("=+-@＝＋－＠", first) && !new(decimal).parse(text)
}

// needsApostrophe also holds for a formula that has apostrophes already, so that UnescapeFormula is unambiguous.
func needsApostrophe(text string) bool { return isFormula(strings.TrimLeft(text, "'")) }

// UnescapeFormula returns a cell of CSV without the apostrophe that NewCSVWriter adds.
func UnescapeFormula(cell string) string {
	if text, ok := strings.CutPrefix(cell, "'"); ok && needsApostrophe(text) {
		return text
	}
	return cell
}
