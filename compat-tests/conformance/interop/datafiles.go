package interop

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// readFiles returns the contents of the data files that keep selects, keyed by path. The server
// must be stopped.
func (n *node) readFiles(keep func(path string) bool) map[string][]byte {
	n.t.Helper()
	out := map[string][]byte{}
	for _, dir := range n.logDirs {
		err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() || !keep(path) {
				return err
			}
			data, err := os.ReadFile(path)
			out[path] = data
			return err
		})
		require.NoError(n.t, err)
	}
	return out
}

// fingerprintFiles returns the mode, modification time and hash of every entry in the log
// directories. It skips .lock files, which a starting server creates and Kafka removes on exit.
func (n *node) fingerprintFiles() map[string]string {
	n.t.Helper()
	out := map[string]string{}
	for _, dir := range n.logDirs {
		err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || path == dir || e.Name() == ".lock" {
				return err
			}
			info, err := e.Info()
			if err != nil {
				return err
			}
			out[path] = info.Mode().String() + info.ModTime().String()
			if e.IsDir() {
				return nil
			}
			data, err := os.ReadFile(path)
			sum := sha256.Sum256(data)
			out[path] += string(sum[:])
			return err
		})
		require.NoError(n.t, err)
	}
	return out
}

// isAppendOnlyFile reports whether path is a log segment or leader epoch checkpoint that the test
// neither deletes nor compacts.
func isAppendOnlyFile(path string) bool {
	dir := filepath.Base(filepath.Dir(path))
	if strings.HasSuffix(dir, "-delete") || strings.HasPrefix(dir, "dropped") || strings.HasPrefix(dir, "compacted") {
		return false
	}
	// The metadata log's leader epoch checkpoint is not append-only: a snapshot advances the log
	// start offset, which removes old epochs.
	if dir == "__cluster_metadata-0" {
		return strings.HasSuffix(path, ".log")
	}
	return strings.HasSuffix(path, ".log") || filepath.Base(path) == "leader-epoch-checkpoint"
}

// requireOnlyAppended checks that every file in before is a prefix of the same file in after.
func requireOnlyAppended(t *testing.T, before, after map[string][]byte) {
	t.Helper()
	require.NotEmpty(t, before)
	for path, old := range before {
		now, ok := after[path]
		require.True(t, ok, "%s is missing", path)
		if filepath.Ext(path) != ".log" {
			require.True(t, bytes.HasPrefix(leaderEpochEntries(now, 0), leaderEpochEntries(old, 1)),
				"%s changed from %q to %q", path, old, now)
			continue
		}
		old = trimPartialBatch(old)
		require.True(t, bytes.HasPrefix(now, old), "%s was modified instead of appended to (%d bytes before, %d after)",
			path, len(old), len(now))
	}
}

// trimPartialBatch drops an incomplete trailing batch. A kill can interrupt a write, and log
// recovery then truncates the batch.
func trimPartialBatch(log []byte) []byte {
	const header = 12
	end := 0
	for len(log)-end >= header {
		size := header + int(binary.BigEndian.Uint32(log[end+8:]))
		if size > len(log)-end {
			break
		}
		end += size
	}
	return log[:end]
}

// leaderEpochEntries returns the `epoch startOffset` lines of a checkpoint, without the two header
// lines and the last dropLast entries. The entry of a leader that wrote nothing may be replaced by
// the next leader's.
func leaderEpochEntries(checkpoint []byte, dropLast int) []byte {
	lines := bytes.SplitAfter(checkpoint, []byte("\n"))
	return bytes.Join(lines[min(2, len(lines)):max(2, len(lines)-1-dropLast)], nil)
}
