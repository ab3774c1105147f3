package server

import (
	"io/fs"
	"log/slog"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// limitMemory makes Go's collector respect the memory that a container or a unit of systemd may use, unless GOMEMLIMIT says otherwise.
// (The limit of open files needs nothing: Go raises it to the hard one when a program starts.)
func limitMemory(log *slog.Logger) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	if limit, from := memoryLimit(os.DirFS("/")); limit > 0 {
		debug.SetMemoryLimit(limit)
		log.Debug("memory limit", "bytes", limit, "from", from)
	}
}

// memoryLimit is nine tenths of the least limit of the process's control group and those above it, and the file that has it; 0 where
// there is none. root is the machine's file system.
func memoryLimit(root fs.FS) (limit int64, from string) {
	own, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(own)) { // number:controllers:group, without controllers in version 2
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		groups, file := "sys/fs/cgroup", "memory.max"
		if fields[1] != "" {
			groups, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
			if !slices.Contains(strings.Split(fields[1], ","), "memory") {
				continue
			}
		}
		// Up to the root: a container may see its own group there, whatever the line says.
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			name := path.Join(groups, group, file)
			if n := bytesIn(root, name); n > 0 && (limit == 0 || n < limit) {
				limit, from = n, "/"+name
			}
			if group == "/" {
				break
			}
		}
	}
	return limit / 10 * 9, from
}

// bytesIn is the limit that a file has; 0 for none: "max", version 1's number near 2^63, or no file.
func bytesIn(root fs.FS, name string) int64 {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil || n > 1<<50 {
		return 0
	}
	return n
}
