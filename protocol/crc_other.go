//go:build !amd64

package protocol

// checksumBlocks leaves all to hash/crc32.
func checksumBlocks(b []byte) (crc uint32, rest []byte) { return 0, b }
