package avro

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
	"minikafka/internal/lib/timelayout"
)

// logicalType is a logical type that changes the JSON form of a value. The zero value is none.
type logicalType struct {
	name             string
	precision, scale int // of a decimal
	time             timelayout.Layout
}

const bigDecimal = "big-decimal"

// parseLogicalType ignores unknown and invalid logical types, as the specification requires.
func parseLogicalType(n *node) logicalType {
	name, _ := n.json.GetString("logicalType")
	kind, unit, meaning := "long", time.Millisecond, timelayout.None
	switch name {
	case "decimal":
		return parseDecimalType(n)
	case bigDecimal:
		if n.kind == "bytes" {
			return logicalType{name: name, precision: jsontree.MaxDigits}
		}
	case "uuid", "duration":
		isUUID := name == "uuid" && n.size == 16
		isDuration := name == "duration" && n.size == 12
		hasRightSize := isUUID || isDuration
		if n.kind == "fixed" && hasRightSize {
			return logicalType{name: name}
		}
	case "date":
		kind, unit, meaning = "int", timelayout.Day, timelayout.Date
	case "time-millis":
		kind, meaning = "int", timelayout.Clock
	case "time-micros":
		meaning = timelayout.Clock
	case "timestamp-millis", "timestamp-micros", "timestamp-nanos":
		meaning = timelayout.Instant
	case "local-timestamp-millis", "local-timestamp-micros", "local-timestamp-nanos":
		meaning = timelayout.Local
	}
	if meaning == timelayout.None || kind != n.kind {
		return logicalType{}
	}
	if strings.HasSuffix(name, "-micros") {
		unit = time.Microsecond
	} else if strings.HasSuffix(name, "-nanos") {
		unit = time.Nanosecond
	}
	return logicalType{name: name, time: timelayout.ISO(meaning, unit)}
}

func parseDecimalType(n *node) logicalType {
	precision, _ := integerMember(n.json, "precision")
	scale, _ := integerMember(n.json, "scale")
	fitsFixed := n.kind == "fixed" && float64(precision) <= float64(8*int64(n.size)-1)*math.Log10(2)
	fits := n.kind == "bytes" || fitsFixed
	if !fits || precision < 1 || scale < 0 || scale > min(precision, jsontree.MaxDigits) {
		return logicalType{}
	}
	return logicalType{name: "decimal", precision: min(precision, jsontree.MaxDigits), scale: scale}
}

func (l logicalType) isTime() bool { return l.time.Kind != timelayout.None }

// parseTime returns the count of a time in ISO 8601. It does not round.
func (l logicalType) parseTime(v *jsontree.Value, path *base.Path) (int64, error) {
	switch t, ok := l.time.Parse(base.Abbreviate(v.Text, 60)); {
	case !ok:
		return 0, path.Errorf("expected a %s such as %q, or a number, but got %s", l.name, l.time.Example(), v)
	case int64(t.Nanosecond())%int64(l.time.Unit) != 0:
		return 0, path.Errorf("%s has more decimal places than a %s can hold", v, l.name)
	case l.time.Unit == time.Nanosecond && !time.Unix(0, t.UnixNano()).Equal(t):
		return 0, path.Errorf("%s is outside the range of a %s, the years 1677 to 2262", v, l.name)
	default:
		return l.time.Count(t), nil
	}
}

func (l logicalType) isDecimal() bool { return l.precision > 0 }

// formatDecimal returns a JSON number, or false if data is no decimal of this precision.
func (l logicalType) formatDecimal(data []byte) (string, bool) {
	if l.name == bigDecimal {
		data, l.scale = splitBigDecimal(data)
	}
	if len(data) == 0 || len(data) > jsontree.MaxDigits {
		return "", false
	}
	unscaled := jsontree.FromTwosComplement(data)
	if len(strings.TrimPrefix(unscaled.String(), "-")) > l.precision {
		return "", false
	}
	return jsontree.FormatScaled(unscaled, l.scale), true
}

// splitBigDecimal reads the content of a big-decimal: the unscaled value as bytes, and the scale as
// an int. It returns nil if data is malformed or the scale is negative or huge.
func splitBigDecimal(data []byte) (unscaled []byte, scale int) {
	length, n := binary.Varint(data)
	if n <= 0 || length < 0 || length > int64(len(data)-n) {
		return nil, 0
	}
	unscaled, data = data[n:n+int(length)], data[n+int(length):]
	places, n := binary.Varint(data)
	if n <= 0 || n != len(data) || places < 0 || places > jsontree.MaxDigits {
		return nil, 0
	}
	return unscaled, int(places)
}

func parseBigDecimal(v *jsontree.Value, path *base.Path) ([]byte, error) {
	unscaled, scale := jsontree.ParseScaled(v.Text, jsontree.MaxDigits)
	if unscaled == nil {
		return nil, path.Errorf("the decimal %s has more than %d digits", v, jsontree.MaxDigits)
	}
	data := jsontree.ToTwosComplement(unscaled, 0)
	return binary.AppendVarint(append(binary.AppendVarint(nil, int64(len(data))), data...), int64(scale)), nil
}

func parseUUID(text string) ([]byte, bool) {
	if len(text) != 36 {
		return nil, false
	}
	data, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	return data, err == nil && len(data) == 16
}

func formatDuration(b []byte) string {
	return fmt.Sprintf(`{"months":%d,"days":%d,"milliseconds":%d}`,
		binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint32(b[8:]))
}

func parseDuration(v *jsontree.Value, path *base.Path) ([]byte, error) {
	var data []byte
	for _, key := range []string{"months", "days", "milliseconds"} {
		if member := v.Get(key); member.Is(jsontree.Number) && len(v.Items) == 3 {
			if n, err := strconv.ParseUint(member.Text, 10, 32); err == nil {
				data = binary.LittleEndian.AppendUint32(data, uint32(n))
				continue
			}
		}
		return nil, path.Errorf(`expected a duration such as {"months": 0, "days": 1, "milliseconds": 500}`)
	}
	return data, nil
}
