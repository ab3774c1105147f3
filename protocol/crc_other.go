//go:build !amd64

package protocol

// checksumBlocks has no assembly implementation on this architecture, so hash/crc32 processes all
// of b.
func checksumBlocks(b []byte) (crc uint32, rest []byte) { return 0, b }
