package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// syncFileSystem writes the dirty pages of the file system that holds dir.
func syncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Syncfs(int(f.Fd())); err != nil {
		return fmt.Errorf("syncing the file system of %s: %w", dir, err)
	}
	return nil
}

// completedWrites returns the number of write operations that the disk under dir has completed, for all processes.
// It syncs first, so that deferred writes count too. ok is false if the file system has no block device.
func completedWrites(dir string) (count float64, ok bool) {
	var stat unix.Stat_t
	if syncFileSystem(dir) != nil || unix.Stat(dir, &stat) != nil {
		return 0, false
	}
	table, err := os.ReadFile("/proc/diskstats")
	if err != nil {
		return 0, false
	}
	return parseCompletedWrites(string(table), unix.Major(stat.Dev), unix.Minor(stat.Dev))
}

// parseCompletedWrites finds a device's counter in the text of /proc/diskstats.
func parseCompletedWrites(table string, major, minor uint32) (count float64, ok bool) {
	const writesCompleted = 7 // Index among the fields of a line.
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) > writesCompleted && fields[0] == fmt.Sprint(major) && fields[1] == fmt.Sprint(minor) {
			count, err := strconv.ParseFloat(fields[writesCompleted], 64)
			return count, err == nil
		}
	}
	return 0, false
}
