package recordgen

import (
	"encoding/base64"
	"fmt"
	"math"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	// The library's generators import text/template, and register themselves at every start of the program.
	"github.com/brianvoe/gofakeit/v7/data"

	"minikafka/internal/lib/schemaformat"
)

// fieldName holds the last words of a field's name, in lowercase. For a name of one word, the previous one is the last
// of its parent.
type fieldName struct {
	previous, last string
	isOneWord      bool
}

func parseName(name string, parent fieldName) fieldName {
	name = strings.TrimRight(name, "0123456789_")
	cut := func(text string) (rest, word string) {
		i := len(text)
		for i > 0 && unicode.IsLetter(rune(text[i-1])) {
			i--
			startsWord := unicode.IsUpper(rune(text[i])) && i > 0 && unicode.IsLower(rune(text[i-1]))
			if startsWord {
				break
			}
		}
		return strings.TrimRight(text[:i], "_-. "), strings.ToLower(text[i:])
	}
	rest, last := cut(name)
	if rest == "" {
		return fieldName{parent.last, last, true}
	}
	_, previous := cut(rest)
	return fieldName{previous, last, false}
}

func (n fieldName) is(words ...string) bool {
	return slices.Contains(words, n.last) || slices.Contains(words, strings.TrimSuffix(n.last, "s"))
}

func (n fieldName) follows(words ...string) bool { return slices.Contains(words, n.previous) }
func (n fieldName) isID() bool                   { return n.is("id", "key") }
func (n fieldName) isTime() bool                 { return n.is("at", "time", "timestamp", "ts", "created", "updated") }

func withoutUnspecified(values []string) []string {
	if len(values) > 1 && strings.HasSuffix(values[0], `UNSPECIFIED"`) {
		return values[1:]
	}
	return values
}

func decimalPlaces(number string) int {
	_, fraction, _ := strings.Cut(number, ".")
	return len(fraction)
}

// numberRange returns plausible bounds and the usual step for a number.
func (b *builder) numberRange(s *schemaformat.Shape, name fieldName, depth int) (low, high, step float64) {
	const month = 30 * 24 * 60 * 60
	sample := 0.0
	if len(s.Values) > 0 {
		sample, _ = strconv.ParseFloat(s.Values[0], 64) // It is infinite if it is out of range.
	}
	switch end := float64(b.end.Unix()); {
	case name.isID() && name.isOneWord && depth == 1:
		return float64(b.number), float64(b.number), 1
	case name.isTime() && (s.Max <= math.MaxInt32 || sample > 1e9 && sample < 1e10):
		return end - month, end, 1
	case name.isTime() && s.Kind == schemaformat.IntegerKind && (sample == 0 || sample > 1e12 && sample < 1e13):
		return 1000 * (end - month), 1000 * end, 1
	case name.is("year"):
		return 1970, float64(b.end.Year()), 1
	case name.is("month"):
		return 1, 12, 1
	case name.is("day"):
		return 1, 28, 1
	case name.is("hour"):
		return 0, 23, 1
	case name.is("age"):
		return 18, 80, 1
	case name.is("lat", "latitude"):
		return -60, 70, 0.0001
	case name.is("lon", "lng", "longitude"):
		return -180, 180, 0.0001
	case name.is("rating", "star"), name.is("quantity", "qty") && sample <= 5:
		return 1, 5, 1
	case sample != 0:
		return min(sample/2, sample*2), max(sample/2, sample*2), 0.01
	case name.is("price", "amount", "total", "cost", "balance", "fee") && s.Kind == schemaformat.NumberKind:
		return 1, 500, 0.01
	case name.is("cent", "amount", "total", "price"):
		return 100, 50_000, 1
	case name.isID():
		return 1, 1000, 1
	}
	return 0, 100, 0.01
}

// text returns a string for a shape, within its bounds on the length.
func (b *builder) text(s *schemaformat.Shape, name fieldName, depth int) string {
	if s.Pattern != "" && b.attempt%4 != 3 { // A plain value may match a pattern that cannot be followed.
		if tree, err := syntax.Parse(s.Pattern, syntax.Perl); err == nil {
			return string(b.appendMatch(nil, tree))
		}
	}
	if text := b.formatted(s.Format); text != "" {
		return text
	}
	text := b.named(s, name, depth)
	if s.Min <= 0 && s.Max >= float64(len(text)) {
		return text
	}
	runes := []rune(text)
	for float64(len(runes)) < min(s.Min, maxBytes+1) {
		runes = append(runes, rune('a'+b.IntN(26)))
	}
	return string(runes[:int(max(0, min(float64(len(runes)), s.Max)))])
}

