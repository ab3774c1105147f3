package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/admin/mirror"
	"minikafka/internal/lib/humanize"
)

func (s *session) printWarnings(warnings []string) {
	for _, w := range warnings {
		s.printf("Warning: %s\n", humanize.Lines(w))
	}
}

// printDefineResult prints the result of create or alter. format receives the mirror's name and the
// source's cluster ID.
func (s *session) printDefineResult(r *mirror.DefineResult, format string) error {
	return s.printResult(r, func() {
		rows := [][]string{{"TOPIC", "SOURCE-TOPIC", "PARTITIONS"}}
		for _, t := range r.Topics {
			rows = append(rows, []string{t.Topic, t.SourceTopic, fmt.Sprint(t.Partitions)})
		}
		if len(r.Topics) > 0 {
			s.printTable(rows...)
			s.printf("\n")
		}
		s.printWarnings(r.Warnings)
		if r.DryRun {
			s.printf("Dry run: the checks passed, and nothing was changed.\n")
		} else {
			s.printf(format, r.Name, r.SourceClusterID)
		}
	})
}

// formatRPO formats an RPO in seconds, or returns "-" if it is nil.
func formatRPO(seconds *float64) string {
	if seconds == nil {
		return "-"
	}
	return time.Duration(*seconds * float64(time.Second)).Round(100 * time.Millisecond).String()
}

func (s *session) printMirrors(list []*mirror.Description) {
	rows := [][]string{{"NAME", "SOURCE", "STATE", "TOPICS", "RPO", "LAG", "FAILED-PARTITIONS", "ERRORS"}}
	for _, d := range list {
		rows = append(rows, []string{d.Name, strings.Join(d.BootstrapServers, ","), d.State, fmt.Sprint(d.TopicCount),
			formatRPO(d.RPOSeconds), formatCount(d.Lag), fmt.Sprint(d.FailedPartitions), fmt.Sprint(len(d.Errors))})
	}
	s.printTable(rows...)
}

// mirrorSummary returns the labeled lines above the topics of a description.
func mirrorSummary(d *mirror.Description) [][]string {
	rpo := "none"
	if d.RPOSeconds != nil {
		rpo = fmt.Sprintf("%s (checkpoint of %s)", formatRPO(d.RPOSeconds), d.CheckpointTime.UTC().Format(time.RFC3339))
	} else if len(d.ChainedTopics) > 0 {
		rpo = "unknown"
	} else if !d.CheckpointTime.IsZero() {
		rpo = "invalid"
	} else if len(d.InitialCopyTopics) > 0 {
		rpo = "none until the first checkpoint, which follows the initial copy of a topic"
	}
	rows := [][]string{
		{"Mirror:", d.Name},
		{"Source:", fmt.Sprintf("%s (cluster %s)", strings.Join(d.BootstrapServers, ","), d.SourceClusterID)},
		{"State:", d.State},
		{"RPO:", rpo},
	}
	add := func(label, value string, show bool) {
		if show {
			rows = append(rows, []string{label, value})
		}
	}
	add("Idle groups:", "offsets of "+d.IdleGroupsTime.UTC().Format(time.RFC3339), !d.IdleGroupsTime.IsZero())
	add("Waiting for:", d.BlockedBy, d.BlockedBy != "")
	add("Lag:", humanize.Count(d.Lag, "offset")+" as of the last fetch", d.Lag >= 0)
	add("Topics:", d.TopicPattern, d.TopicPattern != "")
	add("Exclude:", d.ExcludePattern, d.ExcludePattern != "")
	add("Prefix:", d.Prefix, d.Prefix != "")
	add("Groups:", "none", d.GroupPattern == mirror.NoGroups)
	add("Groups:", d.GroupPattern, d.GroupPattern != "" && d.GroupPattern != mirror.NoGroups)
	add("Skipped groups:", strings.Join(d.ActiveGroups, ", ")+" (they have members or another type in this cluster)",
		len(d.ActiveGroups) > 0)
	add("Delete delay:", formatRPO(&d.DeleteDelaySeconds), d.DeleteDelaySeconds > 0)
	add("ACLs:", "copied", d.ACLs)
	add("Rate limit:", humanize.Bytes(d.BytesPerSecond)+"/s per broker", d.BytesPerSecond > 0)
	return rows
}

