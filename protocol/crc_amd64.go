package protocol

import "golang.org/x/sys/cpu"

const (
	crcBlock = 256 // bytes that foldBlocks takes in one step
	// foldFrom so many bytes on foldBlocks is faster than hash/crc32.
	foldFrom = 4 * crcBlock
)

var canFold = cpu.X86.HasSSE42 && cpu.X86.HasAVX2 && hasVPCLMULQDQ() //nolint:gochecknoglobals // a fact of the machine

// checksumBlocks is the CRC-32C of b without rest.
func checksumBlocks(b []byte) (crc uint32, rest []byte) {
	if len(b) < foldFrom || !canFold {
		return 0, b
	}
	blocks := len(b) / crcBlock
	return foldBlocks(&b[0], blocks), b[blocks*crcBlock:]
}

// foldBlocks is the CRC-32C of so many blocks, at least one.
//
//go:noescape
func foldBlocks(p *byte, blocks int) uint32

// hasVPCLMULQDQ asks a processor that has AVX2. Package cpu knows the answer only for those with AVX-512.
func hasVPCLMULQDQ() bool
