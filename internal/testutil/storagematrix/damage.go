package storagematrix

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/topics"
)

// This file holds the two storage axes of the fault matrix: the files of a node and their damages.

const manifestName = "09223372036854775807.manifest.deleted"

// reserveKind is the prefix of the reserve files.
const reserveKind = ".reserve"

// knownKinds returns the kinds of files in a scope. Numbered files are identified by their suffix. A
// file of another kind fails the matrix, so that a new kind of file cannot escape it.
func knownKinds(scope string) []string {
	partition := []string{
		".index", ".log", ".snapshot", ".timeindex", ".txnindex", "leader-epoch-checkpoint", manifestName,
		"partition.metadata",
	}
	switch scope {
	case "root":
		return []string{
			".incarnation", journalKind, ".kafka_cleanshutdown", ".lock", ".probe", reserveKind, ".running",
			"bootstrap.checkpoint", "cleaner-offset-checkpoint", "log-start-offset-checkpoint", "meta.properties",
			"meta.properties.copy", "recovery-point-offset-checkpoint", "replication-offset-checkpoint",
		}
	case "partition":
		return partition
	}
	return append(partition, ".checkpoint", ".raft", "high-watermark", "quorum-state")
}

// fileGroup names the files of one kind and segment position, such as "partition/.log/first". The
// matrix damages a group's file in all partitions at once.
type fileGroup string

// The groups that an operator deletes to free space.
const (
	groupDirectory   fileGroup = "partition/directory"
	groupAllLogs     fileGroup = "partition/all-logs"
	groupOldSegments fileGroup = "partition/old-segments" // The two oldest, with their indexes.
)

// isMetadata reports whether the files are in the metadata log of a voter.
func (g fileGroup) isMetadata() bool { return strings.HasPrefix(string(g), "metadata/") }

// kind returns the group without its segment position.
func (g fileGroup) kind() string {
	parts := strings.Split(string(g), "/")
	return parts[0] + "/" + parts[1]
}

// listFiles groups the files in a stopped node's directory. The paths are relative to dir. The
// metadata log of a broker-only node has the scope "observer".
func listFiles(t *testing.T, dir string, isVoter bool) map[fileGroup][]string {
	t.Helper()
	groups := map[fileGroup][]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || isTemporary(e.Name()) {
			return err
		}
		scope := "partition"
		switch filepath.Dir(path) {
		case ".":
			scope = "root"
		case topics.ClusterMetadataDir:
			if scope = "observer"; isVoter {
				scope = "metadata"
			}
		}
		kind, position := e.Name(), ""
		if strings.HasPrefix(kind, reserveKind) {
			kind = reserveKind
		} else if strings.HasPrefix(kind, journalKind) {
			kind = journalKind
		} else if kind[0] == '0' && kind != manifestName {
			kind = filepath.Ext(kind)
			position = segmentPosition(t, filepath.Join(dir, path))
		}
		require.Contains(t, knownKinds(scope), kind, "%s is of an unknown kind; add it to the matrix", path)
		if position != "skip" {
			group := fileGroup(strings.TrimSuffix(scope+"/"+kind+"/"+position, "/"))
			groups[group] = append(groups[group], path)
		}
		if scope == "partition" && kind == ".log" {
			groups[groupAllLogs] = append(groups[groupAllLogs], path)
		}
		return nil
	}))
	for _, path := range groups["partition/.log/last"] {
		groups[groupDirectory] = append(groups[groupDirectory], filepath.Dir(path))
	}
	for _, path := range slices.Concat(groups["partition/.log/first"], groups["partition/.log/middle"]) {
		files, _ := fs.Glob(os.DirFS(dir), strings.TrimSuffix(path, "log")+"*index") // The pattern is valid.
		groups[groupOldSegments] = slices.Concat(groups[groupOldSegments], files, []string{path})
	}
	return groups
}

