package recordquery

import (
	"bufio"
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
	prefixes := make([][]byte, len(names))
	for i, name := range names {
		prefixes[i] = append(Cell{String, name}.AppendJSON(nil), ':')
	}
	return func(row []Cell) error {
		line := append(w.AvailableBuffer(), '{')
		for i, cell := range row {
			if i > 0 {
				line = append(line, ',')
			}
			line = cell.AppendJSON(append(line, prefixes[i]...))
		}
		_, err := w.Write(append(line, "}\n"...))
		return err
	}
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

// The characters that make a cell of CSV quoted. They include the separators of other locales.
const (
	quotedInRow    = "\",;\t\r\n"
	QuotedInHeader = quotedInRow + "|" // The header tells a reader the separator.
)

// NewCSVWriter writes a header row, and returns a RowWriter for CSV in the form of AppendCSVRow.
func NewCSVWriter(w *bufio.Writer, names []string) RowWriter {
	header, isQuoted := make([]Cell, len(names)), make([]bool, len(names))
	for i, name := range names {
		header[i], isQuoted[i] = Cell{String, name}, strings.ContainsAny(name, QuotedInHeader)
	}
	_, _ = w.Write(AppendCSVRow(nil, header, isQuoted)) // w keeps an error for its next write.
	clear(isQuoted)
	return func(row []Cell) error {
		_, err := w.Write(AppendCSVRow(w.AvailableBuffer(), row, isQuoted))
		return err
	}
}

// AppendCSVRow appends a line of CSV. isQuoted names the cells that are quoted even if they need not be.
//
// Null is an empty cell, and blank text is quoted. NUL, which ends the text for many readers, becomes \u0000. Text that
// a spreadsheet would take for a formula gets an apostrophe in front, but a negative number does not.
func AppendCSVRow(dst []byte, row []Cell, isQuoted []bool) []byte {
	for i, cell := range row {
		if i > 0 {
			dst = append(dst, ',')
		}
		// Readers skip an empty line.
		if isPlain := cell.Kind == Number || cell.Kind == Null && len(row) > 1; isPlain && !isQuoted[i] {
			dst = append(dst, cell.Text...)
		} else {
			dst = appendCSVText(dst, cell, isQuoted[i])
		}
	}
	return append(dst, '\n')
}

func appendCSVText(dst []byte, cell Cell, isQuoted bool) []byte {
	text, hasNUL := cell.Text, false
	for i := range len(text) {
		if c := text[i]; c <= ',' || c == ';' { // Letters and digits need no search.
			isQuoted, hasNUL = isQuoted || strings.IndexByte(quotedInRow, c) >= 0, hasNUL || c == 0
		}
	}
	if cell.Kind == String && needsApostrophe(text) {
		text = "'" + text
	}
	if hasNUL {
		text = strings.ReplaceAll(text, "\x00", `\u0000`)
	}
	if !isQuoted && strings.TrimSpace(text) != "" {
		return append(dst, text...)
	}
	return append(append(append(dst, '"'), strings.ReplaceAll(text, `"`, `""`)...), '"')
}

// isFormula skips what an import may trim, and includes the full-width signs that East Asian spreadsheets accept.
func isFormula(text string) bool {
	isTrimmed := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }
	first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(text, isTrimmed))
	return strings.ContainsRune("=+-@＝＋－＠", first) && !isNumber(text)
}

// needsApostrophe also holds for a formula that has apostrophes already, so that UnescapeFormula is unambiguous.
func needsApostrophe(text string) bool {
	startsPlainly := text != "" && (text[0] >= 'A' && text[0] <= 'z' || text[0] >= '0' && text[0] <= '9')
	return !startsPlainly && isFormula(strings.TrimLeft(text, "'"))
}

// UnescapeFormula returns a cell of CSV without the apostrophe that AppendCSVRow adds.
func UnescapeFormula(cell string) string {
	if text, ok := strings.CutPrefix(cell, "'"); ok && needsApostrophe(text) {
		return text
	}
	return cell
}
