package units

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

var (
	errTime = errors.New("must be a time such as 2026-01-31T12:00:00Z, 2026-01-31 12:00 or 2026-01-31, " +
		"Unix seconds or milliseconds, or an age such as 15m")
	errNumber = errors.New("is not a recent Unix time in seconds or milliseconds; " +
		"write a time such as 2026-01-31T12:00:00Z, or an age with a unit, such as 15m")
	errLaterToday = errors.New("is later today; add the date, as in 2026-01-31 12:00")
)

// ParseTime parses a date with an optional time of day and zone, an earlier time of today, a Unix time, or an
// age such as "15m" or "2 h ago". The default zone is that of now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		if t, ok := UnixTime(n, now); ok || n == 0 {
			return t, nil
		}
		return time.Time{}, errNumber
	}
	if age, err := ParseDuration(strings.TrimSuffix(text, " ago")); err == nil {
		return now.Add(-age.Abs()), nil
	}
	text, isUTC := strings.CutSuffix(strings.ToUpper(text), " UTC")
	if isUTC {
		now = now.UTC()
	}
	isTimeOfDay := !strings.Contains(text, "-") || strings.IndexAny(text, ":-") <= len("15")
	if isTimeOfDay {
		text = now.Format(time.DateOnly) + "T" + text
	} else {
		text = strings.Replace(text, " ", "T", 1)
	}
	for _, clock := range []string{"T15:04:05", "T15:04", ""} { // Seconds may have decimals.
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700"} {
			switch t, err := time.ParseInLocation(time.DateOnly+clock+zone, text, now.Location()); {
			case err != nil || clock == "" && zone != "":
			case t.UTC().Year() < 1 || t.UTC().Year() > 9999: // RFC 3339 could not express it.
			case isTimeOfDay && t.After(now): // Shortly after midnight, yesterday is meant.
				return time.Time{}, errLaterToday
			default:
				return t, nil
			}
		}
	}
	return time.Time{}, errTime
}

// UnixTime returns the time that n is in seconds or else in milliseconds. ok is false unless that is between
// September 2001 and a year after now. Other numbers, such as 20260131 or 2026013112, are probably no Unix time.
func UnixTime(n int64, now time.Time) (_ time.Time, ok bool) {
	const firstSecond = 1_000_000_000
	lastSecond := now.AddDate(1, 0, 0).Unix()
	if n >= firstSecond && n <= lastSecond {
		return time.Unix(n, 0), true
	}
	return time.UnixMilli(n), n/1000 >= firstSecond && n/1000 <= lastSecond
}
