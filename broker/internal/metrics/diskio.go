package metrics

import (
	"os"
	"strconv"
	"strings"
)

// diskBytes writes a line of /proc/self/io: what the process had disks read or write, as Linux counts it. Elsewhere there is none.
func diskBytes(line string) func(*scrape) {
	return func(s *scrape) {
		text, err := os.ReadFile("/proc/self/io")
		if err != nil {
			return
		}
		for l := range strings.Lines(string(text)) {
			if value, ok := strings.CutPrefix(l, line+": "); ok {
				if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil {
					s.add(" ", n)
				}
			}
		}
	}
}
