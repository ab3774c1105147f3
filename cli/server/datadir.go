package server

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// otherImages are where other images keep their data, the directory itself first, then where its volume may be instead:
// Apache Kafka's, Kafka's without a container, Bitnami's.
func otherImages() [][]string {
	return [][]string{{"/tmp/kraft-combined-logs"}, {"/tmp/kafka-logs"}, {"/bitnami/kafka/data", "/bitnami/kafka"}}
}

// dataOfOthers finds the data of somebody who comes from another image: own is empty, and another's directory is formatted or
// a volume. mounts has the lines of /proc/self/mountinfo.
func dataOfOthers(own string, others [][]string, mounts string) (dir string, found bool) {
	if entries, err := os.ReadDir(own); err != nil && !errors.Is(err, fs.ErrNotExist) ||
		slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		return own, false
	}
	for _, places := range others {
		if isFormatted(places[0]) {
			return places[0], true
		}
	}
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line) // the fifth is where it is mounted
		for _, places := range others {
			if len(fields) > 4 && slices.Contains(places, fields[4]) {
				return places[0], true
			}
		}
	}
	return own, false
}
