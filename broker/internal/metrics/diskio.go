package metrics

import (
	"os"
	"strconv"
	"strings"
)

// procIOCounter returns a collector for a field of /proc/self/io. It writes nothing on systems
// other than Linux.
func procIOCounter(field string) func(*scrape) {
	return func(s *scrape) {
		text, err := os.ReadFile("/proc/self/io")
		if err != nil {
			return
		}
		for l := range strings.Lines(string(text)) {
			if value, ok := strings.CutPrefix(l, field+": "); ok {
				if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil {
					s.writeInt(" ", n)
				}
			}
		}
	}
}
