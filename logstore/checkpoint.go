package logstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/vfs"
)

// Checkpoint files use Kafka's CheckpointFile text format: a version line ("0"), a line with the
// entry count, and one line of space-separated fields per entry. They are replaced with
// WriteAtomic.
//
//	recovery-point-offset-checkpoint     topic partition offset    first unflushed offset
//	log-start-offset-checkpoint          topic partition offset    see Log.addCheckpointEntry
//	replication-offset-checkpoint        topic partition offset    high watermark
//	cleaner-offset-checkpoint            topic partition offset    first dirty offset
//	<partition>/leader-epoch-checkpoint  epoch startOffset
const (
	recoveryPointFile = "recovery-point-offset-checkpoint"
	logStartFile      = "log-start-offset-checkpoint"
	highWatermarkFile = "replication-offset-checkpoint"
	cleanerFile       = "cleaner-offset-checkpoint"
	epochsFile        = "leader-epoch-checkpoint"
)

// errMalformedCheckpoint means that a checkpoint file cannot be parsed.
var errMalformedCheckpoint = errors.New("malformed checkpoint file")

// parseFile reads and parses a small file. It adds the path to an error of parse.
func parseFile[T any](fsys vfs.FS, path string, parse func([]byte) (T, error)) (value T, err error) {
	data, err := fsys.ReadFile(path)
	if err != nil {
		return value, err
	}
	parsed, err := parse(data)
	if err != nil {
		return value, fmt.Errorf("%s: %w", path, err)
	}
	return parsed, nil
}

// readOffsets reads an offset checkpoint file. A missing or empty file has no entries. On
// errMalformedCheckpoint the caller logs a warning and treats the file as empty.
func readOffsets(fsys vfs.FS, path string) (map[TopicPartition]int64, error) {
	offsets, err := parseFile(fsys, path, parseOffsets)
	if errors.Is(err, fs.ErrNotExist) {
		return map[TopicPartition]int64{}, nil
	}
	return offsets, err
}

func parseOffsets(data []byte) (map[TopicPartition]int64, error) {
	entries, err := parseCheckpoint(data, 3)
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
			return nil, fmt.Errorf("%w: invalid entry %q", errMalformedCheckpoint, strings.Join(entry, " "))
		}
		offsets[tp] = offset
	}
	return offsets, nil
}

// writeOffsets replaces an offset checkpoint, sorted by topic and partition.
func writeOffsets(fsys vfs.FS, path string, offsets map[TopicPartition]int64) error {
	return WriteAtomic(fsys, path, formatOffsets(offsets))
}

func formatOffsets(offsets map[TopicPartition]int64) []byte {
	tps := slices.SortedFunc(maps.Keys(offsets), func(a, b TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	lines := make([]string, len(tps))
	for i, tp := range tps {
		lines[i] = tp.Topic + " " + strconv.Itoa(int(tp.Partition)) + " " + strconv.FormatInt(offsets[tp], 10)
	}
	return formatCheckpoint(lines)
}

func formatCheckpoint(lines []string) []byte {
	var b bytes.Buffer
	b.WriteString("0\n" + strconv.Itoa(len(lines)) + "\n")
	for _, line := range lines {
		b.WriteString(line)
		b.WriteByte('\n')
	}
	return b.Bytes()
}

// parseCheckpoint splits a checkpoint file into entries with the given number of fields. A blank
// file has no entries. Like Kafka, it rejects an unknown version or a wrong entry count (a trailing
// blank line counts), and returns errMalformedCheckpoint.
func parseCheckpoint(data []byte, fields int) ([][]string, error) {
	text := string(data)
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if version := strings.TrimSpace(lines[0]); version != "0" {
		return nil, fmt.Errorf("%w: unsupported version %q", errMalformedCheckpoint, version)
	}
	if len(lines) < 2 {
		return nil, fmt.Errorf("%w: missing entry count", errMalformedCheckpoint)
	}
	count, err := strconv.Atoi(strings.TrimSpace(lines[1]))
	if err != nil || count != len(lines)-2 {
		return nil, fmt.Errorf("%w: expected %q entries, found %d", errMalformedCheckpoint, lines[1], len(lines)-2)
	}
	entries := make([][]string, 0, count)
	for _, line := range lines[2:] {
		entry := strings.Fields(line)
		if len(entry) != fields {
			return nil, fmt.Errorf("%w: invalid entry %q", errMalformedCheckpoint, line)
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

// WriteAtomic replaces a file atomically: it writes and syncs <path>.tmp, renames it, and syncs the
// directory. The new content is durable on success.
func WriteAtomic(fsys vfs.FS, path string, data []byte) error {
	tmp := path + ".tmp"
	if err := writeInPlace(fsys, tmp, data, true); err != nil {
		return err
	}
	if err := fsys.Rename(tmp, path); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// writeAt writes data at position in an existing file.
func writeAt(fsys vfs.FS, path string, data []byte, position int64) error {
	if len(data) == 0 {
		return nil
	}
	f, err := fsys.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, position)
	return errors.Join(err, f.Close())
}

// overwriteFile replaces a file's content without truncating it first. If the process is killed
// while writing a grown index, the existing entries stay intact.
func overwriteFile(fsys vfs.FS, path string, data []byte, sync bool) error {
	return replaceContent(fsys, path, data, sync, false)
}

func replaceContent(fsys vfs.FS, path string, data []byte, sync, truncateFirst bool) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	err = writeContent(f, data, sync, truncateFirst)
	return errors.Join(err, f.Close())
}

// writeContent implements replaceContent for the open file.
func writeContent(f vfs.File, data []byte, sync, truncateFirst bool) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	if size > 0 && truncateFirst {
		if err := f.Truncate(0); err != nil {
			return err
		}
		size = 0
	}
	if len(data) > 0 {
		if _, err := f.WriteAt(data, 0); err != nil {
			return err
		}
	}
	if size > int64(len(data)) {
		if err := f.Truncate(int64(len(data))); err != nil {
			return err
		}
	}
	if sync {
		return f.Sync()
	}
	return nil
}

// writeInPlace truncates and rewrites a file. It skips truncation for a new or empty file, because
// ext4 flushes truncated files on close, which slows shutdown with thousands of logs.
func writeInPlace(fsys vfs.FS, path string, data []byte, sync bool) error {
	return replaceContent(fsys, path, data, sync, true)
}
