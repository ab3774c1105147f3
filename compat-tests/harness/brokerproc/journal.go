package brokerproc

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// HasJournaled reports whether the broker that uses logDir has committed records of a partition, such as "orders-0",
// through its journal since it started.
func HasJournaled(logDir, partition string) bool {
	journal, err := os.ReadFile(filepath.Join(logDir, ".journal"))
	return err == nil && bytes.Contains(journal, []byte(partition))
}

// JournalReplays returns the number of starts at which the node has written journal entries to segments.
func (b *Broker) JournalReplays() int { return strings.Count(b.Log(), `msg="replayed the journal"`) }

// SegmentsEnd returns the offset after the last complete batch in the segments of a partition directory, which must
// have a segment. It verifies no checksum, so the result can only be too high.
func SegmentsEnd(dir string) (end int64, err error) {
	segments, _ := filepath.Glob(filepath.Join(dir, "*.log")) // The pattern is valid.
	last := slices.Max(segments)
	data, err := os.ReadFile(last)
	if err != nil {
		return 0, err
	}
	end, err = strconv.ParseInt(strings.TrimSuffix(filepath.Base(last), ".log"), 10, 64)
	const lengthAt, prefixSize, lastOffsetDeltaAt, headerSize = 8, 12, 23, 61
	for len(data) >= headerSize {
		size := prefixSize + int(binary.BigEndian.Uint32(data[lengthAt:]))
		if size < headerSize || size > len(data) {
			break
		}
		end = int64(binary.BigEndian.Uint64(data)) + int64(binary.BigEndian.Uint32(data[lastOffsetDeltaAt:])) + 1
		data = data[size:]
	}
	return end, err
}
