package shape

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"time"
	"unicode/utf8"
	"uuid"

	"minikafka/internal/lib/schemaformat/internal/jsontree"
	"minikafka/internal/lib/timelayout"
)

// The formats of a string. Those that JSON Schema has have its names.
const (
	UUID      = "uuid"
	Email     = "email"
	URI       = "uri"
	IPv4      = "ipv4"
	IPv6      = "ipv6"
	Hostname  = "hostname"
	Duration  = "duration" // PT5M
	Seconds   = "seconds"  // 1.5s
	Base64    = "base64"
	Decimal   = "decimal"
	FieldMask = "field-mask"
	JSON      = "json"
	XML       = "xml"
)

// maxTextLength limits the characters of a random string.
const maxTextLength = 1<<20 + 1

// FormatOf returns the format that a string shows by itself: UUID, IPv4, IPv6, URI, Email, or "".
func FormatOf(text string) string {
	const uuidLength = 36
	if len(text) == uuidLength {
		if _, err := uuid.Parse(text); err == nil {
			return UUID
		}
	}
	if strings.Contains(text, " ") {
		return ""
	}
	if strings.Count(text, ".") == 3 || strings.Count(text, ":") > 1 { // A failed ParseAddr allocates.
		if address, _ := netip.ParseAddr(text); address.Is4() {
			return IPv4
		} else if address.Is6() {
			return IPv6
		}
	}
	switch {
	case strings.Index(text, "://") > 0, strings.HasPrefix(text, "urn:"):
		return URI
	case strings.Index(text, "@") > 0:
		return Email
	}
	return ""
}

// AcceptsText reports whether a string has the length and the pattern of s. It also checks the formats whose readers
// reject plain text, and which FormatOf does not recognize.
func (s *Shape) AcceptsText(text string) bool {
	hasFormat := true
	switch s.Format {
	case Duration:
		hasFormat = strings.HasPrefix(text, "P")
	case Seconds:
		hasFormat = strings.HasSuffix(text, "s") && jsontree.IsNumber(text[:len(text)-1])
	case FieldMask:
		hasFormat = !strings.ContainsAny(text, "0123456789")
	case JSON:
		hasFormat = jsontext.Value(text).IsValid()
	case XML:
		hasFormat = strings.HasPrefix(text, "<")
	}
	length := float64(utf8.RuneCountInString(text))
	hasLength := length >= s.Min && length <= s.Max
	return hasFormat && hasLength && (s.Check == nil || s.Check(jsontree.AppendString(nil, text)))
}

// Random is the source of random values.
type Random struct {
	*rand.Rand
	Start, End time.Time // The range of times. It is at least a month.
	// Word returns lowercase letters, and Mailbox the part of an email address before the @.
	Word, Mailbox func() string
}

// Time returns a time in a layout.
func (r Random) Time(l timelayout.Layout) string {
	for {
		t := r.Start.Add(time.Duration(r.Int64N(int64(r.End.Sub(r.Start))))).UTC()
		if l.Text != "" {
			t = t.Truncate(time.Second)
		}
		// A reader that expects the other order of day and month gets a real date too.
		if !l.IsRegional || t.Day() <= 12 {
			return l.Format(t)
		}
	}
}

// Text returns a string in a format, or "" if the format is unknown. The addresses are reserved for examples (RFC 2606,
// 3849 and 5737), so an application reaches nobody.
func (r Random) Text(format string) string {
	switch format {
	case UUID:
		return fmt.Sprintf("%08x-%04x-4%03x-%04x-%012x",
			r.Uint32(), r.IntN(1<<16), r.IntN(1<<12), 0x8000|r.IntN(1<<14), r.Int64N(1<<48))
	case Email:
		return r.Mailbox() + "@example.com"
	case URI:
		return "https://example.com/" + r.Word()
	case Hostname:
		return r.Word() + ".example.com"
	case IPv4:
		return fmt.Sprintf("192.0.2.%d", 1+r.IntN(254))
	case IPv6:
		return fmt.Sprintf("2001:db8::%x", 1+r.IntN(0xffff))
	case Duration:
		return fmt.Sprintf("PT%dH%dM%dS", r.IntN(24), r.IntN(60), r.IntN(60))
	case Seconds:
		return fmt.Sprintf("%d.%03ds", r.IntN(3600), r.IntN(1000))
	case Base64:
		return base64.StdEncoding.EncodeToString([]byte(r.Word()))
	case Decimal:
		return fmt.Sprintf("%d.%02d", r.IntN(500), r.IntN(100))
	case FieldMask:
		return r.Word()
	case JSON:
		return fmt.Sprintf(`{"name":%q}`, r.Word())
	case XML:
		return "<name>" + r.Word() + "</name>"
	}
	return ""
}

// RandomText returns a string for s, and false if it has found none that s accepts. Unless s is a time or has a
// format, it tries the result of plain first, which it cuts or extends to the lengths of s.
func (s *Shape) RandomText(r Random, plain func() string) (text string, ok bool) {
	const maxTries, meaningfulTries = 40, 8
	for try := range maxTries {
		text = ""
		if try < meaningfulTries && s.Time.Kind != timelayout.None {
			text = r.Time(s.Time)
		} else if try < meaningfulTries {
			text = r.Text(s.Format)
		}
		// A plain value may match a pattern that cannot be followed.
		if text == "" && s.Pattern != "" && try%meaningfulTries != 0 {
			text = s.followPattern(r, try)
		} else if text == "" {
			text = plain()
		}
		if text = s.fitLength(r, text); s.AcceptsText(text) {
			return text, true
		}
		if len(text) > maxTextLength/maxTries {
			break
		}
	}
	return text, false
}

// fitLength cuts text, or extends it with letters. It keeps the domain of an address, if that leaves room.
func (s *Shape) fitLength(r Random, text string) string {
	if length := float64(utf8.RuneCountInString(text)); length >= s.Min && length <= s.Max {
		return text
	}
	const domainLength = len("@example.com")
	var domain string
	if len(text) > domainLength && strings.HasSuffix(text, "example.com") && s.Max > float64(domainLength) {
		text, domain = text[:len(text)-domainLength], text[len(text)-domainLength:]
	}
	runes := []rune(text)
	runes = runes[:int(max(0, min(float64(len(runes)), s.Max-float64(len(domain)))))]
	runes = []rune(strings.TrimRight(string(runes), ". "))
	for float64(len(runes)+len(domain)) < min(s.Min, maxTextLength) {
		runes = append(runes, rune('a'+r.IntN(26)))
	}
	return string(runes) + domain
}
