package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/lib/units"
	"minikafka/records/recordscan"
)

// parsePosition converts an --offset or --to value to the syntax of admin.Cluster.SeekOffsets.
func parsePosition(text string) (string, error) {
	if timeText, isTime := strings.CutPrefix(text, "@"); isTime {
		t, err := units.ParseTime(timeText, time.Now())
		if err != nil {
			return "", fmt.Errorf("%q: the text after @ %w", text, err)
		}
		return t.UTC().Format(time.RFC3339Nano), nil
	}
	switch text {
	case "earliest", "start", "beginning":
		return recordscan.Earliest, nil
	case "latest", "end":
		return recordscan.Latest, nil
	}
	if _, err := strconv.ParseInt(text, 10, 64); err != nil {
		return "", fmt.Errorf("%q: must be earliest, latest, an offset, -N for the last N records, "+
			"or a time such as @15m or @2026-01-31T12:00:00Z", text)
	}
	return text, nil
}
