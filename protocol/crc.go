package protocol

import "hash/crc32"

// castagnoli selects hash/crc32's hardware path.
var castagnoli = crc32.MakeTable(crc32.Castagnoli) //nolint:gochecknoglobals // a constant table

// checksum returns the CRC-32C of b. Every replica checksums every byte, which makes this the
// largest user-space CPU cost.
func checksum(b []byte) uint32 {
	crc, rest := checksumBlocks(b)
	return crc32.Update(crc, castagnoli, rest)
}
