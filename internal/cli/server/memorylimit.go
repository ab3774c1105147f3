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

	"minikafka/internal/lib/membudget"
	"minikafka/protocol"
)

// applyCgroupMemoryLimit derives the Go runtime's soft memory limit from the cgroup limit of the
// container or systemd unit, unless GOMEMLIMIT is set. That limit is the node's memory budget.
// The open file limit needs no such handling: Go raises it to the hard limit at startup.
func applyCgroupMemoryLimit(log *slog.Logger) {
	if os.Getenv("GOMEMLIMIT") == "" {
		if limit, source := cgroupMemoryLimit(os.DirFS("/")); limit > 0 {
			debug.SetMemoryLimit(limit)
			log.Debug("set Go memory limit from cgroup", "bytes", limit, "from", source)
		}
	}
	if budget := membudget.Current(); budget > 0 {
		protocol.LimitDecompression(budget.Share(membudget.Decompression))
	}
}

// nonHeapBytes is the memory that the Go runtime's limit does not cover: about 30 MiB of the executable's
// pages, and the allocations during a garbage collection on a loaded host, which were up to 10 MiB.
const nonHeapBytes = 48 << 20

// cgroupMemoryLimit returns 90% of the lowest memory limit, in bytes, among the process's cgroup
// and its ancestors, and the file that sets it. It returns 0 if there is no limit. root is the root
// file system. Of a small limit it leaves nonHeapBytes, but at most a quarter.
func cgroupMemoryLimit(root fs.FS) (limit int64, source string) {
	cgroups, _ := fs.ReadFile(root, "proc/self/cgroup")
	// id:controllers:path; controllers is empty in cgroup v2.
	for line := range strings.Lines(string(cgroups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		mountPoint := "sys/fs/cgroup"
		file := "memory.max"
		if fields[1] != "" {
			mountPoint = "sys/fs/cgroup/memory"
			file = "memory.limit_in_bytes"
			if !slices.Contains(strings.Split(fields[1], ","), "memory") {
				continue
			}
		}
		// Walk up to the root, where a container's cgroup may be mounted regardless of the listed
		// path.
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			name := path.Join(mountPoint, group, file)
			n := readCgroupLimit(root, name)
			isLowest := limit == 0 || n < limit
			if n > 0 && isLowest {
				limit, source = n, "/"+name
			}
			if group == "/" {
				break
			}
		}
	}
	return min(limit/10*9, max(limit-nonHeapBytes, limit/4*3)), source
}

// readCgroupLimit returns the byte limit in a cgroup file, or 0 if the file is missing or means
// unlimited ("max" in v2, a value near 2^63 in v1).
func readCgroupLimit(root fs.FS, name string) int64 {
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
