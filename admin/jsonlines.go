package admin

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"iter"
	"strconv"
	"time"
	"unicode/utf8"
)

// Record is one of a topic's, whole.
type Record struct {
	Topic      string
	Partition  int32
	Offset     int64
	Time       time.Time
	Key, Value []byte                    // nil: none
	Headers    iter.Seq2[[]byte, []byte] // names and values
}

// linePiece is how much of a field is turned into JSON at a time, in bytes.
const linePiece = 32 << 10

// WriteJSON writes the record as a line: `minikafka consume` and exports print it, `minikafka produce --json` reads it. It takes little
// memory beside the record, however large that is. Where a key, a value or that of a header is no text, they all are in base64.
func (r *Record) WriteJSON(w *bufio.Writer) error {
	l := line{Writer: w, base64: !utf8.Valid(r.Key) || !utf8.Valid(r.Value)}
	for _, value := range r.Headers {
		l.base64 = l.base64 || !utf8.Valid(value)
	}
	l.encoder = json.NewEncoder(&l.piece)
	l.encoder.SetEscapeHTML(false)
	at := r.Time.UTC()
	if y := at.Year(); y < 1 || y > 9999 { // JSON has no such times
		at = time.Time{}
	}
	l.words(`{"topic":`)
	l.text([]byte(r.Topic))
	l.words(`,"partition":`, strconv.Itoa(int(r.Partition)), `,"offset":`, strconv.FormatInt(r.Offset, 10),
		`,"time":"`, at.Format(time.RFC3339Nano), `","key":`)
	l.data(r.Key)
	l.words(`,"value":`)
	l.data(r.Value)
	begin := `,"headers":[`
	for name, value := range r.Headers {
		l.words(begin, `{"name":`)
		l.text(name)
		l.words(`,"value":`)
		l.data(value)
		l.words(`}`)
		begin = `,`
	}
	if begin == `,` {
		l.words(`]`)
	}
	if l.base64 {
		l.words(`,"base64":true`)
	}
	_, err := l.WriteString("}\n") // bufio remembers the first error
	return err
}

// line is one that is being written.
type line struct {
	*bufio.Writer
	base64  bool
	piece   bytes.Buffer
	encoder *json.Encoder // to piece
}

func (l *line) words(words ...string) {
	for _, word := range words {
		_, _ = l.WriteString(word)
	}
}

func (l *line) data(b []byte) {
	switch {
	case b == nil:
		l.words(`null`)
	case l.base64:
		l.words(`"`)
		e := base64.NewEncoder(base64.StdEncoding, l)
		_, _ = e.Write(b)
		_ = e.Close()
		l.words(`"`)
	default:
		l.text(b)
	}
}

// text writes UTF-8, cut between characters: a control character takes six times its size in JSON.
func (l *line) text(b []byte) {
	l.words(`"`)
	for len(b) > 0 {
		n := min(len(b), linePiece)
		for n < len(b) && n > linePiece-utf8.UTFMax && !utf8.RuneStart(b[n]) {
			n--
		}
		l.piece.Reset()
		_ = l.encoder.Encode(string(b[:n])) // no text fails
		quoted := l.piece.Bytes()
		_, _ = l.Write(quoted[1 : len(quoted)-2]) // without the quotes and the end of the line
		b = b[n:]
	}
	l.words(`"`)
}
