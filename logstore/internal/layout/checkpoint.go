package layout

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/vfs"
)

// Names of the checkpoint files. The first four are in a log directory and have an offset per partition.
const (
	RecoveryPointFile = "recovery-point-offset-checkpoint" // The first unflushed offset.
	LogStartFile      = "log-start-offset-checkpoint"      // The log start offset; not every log has an entry.
	HighWatermarkFile = "replication-offset-checkpoint"    // The high watermark.
	CleanerFile       = "cleaner-offset-checkpoint"        // The first offset that is not compacted.
	EpochsFile        = "leader-epoch-checkpoint"          // In a partition directory; see package epochs.
)

// ErrMalformedCheckpoint means that a checkpoint file cannot be parsed.
var ErrMalformedCheckpoint = errors.New("malformed checkpoint file")

// ReadOffsets reads an offset checkpoint file. A missing or empty file has no entries. On
// ErrMalformedCheckpoint the caller logs a warning and treats the file as empty.
func ReadOffsets(fsys vfs.FS, path string) (map[TopicPartition]int64, error) {
	offsets, err := ParseFile(fsys, path, parseOffsets)
	if errors.Is(err, fs.ErrNotExist) {
		return map[TopicPartition]int64{}, nil
	}
	return offsets, err
}

func parseOffsets(data []byte) (map[TopicPartition]int64, error) {
	entries, err := ParseCheckpoint(data, 3)
	if err != nil {
		return nil, err
	}
	offsets := make(map[TopicPartition]int64, len(entries))
	for _, entry := range entries {
		partition, partitionErr := strconv.ParseInt(entry[1], 10, 32)
		offset, offsetErr := strconv.ParseInt(entry[2], 10, 64)
		tp := TopicPartition{entry[0], int32(partition)}
		_, duplicate := offsets[tp]
		if partitionErr != nil || offsetErr != nil || duplicate {
			return nil, fmt.Errorf("%w: invalid entry %q", ErrMalformedCheckpoint, strings.Join(entry, " "))
		}
		offsets[tp] = offset
	}
	return offsets, nil
}

// FormatOffsets returns the content of an offset checkpoint, sorted by topic and partition.
func FormatOffsets(offsets map[TopicPartition]int64) []byte {
	tps := slices.SortedFunc(maps.Keys(offsets), func(a, b TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	lines := make([]string, len(tps))
	for i, tp := range tps {
		lines[i] = tp.Topic + " " + strconv.Itoa(int(tp.Partition)) + " " + strconv.FormatInt(offsets[tp], 10)
	}
	return FormatCheckpoint(lines)
}

// FormatCheckpoint returns the content of a checkpoint file with one entry per line.
func FormatCheckpoint(lines []string) []byte {
	var b bytes.Buffer
	b.WriteString("0\n" + strconv.Itoa(len(lines)) + "\n")
	for _, line := range lines {
		b.WriteString(line)
		b.WriteByte('\n')
	}
	return b.Bytes()
}

// ParseCheckpoint splits a checkpoint file into entries with the given number of fields. A blank
// file has no entries. Like Kafka, it rejects an unknown version or a wrong entry count (a trailing
// blank line counts), and returns ErrMalformedCheckpoint.
func ParseCheckpoint(data []byte, fields int) ([][]string, error) {
	text := string(data)
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if version := strings.TrimSpace(lines[0]); version != "0" {
		return nil, fmt.Errorf("%w: unsupported version %q", ErrMalformedCheckpoint, version)
	}
	if len(lines) < 2 {
		return nil, fmt.Errorf("%w: missing entry count", ErrMalformedCheckpoint)
	}
	count, err := strconv.Atoi(strings.TrimSpace(lines[1]))
	if err != nil || count != len(lines)-2 {
		return nil, fmt.Errorf("%w: expected %q entries, found %d", ErrMalformedCheckpoint, lines[1], len(lines)-2)
	}
	entries := make([][]string, 0, count)
	for _, line := range lines[2:] {
		entry := strings.Fields(line)
		if len(entry) != fields {
			return nil, fmt.Errorf("%w: invalid entry %q", ErrMalformedCheckpoint, line)
		}
		entries = append(entries, entry)
	}
	return entries, nil
}