// formatted returns a string in a format of schemaformat.Shape, or "" if it does not know the format.
func (b *builder) formatted(format string) string {
	const month = 30 * 24 * time.Hour
	recent := func(layout string) string {
		return b.end.Add(-time.Duration(b.Int64N(int64(month)))).UTC().Format(layout)
	}
	switch format {
	case "date-time":
		return recent(time.RFC3339)
	case "local-date-time":
		return recent("2006-01-02T15:04:05")
	case "date":
		return recent(time.DateOnly)
	case "time":
		return recent("15:04:05Z")
	case "local-time":
		return recent(time.TimeOnly)
	case "seconds":
		return fmt.Sprintf("%ds", b.IntN(3600))
	case "duration":
		return fmt.Sprintf("PT%dM", 1+b.IntN(59))
	case "uuid":
		return fmt.Sprintf("%08x-%04x-4%03x-%04x-%012x",
			b.Uint32(), b.IntN(1<<16), b.IntN(1<<12), 0x8000|b.IntN(1<<14), b.Int64N(1<<48))
	case "base64":
		return base64.StdEncoding.EncodeToString([]byte(b.noun()))
	// The addresses are reserved for examples (RFC 2606, 3849 and 5737), so an application reaches nobody.
	case "email", "idn-email":
		return letters(b.pick(data.Person["first"])) + "." + letters(b.pick(data.Person["last"])) + "@example.com"
	case "uri", "url", "iri", "uri-reference":
		return "https://example.com/" + b.noun()
	case "hostname":
		return b.noun() + ".example.com"
	case "ipv4":
		return fmt.Sprintf("192.0.2.%d", 1+b.IntN(254))
	case "ipv6":
		return fmt.Sprintf("2001:db8::%x", 1+b.IntN(0xffff))
	}
	return ""
}

func letters(text string) string {
	return strings.Map(func(r rune) rune {
		if r < 'a' || r > 'z' {
			return -1
		}
		return r
	}, strings.ToLower(text))
}

func (b *builder) noun() string { return letters(b.pick(data.Word["noun_concrete"])) }

// named returns a string that suits the name of its field and, if it has one, the shape's sample.
func (b *builder) named(s *schemaformat.Shape, name fieldName, depth int) string {
	sample := b.pick(s.Values)
	hasDigits := strings.ContainsAny(sample, "0123456789")
	switch {
	case name.isID() && name.isOneWord && depth == 1:
		return strings.TrimRight(sample, "0123456789") + strconv.Itoa(b.number)
	case hasDigits && utf8.RuneCountInString(sample) <= 40 && !name.is("address", "street"):
		return b.withOtherDigits(sample)
	case name.isID():
		return sample + strconv.Itoa(1+b.IntN(1000))
	case name.is("email", "mail"), name.is("address") && name.follows("email"):
		return b.formatted("email")
	case name.is("ip"), name.is("address") && name.follows("ip"):
		return b.formatted("ipv4")
	case name.is("url", "uri", "link", "website"):
		return b.formatted("uri")
	case name.is("uuid", "guid"):
		return b.formatted("uuid")
	case name.is("date", "birthday"):
		return b.formatted("date")
	case name.isTime():
		return b.formatted("date-time")
	case name.is("phone", "mobile"), name.is("number") && name.follows("phone"):
		return fmt.Sprintf("+1-202-555-01%02d", b.IntN(100))
	case name.is("zip", "postcode"), name.is("code") && name.follows("zip", "postal"):
		return b.withOtherDigits("10000")
	case name.is("address", "street"):
		return fmt.Sprintf("%d %s Street", 1+b.IntN(999), b.pick(data.Person["last"]))
	case name.is("description", "note", "comment", "message", "text", "title", "summary", "reason", "body"):
		return fmt.Sprintf("%s %s for the %s", b.pick(data.Product["adjective"]), b.pick(data.Product["name"]),
			b.noun())
	}
	if options := namedOptions(name, sample); options != nil {
		return matchCase(b.pick(options), sample)
	}
	switch {
	case name.is("name", "customer", "user", "author", "owner", "buyer"):
		return b.pick(data.Person["first"]) + " " + b.pick(data.Person["last"])
	case name.is("sku", "code", "ref", "reference", "number"):
		return fmt.Sprintf("%c%c-%04d", 'A'+b.IntN(26), 'A'+b.IntN(26), b.IntN(10_000))
	case len(s.Values) > 0: // Nothing else is known to be valid.
		return sample
	}
	return b.noun()
}

