package recordwriter

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"

	"minikafka/internal/lib/textfile"
)

const (
	// readBytes is the size of a read of the input.
	readBytes = 64 << 10
	// inputName starts the errors of package textfile.
	inputName = "the input"
)

// Source reads the next record into r, which is zero, or returns io.EOF. After another error, r has the position.
// The bytes of r.Value are valid until the next call, and the others remain valid.
type Source func(r *Record) error

// InputLimit returns the limit on the input of one record, which follows from the limit on a batch. JSON
// can take six times as many bytes as its content.
func InputLimit(batchBytes int) int { return max(16<<20, 8*batchBytes) }

func tooLarge(maxBytes int) error {
	return fmt.Errorf("%w; put each record on its own line",
		textfile.TooLarge("its input", int64(maxBytes)))
}

// Lines returns a source of the lines of in as values, with all their bytes except the line break.
func Lines(in io.Reader, maxBytes int) Source {
	var storage, buffer []byte // buffer is the part of storage that was read but not returned.
	var readErr error
	line := 0
	return func(r *Record) error {
		line++
		r.Position = Position{Line: line, LastLine: line}
		end := bytes.IndexByte(buffer, '\n')
		for end < 0 && readErr == nil && len(buffer) <= maxBytes {
			searched := len(buffer)
			if cap(buffer)-searched < readBytes/16 {
				if len(storage) < searched+readBytes/2 {
					storage = make([]byte, min(2*searched, maxBytes)+readBytes)
				}
				buffer = storage[:copy(storage, buffer)]
			}
			var n int
			n, readErr = in.Read(buffer[searched:cap(buffer)])
			buffer = buffer[:searched+n]
			if end = bytes.IndexByte(buffer[searched:], '\n'); end >= 0 {
				end += searched
			}
		}
		switch {
		case end > maxBytes, end < 0 && len(buffer) > maxBytes:
			return tooLarge(maxBytes)
		case end < 0 && (len(buffer) == 0 || !errors.Is(readErr, io.EOF)): // After an error, the line is incomplete.
			return readErr
		case end < 0:
			end = len(buffer)
		}
		r.Value = Field{Data: slices.Clip(bytes.TrimSuffix(buffer[:end], []byte("\r"))), IsSet: true}
		buffer = buffer[min(end+1, len(buffer)):]
		return nil
	}
}

// TextLines is like Lines for text, as package textfile reads it. It skips blank lines.
func TextLines(in io.Reader, maxBytes int) Source {
	next := Lines(newTextReader(in), maxBytes)
	return func(r *Record) error {
		for {
			if err := next(r); err != nil || len(bytes.TrimSpace(r.Value.Data)) > 0 {
				return err
			}
		}
	}
}

func newTextReader(in io.Reader) io.Reader {
	return textfile.NewReader(inputName, bufio.NewReaderSize(in, readBytes))
}

// Records returns a source of records in the JSON form. Each record, or each array of records, starts on a new line.
func (p *Parser) Records(in io.Reader, maxBytes int) Source {
	return newJSONSource(in, maxBytes, true /* splitsArrays */, p.Parse)
}

// ErrNoValue is the error for a record in the JSON form that must have a value. A typing error would otherwise write a
// tombstone.
var ErrNoValue = fmt.Errorf(`%w: missing field "value"`, ErrForm)

// JSONRecords is like Parser.Records, but requires the values.
func JSONRecords(in io.Reader, maxBytes int) Source {
	next := new(Parser).Records(in, maxBytes)
	return func(r *Record) error {
		err := next(r)
		if err == nil && !r.Value.IsSet {
			return ErrNoValue
		}
		return err
	}
}

// JSONValues is like JSONRecords, but each JSON value is the text of a record's value. Unless splitsArrays is true,
// so is an array.
func JSONValues(in io.Reader, maxBytes int, splitsArrays bool) Source {
	return newJSONSource(in, maxBytes, splitsArrays, func(d *jsontext.Decoder, r *Record) error {
		value, err := d.ReadValue()
		if err != nil {
			return fmt.Errorf("malformed JSON: %w", plainSyntaxError(err))
		}
		r.Value = Field{Data: value, IsSet: true}
		return nil
	})
}

