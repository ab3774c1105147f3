package recordwriter

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// encodeInteger replaces the JSON number in a header's value by its big-endian bytes. format is INT and the number of
// bits, as consume prints it on a terminal.
func (f *Field) encodeInteger(format string) error {
	const maxBits = 64
	digits, isInteger := strings.CutPrefix(format, "INT")
	bits, _ := strconv.Atoi(digits)
	if !isInteger || bits <= 0 || bits > maxBits || bits%8 != 0 {
		return fmt.Errorf(`invalid "valueFormat" %.20q in a header; use INT32 or INT64, or omit it`, format)
	}
	n, err := strconv.ParseInt(string(f.Data), 10, bits)
	if err != nil || f.kind == '"' {
		return fmt.Errorf(`the "value" of a header with the "valueFormat" %s must be such a number, but is %.40q`,
			format, f.Data)
	}
	f.Data = binary.BigEndian.AppendUint64(nil, uint64(n))[(maxBits-bits)/8:]
	return nil
}
