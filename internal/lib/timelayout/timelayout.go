// Package timelayout describes how the field of a record holds a date or a time, and recognizes the common spellings.
package timelayout

import (
	"strconv"
	"time"
)

// Kind is the meaning of a time.
type Kind uint8

// The kinds of times.
const (
	None    Kind = iota // The value is no time.
	Date                // A day.
	Clock               // A time of day.
	Local               // A day and a time of day, without a zone.
	Instant             // A day and a time of day, with a zone.
)

// Day is the unit of a date that is a number.
const Day = 24 * time.Hour

const secondsPerDay = int64(Day / time.Second)

// Layout describes the values of a time. They are text, a count of units, or either.
type Layout struct {
	Kind Kind
	// Text is a layout of package time. It is empty if the value is always a count.
	Text string
	// Unit is Day, or divides a second. It is 0 if the value is always text. A count starts in 1970 or, for a Clock, at
	// midnight.
	Unit time.Duration
	// IsRegional is true if the meaning of the text depends on the reader's country, as that of 01/02/2030 does.
	IsRegional bool
}

// ISO returns the layout of a kind in ISO 8601. Unless unit is 0, a value can also be a count.
func ISO(kind Kind, unit time.Duration) Layout {
	const clock = "15:04:05.999999999"
	texts := [...]string{Date: time.DateOnly, Clock: clock, Local: "2006-01-02T" + clock, Instant: time.RFC3339Nano}
	return Layout{Kind: kind, Text: texts[kind], Unit: unit}
}

// Format returns t as text or, if l has no text, as a count.
func (l Layout) Format(t time.Time) string {
	if l.Text == "" {
		return strconv.FormatInt(l.Count(t), 10)
	}
	return t.Format(l.Text)
}

// Parse is the inverse of Format. It returns false if text does not have the layout.
func (l Layout) Parse(text string) (time.Time, bool) {
	if l.Text == "" {
		count, err := strconv.ParseInt(text, 10, 64)
		t, ok := l.FromCount(count)
		return t, ok && err == nil
	}
	t, err := time.ParseInLocation(l.Text, text, time.UTC) // The host's zone must not change the result.
	return t, err == nil
}

// Example returns a fixed time in l, for messages.
func (l Layout) Example() string {
	return l.Format(time.Date(2030, time.January, 31, 9, 30, 0, 0, time.UTC))
}

// Count returns t in the unit of l, rounded down. A count of nanoseconds overflows outside the years 1677 to 2262.
func (l Layout) Count(t time.Time) int64 {
	seconds := t.Unix()
	sinceMidnight := (seconds%secondsPerDay + secondsPerDay) % secondsPerDay
	switch {
	case l.Unit == Day:
		return (seconds - sinceMidnight) / secondsPerDay
	case l.Kind == Clock:
		seconds = sinceMidnight
	}
	return seconds*int64(time.Second/l.Unit) + int64(t.Nanosecond())/int64(l.Unit)
}

// FromCount is the inverse of Count. It returns false outside the years 0 to 9999 and, for a Clock, outside one day.
func (l Layout) FromCount(count int64) (t time.Time, ok bool) {
	if l.Unit == Day {
		const maxDays = 1 << 32 // More could overflow.
		t = time.Unix(max(-maxDays, min(count, maxDays))*secondsPerDay, 0).UTC()
	} else {
		perSecond := int64(time.Second / l.Unit)
		t = time.Unix(count/perSecond, count%perSecond*int64(l.Unit)).UTC()
	}
	if l.Kind == Clock {
		return t, count >= 0 && count < int64(Day/l.Unit)
	}
	return t, t.Year() >= 0 && t.Year() <= 9999
}
