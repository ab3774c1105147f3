package network

import "minikafka/internal/vfs"

// FileDescriptorLimits splits what the process may open: segment files and connections each have their share, so that
// neither takes the other's, and an eighth is left for everything else. A broker that could not open its logs
// any more because clients connected would have to stop.
func FileDescriptorLimits() (files, connections int) {
	const mostFiles = 8192
	limit := vfs.MostDescriptors()
	files = min(limit/2, mostFiles)
	return files, limit - files - limit/8
}
