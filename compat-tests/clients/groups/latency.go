package groups

import (
	"fmt"
	"slices"
	"time"
)

// formatLatencies formats the median and maximum of times.
func formatLatencies(times []time.Duration) string {
	s := slices.Clone(times)
	slices.Sort(s)
	return fmt.Sprintf("p50 %v max %v", s[len(s)/2], s[len(s)-1])
}
