package recordgen

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	// The library's generators import text/template, and register themselves at every start of the program.
	"github.com/brianvoe/gofakeit/v7/data"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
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

// isTime also recognizes a name with a unit, such as ts_ms.
func (n fieldName) isTime() bool {
	words := []string{"at", "time", "datetime", "timestamp", "ts", "created", "updated"}
	isUnit := n.is("ms", "milli", "us", "micro", "ns", "nano")
	return n.is(words...) || isUnit && n.follows("at", "timestamp", "ts", "unix")
}

func withoutUnspecified(values []string) []string {
	if len(values) > 1 && strings.HasSuffix(values[0], `UNSPECIFIED"`) {
		return values[1:]
	}
	return values
}

// numberFor returns a number that suits the name of its field and, if it has one, the shape's sample.
func (b *builder) numberFor(s *schemaformat.Shape, name fieldName, depth int) string {
	low, high, places := b.numberRange(s, name, depth)
	if len(s.Values) > 0 {
		places = min(schemaformat.DecimalPlaces(s.Values[0]), maxSamplePlaces)
	}
	return s.RandomNumber(b.Random, low, high, places)
}

// countsPerSecond returns the unit of a number whose name suggests a time, or 0 if its sample is no recent time.
func countsPerSecond(s *schemaformat.Shape, name fieldName, sample float64) float64 {
	for perSecond := 1.0; perSecond <= 1e9; perSecond *= 1000 {
		if sample > 1e9*perSecond && sample < 4e9*perSecond {
			return perSecond
		}
	}
	switch {
	case sample != 0:
		return 0
	case s.Max <= math.MaxUint32, s.Kind == schemaformat.NumberKind:
		return 1
	case name.is("us", "micro"):
		return 1e6
	case name.is("ns", "nano"):
		return 1e9
	}
	return 1000
}

// numberRange returns plausible bounds and the usual decimal places for a number.
func (b *builder) numberRange(s *schemaformat.Shape, name fieldName, depth int) (low, high float64, places int) {
	sample := 0.0
	if len(s.Values) > 0 {
		sample, _ = strconv.ParseFloat(s.Values[0], 64) // It is infinite if it is out of range.
	}
	if perSecond := countsPerSecond(s, name, sample); name.isTime() && perSecond > 0 {
		return perSecond * float64(b.Start.Unix()), perSecond * float64(b.End.Unix()), 0
	}
	switch {
	case name.isID() && name.isOneWord && depth == 1 && b.pressure < 2:
		id := float64(b.number) + max(math.Ceil(s.Min)-1, 0)
		return id, id, 0
	case name.is("year"):
		return 1970, float64(b.End.Year()), 0
	case name.is("month"):
		return 1, 12, 0
	case name.is("day"):
		return 1, 28, 0
	case name.is("hour"):
		return 0, 23, 0
	case name.is("age"):
		return 18, 80, 0
	case name.is("lat", "latitude"):
		return -60, 70, 4
	case name.is("lon", "lng", "longitude"):
		return -180, 180, 4
	case name.is("rating", "star"), name.is("quantity", "qty") && sample <= 5:
		return 1, 5, 0
	case sample != 0:
		return min(sample/2, sample*2), max(sample/2, sample*2), 2
	case name.is("price", "amount", "total", "cost", "balance", "fee") && s.Kind == schemaformat.NumberKind:
		return 1, 500, 2
	case name.is("cent", "amount", "total", "price"):
		return 100, 50_000, 0
	case name.isID():
		return 1, 1000, 0
	}
	return 0, 100, 2
}

func letters(text string) string {
	return strings.Map(func(r rune) rune {
		if r < 'a' || r > 'z' {
			return -1
		}
		return r
	}, strings.ToLower(text))
}

func (b *builder) noun() string { return letters(pick(b, data.Word["noun_concrete"])) }

func (b *builder) mailbox() string {
	return letters(pick(b, data.Person["first"])) + "." + letters(pick(b, data.Person["last"]))
}

// textFor returns a string that suits the name of its field and, if it has one, the shape's sample.
func (b *builder) textFor(s *schemaformat.Shape, name fieldName, depth int) string {
	sample := pick(b, s.Values)
	hasDigits := strings.ContainsAny(sample, "0123456789")
	switch {
	case name.isID() && name.isOneWord && depth == 1:
		return strings.TrimRight(sample, "0123456789") + strconv.Itoa(b.number)
	case hasDigits && utf8.RuneCountInString(sample) <= 40 && !name.is("address", "street"):
		return b.withOtherDigits(sample)
	case name.isID():
		return sample + strconv.Itoa(1+b.IntN(1000))
	case name.is("email", "mail"), name.is("address") && name.follows("email"):
		return b.Text(schemaformat.EmailFormat)
	case name.is("ip"), name.is("address") && name.follows("ip"):
		return b.Text(schemaformat.IPv4Format)
	case name.is("url", "uri", "link", "website"):
		return b.Text(schemaformat.URIFormat)
	case name.is("uuid", "guid"):
		return b.Text(schemaformat.UUIDFormat)
	case name.is("date", "birthday"):
		return b.Time(timelayout.ISO(timelayout.Date, 0))
	case name.isTime():
		return b.Time(timelayout.ISO(timelayout.Instant, 0))
	case name.is("phone", "mobile"), name.is("number") && name.follows("phone"):
		return fmt.Sprintf("+1-202-555-01%02d", b.IntN(100))
	case name.is("zip", "postcode"), name.is("code") && name.follows("zip", "post", "postal"):
		return b.withOtherDigits("10000")
	case name.is("address", "street"):
		return fmt.Sprintf("%d %s Street", 1+b.IntN(999), pick(b, data.Person["last"]))
	case name.is("description", "note", "comment", "message", "text", "title", "summary", "reason", "body"):
		return fmt.Sprintf("%s %s for the %s", pick(b, data.Product["adjective"]), pick(b, data.Product["name"]),
			b.noun())
	}
	if options := namedOptions(name, sample); options != nil {
		return matchCase(pick(b, options), sample)
	}
	switch {
	case name.is("name", "customer", "user", "author", "owner", "buyer"):
		return pick(b, data.Person["first"]) + " " + pick(b, data.Person["last"])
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
