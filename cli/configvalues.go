package cli

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// parseConfigs parses name=value pairs. Values with a unit are converted to milliseconds for *.ms
// configs and to bytes for *.bytes configs.
func parseConfigs(pairs []string) (map[string]*string, error) {
	configValues := map[string]*string{}
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		name = strings.TrimSpace(name)
		if !ok || name == "" {
			return nil, usageError("invalid config %s: must be name=value, such as retention.ms=7d", pair)
		}
		if strings.HasSuffix(name, ".ms") {
			if d, ok := parseDuration(value); ok {
				value = strconv.FormatInt(d.Milliseconds(), 10)
			}
		}
		if strings.HasSuffix(name, ".bytes") {
			value = expandSizeUnit(value)
		}
		configValues[name] = &value
	}
	return configValues, nil
}

// parseDuration is like time.ParseDuration, but also accepts days, as in "7d".
func parseDuration(text string) (time.Duration, bool) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		n, err := strconv.ParseFloat(days, 64)
		return time.Duration(n * float64(24*time.Hour)), err == nil && n <= math.MaxInt64/float64(24*time.Hour)
	}
	d, err := time.ParseDuration(text)
	return d, err == nil && text != "0" // A number without a unit is not treated as a duration.
}

func expandSizeUnit(text string) string {
	digits := strings.TrimRight(text, "kKMGTiB")
	unit := map[string]int64{
		"kB": 1e3, "KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40,
	}[text[len(digits):]]
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || unit == 0 || n > math.MaxInt64/unit {
		return text // Leave validation of the value to the broker.
	}
	return strconv.FormatInt(n*unit, 10)
}