func (s *session) printMirror(d *mirror.Description, withPartitions bool) {
	s.printTable(mirrorSummary(d)...)
	topics := [][]string{{"TOPIC", "SOURCE-TOPIC", "STATE", "PARTITIONS", "LAG", "INITIAL-COPY"}}
	partitions := [][]string{{
		"TOPIC", "PARTITION", "LEADER", "LOG-END-OFFSET", "SOURCE-HIGH-WATERMARK", "LAG", "CUT-OFFSET", "STATUS",
	}}
	for i := range d.Topics {
		t := &d.Topics[i]
		progress := "complete"
		if t.InitialCopy && t.Progress == 1 {
			progress = "awaiting checkpoint"
		} else if t.InitialCopy {
			progress = fmt.Sprintf("%d%%", int(100*t.Progress))
		}
		topics = append(topics, []string{
			t.Topic, t.SourceTopic, t.State, fmt.Sprint(len(t.Partitions)), formatCount(t.Lag), progress,
		})
		for _, p := range t.Partitions {
			if status := partitionStatus(p); withPartitions || status != "" || p.CutOffset >= 0 {
				partitions = append(partitions,
					[]string{
						t.Topic, fmt.Sprint(p.Partition), formatCount(int64(p.Leader)), formatCount(p.LogEndOffset),
						formatCount(p.SourceHighWatermark), formatCount(p.Lag),
						strings.Replace(formatCount(p.CutOffset), "?", "-", 1), status,
					})
			}
		}
	}
	for _, rows := range [][][]string{topics, partitions} {
		if len(rows) > 1 {
			s.printf("\n")
			s.printTable(rows...)
		}
	}
	for _, message := range d.SkippedTopics {
		s.printf("\nWarning: %s\n", humanize.Lines(message))
	}
	for _, message := range d.Errors {
		s.printf("\nError: %s\n", humanize.Lines(message))
	}
	for i := range d.Topics {
		if t := &d.Topics[i]; t.Error != "" {
			s.printf("\nError: %s\n", humanize.Lines(strings.TrimSpace(t.Error+"\n"+t.Remedy)))
		}
	}
}

// partitionStatus summarizes what is unusual about a partition, or returns "".
func partitionStatus(p mirror.PartitionDescription) string {
	words := []string{string(p.ErrorCode)}
	if p.ErrorCode == "" && p.Error != "" {
		words = append(words, "retrying")
	}
	if p.Unverified {
		words = append(words, "unverified")
	}
	if p.SkippedOffsets > 0 {
		words = append(words, "skipped "+humanize.Count(p.SkippedOffsets, "offset"))
	}
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), ", ")
}

// printSwitchResult prints r. reversal says how to make a frozen source follow this cluster.
func (s *session) printSwitchResult(r *mirror.SwitchResult, verb, reversal string) error {
	return s.printResult(r, func() {
		rows := [][]string{{"TOPIC", "PARTITION", "CUT-OFFSET", "LAG", "ABORTED-TRANSACTIONS"}}
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				rows = append(rows, []string{
					t.Topic, fmt.Sprint(p.Partition), formatCount(p.CutOffset), formatCount(p.Lag),
					formatCount(int64(p.AbortedTransactions)),
				})
			}
		}
		s.printTable(rows...)
		s.printf("\n")
		if r.RPOSeconds != nil {
			s.printf("RPO: %s. The records and group offsets committed before %s are copied.\n",
				formatRPO(r.RPOSeconds), r.CheckpointTime.UTC().Format(time.RFC3339))
		}
		if !r.IdleGroupsTime.IsZero() {
			s.printf("The offsets of idle groups were last read at %s.\n", r.IdleGroupsTime.UTC().Format(time.RFC3339))
		}
		s.printWarnings(r.Warnings)
		if n := humanize.Count(len(r.Topics), "topic"); r.DryRun {
			s.printf("Dry run: %s would become writable. Nothing was changed.\n", n)
		} else {
			s.printf("%s %s of mirror %s. Restart the producers and consumers with this cluster's address.\n",
				verb, n, r.Name)
		}
		if r.IsSourceFrozen {
			s.printf("The source topics stay frozen and reject records. To make them mirror this cluster, %s\n",
				reversal)
		} else if r.Reverse != nil {
			s.printWarnings(r.Reverse.Warnings)
			s.printf("The old source now mirrors this cluster.\n")
		}
	})
}

func (s *session) printRejoinResult(r *mirror.RejoinResult, discard bool) {
	rows := [][]string{{
		"TOPIC", "PARTITION", "CUT-OFFSET", "LOG-END-OFFSET", "RECOPY", "DIVERGED", "UNCOMMITTED", "FILES",
	}}
	var uncommitted, deleted int64
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			uncommitted += p.UncommittedRecords
			deleted += p.DeletedRecords
			rows = append(rows,
				[]string{
					t.Topic, fmt.Sprint(p.Partition), fmt.Sprint(p.CutOffset), fmt.Sprint(p.LogEndOffset),
					fmt.Sprint(p.Recopy),
					fmt.Sprint(p.DivergedRecords), fmt.Sprint(p.UncommittedRecords), strings.Join(p.Files, " "),
				})
		}
	}
	if len(rows) > 1 {
		s.printTable(rows...)
		s.printf("\n")
	}
	s.printWarnings(r.Warnings)
	records := humanize.Count(r.DivergedRecords, "diverged record")
	if uncommitted > 0 {
		records += " and " + humanize.Count(uncommitted, "uncommitted record")
	}
	if deleted > 0 {
		records += " and " + humanize.Count(deleted, "earlier record") + " that the source has deleted"
	}
	switch {
	case r.DryRun:
		s.printf("Dry run: %s would be removed. Nothing was changed.\n", records)
		return
	case len(rows) == 1:
	case discard:
		s.printf("Discarded %s.\n", records)
	default:
		s.printf("Saved %s.\n", records)
	}
	s.printf(
		"The topics are read-only and follow their source. See their progress with: minikafka mirror show %s\n",
		r.Name)
}
