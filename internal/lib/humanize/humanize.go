// Package humanize formats sizes and lists of IDs for messages, logs and tables. Package
// internal/cli/kafkatools does not use it, because its output follows Apache Kafka's tools.
package humanize

import (
	"fmt"
	"strconv"
	"strings"
)

// Bytes formats a size with a decimal unit, such as "999 B" or "1.5 MB". It returns "?" if n is
// negative, which means unknown.
func Bytes(n int64) string {
	switch {
	case n < 0:
		return "?"
	case n < 1000:
		return fmt.Sprintf("%d B", n)
	}
	const prefixes = "kMGT"
	value := float64(n) / 1000
	prefix := 0
	// 999.95 and above would be rounded to "1000.0".
	for value >= 999.95 && prefix < len(prefixes)-1 {
		value /= 1000
		prefix++
	}
	return fmt.Sprintf("%.1f %cB", value, prefixes[prefix])
}

// IDs returns the decimal IDs joined by separator, or "" if there are none.
func IDs[T ~int | ~int32](ids []T, separator string) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = strconv.Itoa(int(id))
	}
	return strings.Join(texts, separator)
}

// IDSeries formats IDs for use in a sentence: "1", "1 and 2" or "1, 2 and 3".
func IDSeries(ids []int32) string {
	last := len(ids) - 1
	if last < 1 {
		return IDs(ids, "")
	}
	return IDs(ids[:last], ", ") + " and " + IDs(ids[last:], "")
}
