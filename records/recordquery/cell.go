package recordquery

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/tidwall/gjson"
)

// Cell is one value of a result. The zero Cell is null, which also stands for a missing value.
type Cell struct {
	Kind Kind
	Text string
}

// Kind says how to read the text of a Cell.
type Kind byte

// The kinds of cells.
const (
	Null   Kind = iota
	String      // Any text.
	Number      // A JSON number.
	JSON        // A JSON object, array or boolean.
)

// AppendJSON appends c as a JSON value.
func (c Cell) AppendJSON(dst []byte) []byte {
	switch c.Kind {
	case Null:
		return append(dst, "null"...)
	case String:
		dst, _ = jsontext.AppendQuote(dst, c.Text) // It replaces invalid UTF-8.
		return dst
	case Number, JSON:
	}
	return append(dst, c.Text...)
}

func jsonCell(value gjson.Result) Cell {
	switch value.Type {
	case gjson.Null:
	case gjson.String:
		return Cell{String, value.Str}
	case gjson.Number:
		return Cell{Number, value.Raw}
	case gjson.True, gjson.False:
		return Cell{JSON, value.Raw}
	case gjson.JSON:
		compact := jsontext.Value(value.Raw)
		_ = compact.Compact() // The document is valid.
		return Cell{JSON, string(compact)}
	}
	return Cell{}
}

// bytesCell returns a key, a value or a header. Binary data, which includes any with NUL, is written in hexadecimal.
func bytesCell(raw, decoded []byte) Cell {
	switch {
	case decoded != nil:
		return jsonCell(gjson.ParseBytes(decoded))
	case raw == nil:
		return Cell{}
	case utf8.Valid(raw) && bytes.IndexByte(raw, 0) < 0:
		return Cell{String, string(raw)}
	}
	return Cell{String, "0x" + hex.EncodeToString(raw)}
}

func intCell(n int64) Cell { return Cell{Number, strconv.FormatInt(n, 10)} }

// binaryCell returns what Kafka's serializer for a type of number has written. ok is false if data has another size.
func binaryCell(data []byte, typ string) (_ Cell, ok bool) {
	switch {
	case typ == "int32" && len(data) == 4:
		return intCell(int64(int32(binary.BigEndian.Uint32(data)))), true
	case typ == "int64" && len(data) == 8:
		return intCell(int64(binary.BigEndian.Uint64(data))), true
	case typ == "float64" && len(data) == 8:
		n := math.Float64frombits(binary.BigEndian.Uint64(data))
		if math.IsNaN(n) || math.IsInf(n, 0) {
			return Cell{String, jsontext.Float(n).String()}, true
		}
		return Cell{Number, jsontext.Float(n).String()}, true
	}
	return bytesCell(data, nil), data == nil
}
