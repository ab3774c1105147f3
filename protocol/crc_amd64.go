package protocol

import "golang.org/x/sys/cpu"

const (
	crcBlockSize = 256 // Bytes that foldBlocks processes per iteration.
	// minFoldBytes is the input size at which foldBlocks becomes faster than hash/crc32.
	minFoldBytes = 4 * crcBlockSize
)

//nolint:gochecknoglobals // CPU features are constant
var cpuSupportsCRCFolding = cpu.X86.HasSSE42 && cpu.X86.HasAVX2 && hasVPCLMULQDQ()

// checksumBlocks returns the CRC-32C of a prefix of b and the unprocessed remainder.
func checksumBlocks(b []byte) (crc uint32, rest []byte) {
	if len(b) < minFoldBytes || !cpuSupportsCRCFolding {
		return 0, b
	}
	blocks := len(b) / crcBlockSize
	return foldBlocks(&b[0], blocks), b[blocks*crcBlockSize:]
}

// foldBlocks returns the CRC-32C of blocks × crcBlockSize bytes at p. blocks must be at least 1.
//
//go:noescape
func foldBlocks(p *byte, blocks int) uint32

// hasVPCLMULQDQ queries CPUID and requires a CPU with AVX2. Package cpu reports this feature only
// for CPUs with AVX-512.
func hasVPCLMULQDQ() bool
