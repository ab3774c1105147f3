package protocol

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChecksumMatchesStandardLibrary(t *testing.T) {
	data := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	// Test every size below 5000 and sample larger sizes.
	for size := 0; size < len(data)-64; size += 1 + size/5000*1001 {
		b := data[size%61:][:size]
		require.Equal(t, crc32.Checksum(b, castagnoli), checksum(b), "%d bytes", size)
	}
}

func BenchmarkChecksum(b *testing.B) {
	for _, size := range []int{100, 1 << 10, 16 << 10, 1 << 20} {
		data := make([]byte, attributesPos+size)[attributesPos:]
		clear(data) // Touch the pages so that they do not all map to the shared zero page.
		run := func(name string, sum func([]byte) uint32) {
			b.Run(fmt.Sprint(name, "/", size), func(b *testing.B) {
				b.SetBytes(int64(size))
				for b.Loop() {
					sum(data)
				}
			})
		}
		run("ours", checksum)
		run("standard", func(b []byte) uint32 { return crc32.Checksum(b, castagnoli) })
	}
}
