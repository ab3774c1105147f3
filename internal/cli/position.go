package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/admin"
)

// parsePosition converts an --offset or --to value to the syntax of admin.Cluster.SeekOffsets.
func parsePosition(text string) (string, error) {
	since, isTime := strings.CutPrefix(text, "@")
	if !isTime {
		if known, ok := map[string]string{
			"earliest":  "oldest",
			"latest":    "newest",
			"start":     "oldest",
			"beginning": "oldest",
			"end":       "newest",
		}[text]; ok {
			return known, nil
		}
		if _, err := strconv.ParseInt(text, 10, 64); err == nil {
			return text, nil
		}
	} else if ago, ok := admin.ParseDuration(strings.TrimPrefix(since, "-")); ok {
		return time.Now().Add(-ago).UTC().Format(time.RFC3339Nano), nil
	} else if ms, err := strconv.ParseInt(since, 10, 64); err == nil {
		if year := time.UnixMilli(ms).UTC().Year(); year < 1 || year > 9999 {
			return "", fmt.Errorf("%q: a number after @ must be a time in milliseconds since 1970", text)
		}
		return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano), nil
	} else {
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
			if timestamp, err := time.ParseInLocation(layout, since, time.Local); err == nil {
				return timestamp.UTC().Format(time.RFC3339Nano), nil
			}
		}
	}
	return "", fmt.Errorf(
		"%q: must be earliest, latest, an offset, -N for the last N records, or a time such as @15m or @2026-01-31T12:00:00Z",
		text)
}
