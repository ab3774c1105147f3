package recordfilter

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// maxAlternatives limits the values of a condition such as state=lost|booked. Each is compared with each record.
const maxAlternatives = 1000

// operand is what a condition compares a field with.
type operand struct {
	text     string
	isNumber bool
	number   schemaformat.Decimal
	rounded  float64 // The number, rounded.
	isTime   bool
	instant  time.Time
	// lastLayout is that of the last time. Trying it first avoids the cost of detection.
	lastLayout timelayout.Layout
}

// newOperand parses text, which is never a number if it is in double quotes.
func newOperand(text string) operand {
	o := operand{text: jsonText([]byte(text)), isNumber: schemaformat.IsNumber(text)}
	if o.isNumber {
		o.number = schemaformat.ParseDecimal(text)
		o.rounded, _ = strconv.ParseFloat(text, 64) // It is infinite if the number is too large.
	}
	o.instant, o.isTime = o.parseTime(o.text)
	return o
}

func textOf(value gjson.Result) string {
	if value.Type == gjson.String {
		return value.Str
	}
	return value.Raw
}

// equals compares text with a number by its spelling, because the versions 1.1 and 1.10 differ.
func (o *operand) equals(value gjson.Result) bool {
	if o.isTime || o.isNumber && value.Type == gjson.Number {
		if order, isOrdered := o.orderOf(value); isOrdered {
			return order == 0
		}
	}
	return textOf(value) == o.text
}

// orderOf returns -1, 0 or 1 if value is less than, equal to or greater than o. Text that holds a number has the order
// of that number, because Protobuf's 64-bit integers decode as text.
func (o *operand) orderOf(value gjson.Result) (order int, isOrdered bool) {
	text := textOf(value)
	if o.isTime {
		if t, ok := o.parseTime(text); ok {
			return t.Compare(o.instant), true
		}
	}
	switch {
	case !o.isNumber && value.Type == gjson.String: // "null" would follow every date.
		return strings.Compare(text, o.text), true
	case !o.isNumber:
		return 0, false
	case value.Type == gjson.Number && value.Num != o.rounded:
		// Rounding keeps the order of numbers that it does not make equal.
		return cmp.Compare(value.Num, o.rounded), true
	case text == o.text:
		return 0, true
	case schemaformat.IsNumber(text):
		return schemaformat.ParseDecimal(text).Compare(o.number), true
	}
	return 0, false
}

// parseTime parses a time, a date, a time of day, or a Protobuf duration such as "1.5s". Their texts have varying
// decimals and offsets, so they do not sort in time order. A value without an offset is in UTC.
func (o *operand) parseTime(text string) (_ time.Time, ok bool) {
	if strings.HasSuffix(text, "s") {
		d, err := time.ParseDuration(text)
		return time.Time{}.Add(d), err == nil
	}
	if o.lastLayout.Kind != timelayout.None {
		if t, ok := o.lastLayout.Parse(text); ok {
			return t, true
		}
	}
	layout, t, ok := timelayout.Detect(text)
	if !ok || layout.IsRegional {
		return time.Time{}, false
	}
	if clock, fraction, ok := strings.Cut(layout.Text, ":05."); ok { // Without its decimals, it accepts any.
		layout.Text = clock + ":05" + strings.TrimLeft(fraction, "0")
	}
	o.lastLayout = layout
	return t, true
}