// namedOptions returns the values of a field that takes one of a list, or nil.
func namedOptions(name fieldName, sample string) []string {
	if name.is("code", "name") && name.previous != "" { // As in country_code or productName.
		if options := namedOptions(fieldName{last: name.previous}, sample); options != nil {
			return options
		}
	}
	switch {
	case name.is("first", "given", "firstname"):
		return data.Person["first"]
	case name.is("last", "family", "lastname", "surname"):
		return data.Person["last"]
	case name.is("city"):
		return data.Address["city"]
	case name.is("country") && len(sample) > 2:
		return data.Address["country"]
	case name.is("country"):
		return []string{"US", "DE", "GB", "FR", "JP", "CN", "IN", "BR", "CA", "ES"}
	case name.is("currency"):
		return []string{"USD", "EUR", "GBP", "JPY"}
	case name.is("company", "merchant", "vendor", "organization"):
		return data.Company["name"]
	case name.is("product", "item"):
		return data.Product["name"]
	case name.is("category"):
		return data.Product["category"]
	case name.is("color", "colour"):
		return data.Colors["safe"]
	case name.is("status", "state") && (sample == "" || slices.Contains(statuses(), strings.ToLower(sample))):
		return statuses()
	}
	return nil
}

func statuses() []string {
	return []string{"new", "pending", "paid", "shipped", "delivered", "canceled"}
}

func matchCase(text, sample string) string {
	if sample != strings.ToLower(sample) && sample == strings.ToUpper(sample) {
		return strings.ToUpper(text)
	}
	return text
}

// withOtherDigits replaces the digits of text. A number does not gain a leading zero.
func (b *builder) withOtherDigits(text string) string {
	isInNumber := false
	return strings.Map(func(r rune) rune {
		startsNumber := !isInNumber
		if isInNumber = r >= '0' && r <= '9'; !isInNumber || startsNumber && r == '0' {
			return r
		} else if startsNumber {
			return rune('1' + b.IntN(9))
		}
		return rune('0' + b.IntN(10))
	}, text)
}

// appendMatch appends a string that matches a regular expression, if its assertions are at its ends.
func (b *builder) appendMatch(dst []byte, tree *syntax.Regexp) []byte {
	subs, low, high := tree.Sub, 1, 1
	switch tree.Op { //nolint:exhaustive // The others match the empty string, or their parts once.
	case syntax.OpLiteral:
		return append(dst, string(tree.Rune)...)
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return append(dst, byte('a'+b.IntN(26)))
	case syntax.OpCharClass:
		return utf8.AppendRune(dst, b.pickRune(tree.Rune))
	case syntax.OpAlternate:
		subs = subs[b.IntN(len(subs)):][:1]
	case syntax.OpQuest:
		low = 0
	case syntax.OpStar, syntax.OpPlus:
		high = 8 + b.attempt/4
	case syntax.OpRepeat:
		low, high = tree.Min, tree.Min+8
		if tree.Max >= 0 {
			high = min(high, tree.Max)
		}
	}
	for range low + b.IntN(high-low+1) {
		for _, sub := range subs {
			if b.steps++; b.steps > maxBytes {
				b.isTooLarge = true
				return dst
			}
			dst = b.appendMatch(dst, sub)
		}
	}
	return dst
}

// pickRune returns a member of a character class, which holds pairs of bounds. It prefers printable ASCII.
func (b *builder) pickRune(class []rune) rune {
	var printable []rune
	for bounds := range slices.Chunk(class, 2) {
		for r := max(bounds[0], '!'); r <= min(bounds[1], '~'); r++ {
			printable = append(printable, r)
		}
	}
	switch {
	case len(printable) > 0:
		return printable[b.IntN(len(printable))]
	case len(class) == 0:
		return ' '
	}
	return class[len(class)-2] + b.Int32N(class[len(class)-1]-class[len(class)-2]+1)
}