// isTemporary reports whether startup deletes or overwrites the file without reading it.
func isTemporary(name string) bool {
	return strings.HasSuffix(name, ".tmp") ||
		name[0] == '0' && strings.HasSuffix(name, ".deleted") && name != manifestName
}

// segmentPosition returns first, middle or last for a file among those with its suffix, and "skip"
// for further middle files.
func segmentPosition(t *testing.T, path string) string {
	t.Helper()
	names, err := fs.Glob(os.DirFS(filepath.Dir(path)), "*"+filepath.Ext(path))
	require.NoError(t, err)
	switch slices.Index(names, filepath.Base(path)) {
	case len(names) - 1:
		return "last"
	case 0:
		return "first"
	case 1:
		return "middle"
	}
	return "skip"
}

// damage is one way to damage a file.
type damage struct {
	name string
	// edit returns the damaged contents. stale is an earlier version of the file, or nil. edit is nil
	// for a damage that does not rewrite the file.
	edit func(path string, data, stale []byte) []byte
}

const (
	damageDeleted   = "deleted"
	damageReadError = "read-error"
)

func (g fileGroup) damages() []damage {
	if g == groupDirectory || g == groupAllLogs || g == groupOldSegments {
		return []damage{{name: damageDeleted}}
	}
	return []damage{
		{name: damageDeleted},
		{"emptied", func(string, []byte, []byte) []byte { return nil }},
		{"truncated", func(_ string, data, _ []byte) []byte { return data[:len(data)/2] }},
		// A segment loses its last batch, which leaves no invalid byte.
		{"shortened", func(path string, data, _ []byte) []byte {
			if filepath.Ext(path) == ".log" {
				return data[:lastBatchPosition(data)]
			}
			return data[:max(len(data)-1, 0)]
		}},
		{"zeroed", func(_ string, data, _ []byte) []byte { return make([]byte, len(data)) }},
		// In a segment, byte 7 is part of the first base offset, which no checksum covers.
		{"flip-start", func(_ string, data, _ []byte) []byte { return flipBit(data, 7) }},
		{"flip-middle", func(_ string, data, _ []byte) []byte { return flipBit(data, len(data)/2) }},
		{"flip-end", func(path string, data, _ []byte) []byte {
			if filepath.Ext(path) == ".log" {
				return flipBit(data, lastBatchPosition(data)+6)
			}
			return flipBit(data, len(data)-2)
		}},
		{"stale", func(_ string, data, stale []byte) []byte {
			if stale == nil {
				return data
			}
			return stale
		}},
		{name: damageReadError},
	}
}

// flipBit flips the lowest bit of one byte, which turns a digit into another digit.
func flipBit(data []byte, position int) []byte {
	data = bytes.Clone(data)
	if 0 <= position && position < len(data) {
		data[position] ^= 1
	}
	return data
}

func lastBatchPosition(segment []byte) (last int) {
	for next := 0; next+12 <= len(segment); next += 12 + int(binary.BigEndian.Uint32(segment[next+8:])) {
		last = next
	}
	return last
}

// apply damages a file and reports whether that changed anything.
func (d damage) apply(t *testing.T, path string, stale []byte) bool {
	t.Helper()
	switch d.name {
	case damageNone:
		return true
	case damageDeleted:
		require.NoError(t, os.RemoveAll(path))
		return true
	}
	data, err := os.ReadFile(filepath.Clean(path))
	require.NoError(t, err)
	if strings.HasPrefix(filepath.Base(path), journalKind) {
		data = journalFrames(data)
	}
	damaged := d.edit(path, data, stale)
	require.NoError(t, os.WriteFile(path, damaged, 0o600))
	return !bytes.Equal(data, damaged)
}

// readFiles returns the contents of a running node's files by relative path.
func readFiles(dir string) map[string][]byte {
	files := map[string][]byte{}
	// Files can disappear during the walk. They have no stale version.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, _ error) error {
		if data, err := fs.ReadFile(os.DirFS(dir), path); err == nil {
			files[path] = data
		}
		return nil
	})
	return files
}