func newJSONSource(in io.Reader, maxBytes int, splitsArrays bool, parse func(*jsontext.Decoder, *Record) error) Source {
	feeder := &lineFeeder{in: bufio.NewReader(newTextReader(in)), maxBytes: maxBytes, isLineComplete: true}
	d := jsontext.NewDecoder(feeder, DecoderOptions())
	return func(r *Record) error {
		lastLine := feeder.line
		feeder.recordBytes = 0
		kind := d.PeekKind()
		for splitsArrays && isOuterBracket(kind, d.StackDepth()) {
			_, _ = d.ReadToken() // PeekKind has read it.
			kind = d.PeekKind()
		}
		isInArray := d.StackDepth() > 0
		if kind == jsontext.KindInvalid && !isInArray && feeder.isAtEnd && isBlank(d.UnreadBuffer()) {
			return io.EOF
		}
		r.Position = Position{Line: feeder.line, IsEmbedded: isInArray || feeder.line == lastLine}
		err := parse(d, r)
		r.Position.LastLine = feeder.line
		switch {
		case feeder.failure != nil:
			return feeder.failure
		case err != nil && feeder.line > r.Position.Line:
			return fmt.Errorf("at line %d: %w", feeder.line, err)
		case err == nil && !isInArray && (!isBlank(d.UnreadBuffer()) || !isBlank(feeder.pending)):
			return errors.New("unexpected text after the JSON value; start each record on a new line")
		}
		return err
	}
}

func isOuterBracket(kind jsontext.Kind, depth int) bool {
	if depth == 0 {
		return kind == '['
	}
	return kind == ']'
}

func isBlank(text []byte) bool { return len(bytes.TrimLeft(text, " \t\r\n")) == 0 }

// lineFeeder reads no further than the end of a line at a time, and so knows the line that its reader has reached.
type lineFeeder struct {
	in             *bufio.Reader
	line           int
	pending        []byte // The unread part of the line, or of a piece of a long line.
	isLineComplete bool   // pending includes the line break.
	readErr        error  // It follows pending.

	recordBytes, maxBytes int
	// isAtEnd or failure is set once Read has returned io.EOF or another error.
	isAtEnd bool
	failure error
}

// Read implements io.Reader.
func (f *lineFeeder) Read(p []byte) (int, error) {
	if len(f.pending) == 0 && f.readErr == nil {
		f.pending, f.readErr = f.in.ReadSlice('\n')
		if len(f.pending) > 0 && f.isLineComplete {
			f.line++
		}
		f.isLineComplete = f.readErr == nil
		if errors.Is(f.readErr, bufio.ErrBufferFull) {
			f.readErr = nil
		}
	}
	switch {
	case f.recordBytes > f.maxBytes:
		f.failure = tooLarge(f.maxBytes)
		return 0, f.failure
	case len(f.pending) == 0 && errors.Is(f.readErr, io.EOF):
		f.isAtEnd = true
		return 0, io.EOF
	case len(f.pending) == 0:
		f.failure = f.readErr
		return 0, f.failure
	}
	n := copy(p, f.pending)
	f.pending = f.pending[n:]
	f.recordBytes += n
	return n, nil
}

// FileLines is like Lines, but a byte order mark at the start belongs to the file. UTF-16 with one becomes UTF-8.
func FileLines(in io.Reader, maxBytes int) Source {
	var next Source
	return func(r *Record) error {
		if next == nil {
			next = Lines(skipMark(in), maxBytes)
		}
		return next(r)
	}
}

// skipMark returns what follows the byte order mark of in, if it has one. It waits for no byte after a short line.
func skipMark(in io.Reader) io.Reader {
	const utf8Mark = "\ufeff"
	buffered := bufio.NewReaderSize(in, readBytes)
	start, err := buffered.Peek(1)
	if err == nil && start[0] >= utf8Mark[0] {
		start, err = buffered.Peek(len(utf8Mark))
	}
	switch {
	case isUTF16(start):
		return newTextReader(buffered)
	case err != nil: // A terminal reports its end only once.
		return io.MultiReader(bytes.NewReader(start), failedReader{err})
	case string(start) == utf8Mark:
		_, _ = buffered.Discard(len(utf8Mark)) // Peek has read it.
	}
	return buffered
}

// isUTF16 reports whether the start of an input has a byte order mark of UTF-16.
func isUTF16(start []byte) bool {
	return bytes.HasPrefix(start, []byte("\xff\xfe")) || bytes.HasPrefix(start, []byte("\xfe\xff"))
}

type failedReader struct{ err error }

// Read implements io.Reader.
func (r failedReader) Read([]byte) (int, error) { return 0, r.err }
