package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// maxCSVFields limits the fields of a row. It is the number of columns of a spreadsheet.
const maxCSVFields = 16384

// CSVReader reads the rows of a CSV file (RFC 4180) as spreadsheets save it. The separator is the one that Excel's
// first line "sep=;" names, or else the only one of comma, semicolon and tab that fits the first two lines, or else |.
// Rows of blank fields are skipped. All other rows have the same number of fields.
//
// It does not use encoding/csv, which hides whether a field is quoted, changes CRLF within a field, and splits a row
// before its fields can be counted. FieldPos can undo the first two, but only with a copy of the row and about as much
// code as parseRow has. That package also accepts 5" only with LazyQuotes, with which one missing quote joins all later
// rows, and it has no other line end than LF.
type CSVReader struct {
	// Separator, if it is set before the first Read, overrides the choice of the separator. It is ASCII.
	Separator rune

	name               string
	text               *bufio.Reader
	rowBytes, maxBytes int64
	lineEnd            byte
	pending            []string // The lines that were read to choose the separator. It is nil before that.
	lines              int      // The number of lines that were parsed.
	line               int      // The first line of the last row.
	firstLine          int      // The line of the first row.
	width              int      // The number of fields of the first row.
	cells              []CSVCell
}

// CSVCell is a field of a row. Quotes tell empty text from no value, and text from a number.
type CSVCell struct {
	Text     string
	IsQuoted bool
}

// IsBlank reports whether c has only white space.
func (c CSVCell) IsBlank() bool { return strings.TrimSpace(c.Text) == "" }

// NewCSVReader returns a reader of r that rejects a row of more than maxRowBytes before it buffers it.
func NewCSVReader(name string, r io.Reader, maxRowBytes int64) *CSVReader {
	return &CSVReader{name: name, text: bufio.NewReaderSize(NewReader(name, r), 64<<10), maxBytes: maxRowBytes}
}

// Line returns the line on which the last row starts.
func (r *CSVReader) Line() int { return r.line }

// LastLine returns the line on which the last row ends.
func (r *CSVReader) LastLine() int { return r.lines }

// Read returns the next row, or io.EOF. Fields keep their white space. Other errors name the file and the line.
func (r *CSVReader) Read() (fields []string, _ error) {
	for !slices.ContainsFunc(fields, func(field string) bool { return strings.TrimSpace(field) != "" }) {
		cells, err := r.ReadCells()
		if err != nil {
			return nil, err
		}
		fields = fields[:0]
		for _, cell := range cells {
			fields = append(fields, cell.Text)
		}
	}
	return fields, nil
}

// ReadCells is like Read, but does not skip a row with a quoted field. The next call reuses the slice.
func (r *CSVReader) ReadCells() ([]CSVCell, error) {
	if r.pending == nil {
		if err := r.chooseSeparator(); err != nil {
			return nil, err
		}
	}
	for {
		count, isBlank, err := r.parseRow()
		switch {
		case err != nil:
			return nil, err
		case isBlank:
			continue
		case r.width == 0 && count > maxCSVFields:
			return nil, fmt.Errorf("%s: line %d has more than %d fields", r.name, r.line, maxCSVFields)
		case r.width == 0:
			r.firstLine, r.width = r.line, count
		case count != r.width:
			return nil, fmt.Errorf("%s: line %d has %d fields separated by %q, but line %d has %d; "+
				"remove any title or note, and quote fields that contain the separator",
				r.name, r.line, count, r.Separator, r.firstLine, r.width)
		}
		return r.cells, nil
	}
}

// parseRow sets r.cells to the first fields of the next row, and counts all of them.
func (r *CSVReader) parseRow() (count int, isBlank bool, _ error) {
	r.rowBytes, r.line, r.cells, isBlank = 0, r.lines+1, r.cells[:0], true
	separator := string(r.Separator)
	rest, err := r.nextLine()
	for hasMore := true; hasMore && err == nil; count++ {
		var cell CSVCell
		if quoted, ok := strings.CutPrefix(r.skipPadding(rest), `"`); ok {
			cell.IsQuoted = true
			cell.Text, rest, hasMore, err = r.parseQuoted(quoted)
		} else if cell.Text, rest, hasMore = strings.Cut(rest, separator); !hasMore {
			cell.Text = trimLineEnd(cell.Text)
		}
		isBlank = isBlank && !cell.IsQuoted && cell.IsBlank()
		if count < maxCSVFields {
			r.cells = append(r.cells, cell)
		}
	}
	return count, isBlank, err
}

// skipPadding removes the spaces that people type beside a quote.
func (r *CSVReader) skipPadding(text string) string {
	if r.Separator == ' ' {
		return text
	}
	return strings.TrimLeft(text, " ")
}

// trimLineEnd also removes CR CR LF, which Python's csv module writes to a text file on Windows.
func trimLineEnd(line string) string { return strings.TrimRight(line, "\r\n") }

