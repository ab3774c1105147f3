package admin

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// ExpandUnit converts a value with a unit to milliseconds for *.ms configs, and to bytes for
// *.bytes configs and *_byte_rate quotas. Other values are returned unchanged.
func ExpandUnit(name, value string) string {
	if d, ok := ParseDuration(value); ok && strings.HasSuffix(name, ".ms") {
		return strconv.FormatInt(d.Milliseconds(), 10)
	}
	if strings.HasSuffix(name, ".bytes") || strings.HasSuffix(name, "_byte_rate") {
		return ExpandSizeUnit(value)
	}
	return value
}

// ParseDuration is like time.ParseDuration, but also accepts days, as in "7d".
func ParseDuration(text string) (time.Duration, bool) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		n, err := strconv.ParseFloat(days, 64)
		return time.Duration(n * float64(24*time.Hour)), err == nil && n <= math.MaxInt64/float64(24*time.Hour)
	}
	d, err := time.ParseDuration(text)
	return d, err == nil && text != "0" // A number without a unit is not treated as a duration.
}

// ExpandSizeUnit converts a size such as "64MB" or "1GiB" to bytes. Other text is returned unchanged.
func ExpandSizeUnit(text string) string {
	digits := strings.TrimRight(text, "kKMGTiB")
	unit := map[string]int64{
		"kB":  1e3,
		"KB":  1e3,
		"MB":  1e6,
		"GB":  1e9,
		"TB":  1e12,
		"KiB": 1 << 10,
		"MiB": 1 << 20,
		"GiB": 1 << 30,
		"TiB": 1 << 40,
	}[text[len(digits):]]
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || unit == 0 || n > math.MaxInt64/unit {
		return text // Leave validation of the value to the broker.
	}
	return strconv.FormatInt(n*unit, 10)
}
