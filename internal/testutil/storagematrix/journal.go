package storagematrix

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/spec/health"
)

// The files of a log directory's journal (ADR 0058) matter only after a power failure. Their cells therefore run in
// durable mode, and their crash also removes the records that only the journal has made durable.

const (
	journalKind        = ".journal"
	journalMarkerKind  = "journal-marker"
	invalidJournalKind = "journal.invalid.lost"

	groupJournal        fileGroup = "root/" + journalKind
	groupJournalMarker  fileGroup = "partition/" + journalMarkerKind
	groupInvalidJournal fileGroup = "root/" + invalidJournalKind
)

func journalGroups() []fileGroup {
	return []fileGroup{groupJournal, groupJournalMarker, groupInvalidJournal}
}

func (c cell) usesJournal() bool { return slices.Contains(journalGroups(), c.group) && !c.isKafka }

// losesAllJournals reports whether the cell can destroy every copy of the last records.
func (c cell) losesAllJournals() bool {
	return c.usesJournal() && c.crash && c.role == roleAll && c.group != groupInvalidJournal
}

// leavesNoTrace reports whether the damage looks like a torn write or a truncation. Only the high watermark
// checkpoint then shows the loss.
func (c cell) leavesNoTrace() bool {
	return c.group == groupJournalMarker || c.damage.name == "stale" || c.damage.name == "flip-end"
}

func journaledTopics() []string { return []string{plainTopic, compactedTopic, trimmedTopic} }

// createJournals flushes many partitions at once, until each node to be damaged has a journal with a ring.
func (s *scenario) createJournals() {
	const name, count = "concurrent", 8
	client := s.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	_, err := kadm.NewClient(client).CreateTopic(s.context(), count, int16(len(s.nodes)),
		map[string]*string{"segment.ms": new("600000")}, name)
	require.NoError(s.t, err)
	s.eventually("creating the journals", func(ctx context.Context) error {
		var records []*kgo.Record
		for i := range int32(count) {
			records = append(records, &kgo.Record{Topic: name, Partition: i})
		}
		err := client.ProduceSync(ctx, records...).FirstErr()
		for _, id := range s.damagedNodes() {
			if info, _ := os.Stat(filepath.Join(s.cluster.Dir(id), journalKind)); info == nil || info.Size() < 4096 {
				err = errors.Join(err, fmt.Errorf("node %d has none", id))
			}
		}
		return err
	})
	s.saveStaleFiles()
}

// writeJournalEntries writes the last records, which take several frames.
func (s *scenario) writeJournalEntries() {
	client := s.newClient()
	defer client.Close()
	for range 4 { // The first flush of a log creates its marker, and bypasses the journal.
		s.write(client, time.Now(), journaledTopics()...)
	}
	// With two replicas, min.insync.replicas=1 leaves no eligible peer that would confirm the end of the log.
	if s.crash && s.leavesNoTrace() && (s.role == roleAll || len(s.nodes) == 2) {
		s.awaitCheckpoints()
	}
}

// prepareJournalFiles turns the kill of the node with the directory dir into a power failure. A broker never reads
// a journal that it has set aside, so a copy of the current one serves as such.
func (s *scenario) prepareJournalFiles(dir string) {
	journal, err := fs.ReadFile(os.DirFS(dir), journalKind)
	require.NoError(s.t, err)
	journal = withoutUnusedRing(journalKind, journal)
	if s.group == groupInvalidJournal {
		require.NoError(s.t, os.WriteFile(filepath.Join(dir, "journal-0123456789abcdef.invalid.lost"), journal, 0o600))
	}
	if !s.crash {
		return
	}
	require.NoError(s.t, os.Remove(filepath.Join(dir, ".running")))
	journal = append(journal, 0) // A batch without record headers ends in a zero.
	removed := 0
	for _, topic := range journaledTopics() {
		segments, _ := fs.Glob(os.DirFS(dir), topic+"-0/*.log") // The pattern is valid.
		data, err := fs.ReadFile(os.DirFS(dir), slices.Max(segments))
		require.NoError(s.t, err)
		for ; len(data) > 0 && bytes.Contains(journal, data[lastBatchPosition(data):]); removed++ {
			data = data[:lastBatchPosition(data)]
		}
		require.NoError(s.t, os.Truncate(filepath.Join(dir, slices.Max(segments)), int64(len(data))))
	}
	require.Positive(s.t, removed, "the journal has none of the last records")
}

// withoutUnusedRing returns the contents of a file, and for a journal only the part that has been written.
func withoutUnusedRing(path string, data []byte) []byte {
	if filepath.Base(path) == journalKind {
		return bytes.TrimRight(data, "\x00")
	}
	return data
}

// checkJournalReports fails if a loss is silent, or if one is reported although a copy is known to be complete.
func (s *scenario) checkJournalReports(hasLost bool) {
	switch {
	case !s.usesJournal() || s.withoutSelfRepair:
	case hasLost:
		s.outcome = outcomeUnreported
		s.eventually("waiting for a loss report", s.checkLossIsReported)
	case !s.losesAllJournals():
		s.outcome = outcomeOperator
		s.eventually("waiting for a healthy cluster", s.checkHealthy)
	}
}

func (s *scenario) checkLossIsReported(ctx context.Context) error {
	for _, id := range s.nodes {
		report, err := Health(ctx, s.cluster.Addr(id))
		if err != nil {
			return err
		}
		isLoss := func(p health.Problem) bool { return p.Code == health.RecordsSetAside }
		if slices.ContainsFunc(report.Problems, isLoss) {
			return nil
		}
	}
	return errors.New("no node reports a loss")
}