// parseQuoted parses the field after an opening quote. hasMore reports whether a separator follows it.
func (r *CSVReader) parseQuoted(line string) (field, rest string, hasMore bool, err error) {
	var text strings.Builder
	for err == nil {
		before, after, hasQuote := strings.Cut(line, `"`)
		switch {
		case !hasQuote:
			text.WriteString(before)
			line, err = r.nextLine()
		case strings.HasPrefix(after, `"`):
			text.WriteString(line[:len(before)+1])
			line = after[1:]
		default:
			if field = before; text.Len() > 0 {
				text.WriteString(before)
				field = text.String()
			}
			if after = r.skipPadding(after); after != "" && after[0] == byte(r.Separator) {
				return field, after[1:], true, nil
			} else if trimLineEnd(after) == "" {
				return field, "", false, nil
			}
			err = io.EOF
		}
	}
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf(`%s: line %d: extraneous or missing " in a quoted field; `+
			"put the field in quotes, and double each quote in it", r.name, r.line)
	}
	return "", "", false, err
}

func (r *CSVReader) nextLine() (line string, err error) {
	if len(r.pending) > 0 {
		line, r.pending = r.pending[0], r.pending[1:]
	} else if line, err = r.readLine(); err != nil {
		return "", err
	}
	r.lines++
	return line, nil
}

// readLine returns the next line with its end, or an error. It fails when the row exceeds its limit.
func (r *CSVReader) readLine() (string, error) {
	var chunks [][]byte
	for {
		chunk, err := r.text.ReadSlice(r.lineEnd)
		r.rowBytes += int64(len(chunk))
		switch {
		case r.rowBytes > r.maxBytes:
			return "", TooLarge(r.name+": a row", r.maxBytes)
		case errors.Is(err, bufio.ErrBufferFull):
			chunks = append(chunks, bytes.Clone(chunk))
		case err != nil && (!errors.Is(err, io.EOF) || len(chunk)+len(chunks) == 0):
			return "", err
		case chunks == nil:
			return string(chunk), nil
		default:
			return string(bytes.Join(append(chunks, chunk), nil)), nil
		}
	}
}

// peekLine returns the next line that is not blank, or "" at the end of the input. nextLine returns it later.
func (r *CSVReader) peekLine() (string, error) {
	for r.rowBytes = 0; ; {
		line, err := r.readLine()
		switch isBlank := strings.TrimSpace(line) == ""; {
		case errors.Is(err, io.EOF):
			return "", nil
		case err != nil:
			return "", err
		case isBlank && len(r.pending) == 0:
			r.lines++
		case len(r.pending) == maxCSVFields: // So many blank lines say nothing about the separator.
			r.pending = append(r.pending, line)
			return "", nil
		default:
			if r.pending = append(r.pending, line); !isBlank {
				return line, nil
			}
		}
	}
}

// findLineEnd returns CR if the first row ends with that alone, as in Excel's CSV for Macintosh, and otherwise LF.
func findLineEnd(text *bufio.Reader) byte {
	var head []byte
	var err error // The next read repeats it.
	for err == nil && !bytes.Contains(head, []byte{'\n'}) {
		head, err = text.Peek(max(len(head)+1, text.Buffered()))
	}
	if first, _, _ := strings.Cut(string(head), "\n"); countUnquoted(trimLineEnd(first), '\r') > 0 {
		return '\r'
	}
	return '\n'
}

func (r *CSVReader) chooseSeparator() error {
	r.pending, r.lineEnd = []string{}, findLineEnd(r.text)
	first, err := r.peekLine()
	if named, ok := strings.CutPrefix(trimLineEnd(first), "sep="); ok && len(named) == 1 {
		r.Separator, r.pending[0] = rune(named[0]), "\n"
	}
	if err != nil || r.Separator != 0 {
		return err
	}
	candidates := slices.DeleteFunc([]rune(",;\t|"), func(c rune) bool { return countUnquoted(first, c) == 0 })
	if len(candidates) == 0 {
		candidates = []rune{','}
	}
	// Frequency would be a guess, because Excel does not quote a comma if it separates with semicolons.
	if len(candidates) > 1 {
		second, err := r.peekLine()
		if err != nil {
			return err
		}
		candidates = slices.DeleteFunc(candidates, func(c rune) bool {
			isComplete := strings.Count(second, `"`)%2 == 0
			return isComplete && countUnquoted(first, c) != countUnquoted(second, c)
		})
	}
	if len(candidates) == 2 && candidates[1] == '|' { // No spreadsheet quotes it, or separates with it.
		candidates = candidates[:1]
	}
	if len(candidates) != 1 {
		return fmt.Errorf("%s: line %d has several of the separators comma, semicolon, tab and |; "+
			"name the right one in a new first line, such as sep=; or quote the fields that contain another",
			r.name, r.lines+1)
	}
	r.Separator = candidates[0]
	return nil
}

func countUnquoted(line string, separator rune) (count int) {
	isQuoted := false
	for _, c := range line {
		isQuoted = isQuoted != (c == '"')
		if c == separator && !isQuoted {
			count++
		}
	}
	return count
}
