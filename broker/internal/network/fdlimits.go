package network

import "minikafka/internal/lib/vfs"

// FileDescriptorLimits divides the process's file descriptor limit between segment files and
// connections, leaving an eighth for other uses. Without separate limits, a flood of connections
// could prevent the broker from opening its logs and force it to stop.
func FileDescriptorLimits() (files, connections int) {
	const maxSegmentFiles = 8192
	limit := vfs.MaxOpenFiles()
	// Segment files are reopened on demand, so above a few thousand, connections get the larger part.
	files = min(limit/2, max(limit/4, maxSegmentFiles/2), maxSegmentFiles)
	return files, limit - files - limit/8
}
