package timelayout

import (
	"regexp"
	"strings"
	"sync"
	"time"
)

// The layouts of a date, separated by |. A year has four digits, because two could also be a day or a month.
const (
	certainDates = "2006-01-02|2006/01/02|2006.01.02|02.01.2006|2006-1-2|2006/1/2|2006.1.2|2.1.2006|" +
		"02 Jan 2006|2 Jan 2006|02-Jan-2006|2-Jan-2006|02/Jan/2006|02 January 2006|2 January 2006|" +
		"Jan 2, 2006|Jan 02, 2006|January 2, 2006|January 02, 2006|Mon, 02 Jan 2006|Mon, 2 Jan 2006"
	regionalDates = "01/02/2006|1/2/2006|02/01/2006|2/1/2006|01-02-2006|02-01-2006"
)

// clockPattern matches a text that ends in a time of day. It captures the date, the separator, the hour, the seconds,
// their fraction, AM or PM, the offset of the zone, and its name.
//
//nolint:gochecknoglobals // It is constant, and compiled on first use.
var clockPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:(.{8,}?)(T|,? |_|:))?(\d\d?):\d\d(?:(:)\d\d([.,]\d{1,9})?)?( ?(?:[AP]M|[ap]m))?` +
		`( ?(?:Z|[+-]\d\d(?::?\d\d)?))?( (?:UTC|MSK|WIB|WITA|[A-Z]{2,3}T))?$`)
})

// Detect returns the layout and the time of a text, or false if it is no time. Formatting the time gives the same
// spelling. A number is never a time. If a date can have its month or its day first, the layout has the month first.
func Detect(text string) (Layout, time.Time, bool) {
	if !mayBeTime(text) {
		return Layout{}, time.Time{}, false
	}
	l := detectClock(text)
	if l.Kind == None {
		l = detectDate(text)
	}
	if l.Kind != None {
		t, ok := l.Parse(text)
		return l, t, ok
	}
	for _, l := range []Layout{
		{Kind: Instant, Text: "20060102T150405Z0700"}, {Kind: Local, Text: "20060102T150405"},
		{Kind: Date, Text: "2006-01-02Z"}, {Kind: Local, Text: time.ANSIC}, {Kind: Instant, Text: time.RubyDate},
		{Kind: Instant, Text: "Mon Jan 02 15:04:05 MST 2006", IsRegional: true},
		{Kind: Instant, Text: time.UnixDate, IsRegional: true},
	} {
		if t, ok := l.Parse(text); ok {
			return l, t, true
		}
	}
	return Layout{}, time.Time{}, false
}

// mayBeTime rules out most other text, at a fraction of the cost of parsing it.
func mayBeTime(text string) bool {
	const names = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun"
	if len(text) < len("9:30") || len(text) > 64 || !strings.ContainsAny(text, "-/.: T") {
		return false
	}
	return text[0] >= '0' && text[0] <= '9' || strings.Contains(names, text[:1]+strings.ToLower(text[1:3]))
}

// detectDate prefers a layout that also has the leading zeros of text.
func detectDate(text string) (found Layout) {
	for i, layouts := range []string{certainDates, regionalDates} {
		for layout := range strings.SplitSeq(layouts, "|") {
			l := Layout{Kind: Date, Text: layout, IsRegional: i > 0}
			switch t, ok := l.Parse(text); {
			case ok && strings.EqualFold(l.Format(t), text):
				return l
			case ok && found.Kind == None:
				found = l
			}
		}
	}
	return found
}

func detectClock(text string) Layout {
	if !strings.Contains(text, ":") {
		return Layout{}
	}
	match := clockPattern().FindStringSubmatch(text)
	if match == nil {
		return Layout{}
	}
	date, separator, hour, seconds, fraction, half := match[1], match[2], match[3], match[4], match[5], match[6]
	l := Layout{Kind: Clock}
	if date != "" {
		if l = detectDate(date); l.Kind == None {
			return l
		}
		l.Kind = Local
	}
	clock := "15:04"
	if half != "" {
		clock = "03:04"[2-len(hour):]
	}
	if seconds != "" {
		clock += ":05"
	}
	if fraction != "" {
		clock += fraction[:1] + strings.Repeat("0", len(fraction)-1)
	}
	zone, isRegional := zoneLayout(match[7], match[8])
	if zone != "" && l.Kind == Local {
		l.Kind = Instant
	}
	l.Text += separator + clock + strings.Replace(strings.Replace(half, "A", "P", 1), "a", "p", 1) + zone
	l.IsRegional = l.IsRegional || isRegional
	return l
}

// zoneLayout returns the layout of a zone's offset and name. A name such as CST alone stands for several offsets.
func zoneLayout(offset, name string) (layout string, isRegional bool) {
	offset, isSpaced := strings.CutPrefix(offset, " ")
	if layout = [...]string{1: "Z07:00", 3: "-07", 5: "-0700", 6: "-07:00"}[len(offset)]; isSpaced {
		layout = " " + layout
	}
	if name == "" || offset == "" && (name == " UTC" || name == " GMT") {
		return layout + name, false
	}
	return layout + " MST", offset == ""
}

// Common returns the layouts that the pattern of a field usually describes, the most frequent first.
func Common() (layouts []Layout) {
	for _, clock := range []string{"15:04:05", "15:04:05.000", "15:04:05.000000", "15:04:05.000000000", "15:04"} {
		for _, zone := range []string{"Z07:00", "", "-07:00", "-0700"} {
			kind := Instant
			if zone == "" {
				kind = Local
			}
			layouts = append(layouts, Layout{Kind: kind, Text: "2006-01-02T" + clock + zone},
				Layout{Kind: kind, Text: "2006-01-02 " + clock + zone}, Layout{Kind: Clock, Text: clock + zone})
		}
	}
	return append(layouts, ISO(Date, 0), Layout{Kind: Date, Text: "2006/01/02"}, Layout{Kind: Date, Text: "02.01.2006"},
		Layout{Kind: Date, Text: "01/02/2006", IsRegional: true},
		Layout{Kind: Date, Text: "02/01/2006", IsRegional: true},
		Layout{Kind: Date, Text: "20060102"}, Layout{Kind: Instant, Text: "20060102T150405Z0700"})
}
