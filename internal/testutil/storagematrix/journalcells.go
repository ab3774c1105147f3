package storagematrix

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
)

// This file holds the cells of a log directory's journal. Only a power failure makes a node depend on it, so these
// cells have that as a further kind of stop. The rules are:
//
//   - After a kill, or while any replica or its journal is intact, nothing is lost.
//   - Otherwise the logs lose at most the records that only the journal had synced, and stay available.

const (
	// journalKind is the prefix of the journal's two files. They are one kind, because timing decides which is active.
	journalKind            = ".journal"
	groupJournal fileGroup = "root/" + journalKind
	// damageNone is the control of the cells with a power failure.
	damageNone = "none"
)

// journaledTopics returns the topics whose last record is in the journal when its cells stop the nodes.
func journaledTopics() []string { return []string{plainTopic, compactedTopic, trimmedTopic} }

// powerFailureCells returns the cells that damage the journal after a power failure.
func powerFailureCells(top topology) (cells []cell) {
	for _, d := range append(groupJournal.damages(), damage{name: damageNone}) {
		for _, r := range top.roles {
			c := cell{topology: top, group: groupJournal, damage: d, role: r, crash: true, losesPower: true}
			cells = append(cells, c)
		}
	}
	return cells
}

// damagesAllJournaledCopies reports whether the cell may lose the last record of each of journaledTopics.
func (c cell) damagesAllJournaledCopies() bool {
	return c.losesPower && c.role == roleAll && c.damage.name != damageNone
}

// checkJournalOutcome applies the rules to the outcome of a cell of the journal.
func (s *scenario) checkJournalOutcome() {
	allowed := []outcome{outcomeUnchanged, outcomeCorrect}
	if s.damagesAllJournaledCopies() {
		allowed = append(allowed, outcomeLost)
	}
	require.Contains(s.t, allowed, s.outcome)
	require.LessOrEqual(s.t, s.missing, len(journaledTopics()))
}

// writeJournaledRecords writes records that the nodes to be damaged have in their journals and below their checkpointed
// high watermarks. It tries again if a log has synced its own file, or a periodic checkpoint has emptied a journal.
func (s *scenario) writeJournaledRecords() {
	client := s.newClient()
	defer client.Close()
	s.eventually("writing to the journal", func(context.Context) error {
		s.write(client, time.Now(), journaledTopics()...)
		s.awaitCheckpoints()
		for _, id := range s.damagedNodes() {
			if batches := s.journaledLastBatches(id); len(batches) < len(journaledTopics()) {
				return fmt.Errorf("the journal of node %d has only the last batches of %v", id, batches)
			}
		}
		return nil
	})
}

// journaledLastBatches returns the position of each of the last batches of journaledTopics that a node's journal has,
// by the path of its segment.
func (s *scenario) journaledLastBatches(id int) map[string]int {
	dir := os.DirFS(s.cluster.Dir(id))
	read := func(pattern string) (paths []string, contents [][]byte) {
		paths, _ = fs.Glob(dir, pattern) // The pattern is valid.
		for _, path := range paths {
			data, _ := fs.ReadFile(dir, path) // Compaction can remove an older segment.
			contents = append(contents, data)
		}
		return paths, contents
	}
	_, journals := read(journalKind + "*")
	positions := map[string]int{}
	for _, topic := range journaledTopics() {
		paths, segments := read(topic + "-0/*.log")
		last := segments[len(segments)-1]
		position := lastBatchPosition(last)
		hasBatch := func(journal []byte) bool { return bytes.Contains(journal, last[position:]) }
		if len(last) > 0 && slices.ContainsFunc(journals, hasBatch) {
			positions[filepath.Join(s.cluster.Dir(id), paths[len(paths)-1])] = position
		}
	}
	return positions
}

// dropJournaledWrites turns the kill of the nodes to be damaged into a power failure. Their segments lose the last
// batch, and nothing shows that the page cache has survived.
func (s *scenario) dropJournaledWrites() {
	for _, id := range s.damagedNodes() {
		for path, position := range s.journaledLastBatches(id) {
			require.NoError(s.t, os.Truncate(path, int64(position)))
		}
		require.NoError(s.t, os.RemoveAll(filepath.Join(s.cluster.Dir(id), ".running")))
	}
}

// journalFrames returns a journal file without the zeros that follow its frames, where a damage would have no effect.
func journalFrames(file []byte) []byte {
	const headerSize = 16
	end := 0
	for end+headerSize <= len(file) && binary.BigEndian.Uint32(file[end+4:]) > 0 {
		end += headerSize + int(binary.BigEndian.Uint32(file[end+4:]))
	}
	return file[:min(end, len(file))]
}
