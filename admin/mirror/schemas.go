package mirror

import (
	"slices"

	"minikafka/internal/topics"
)

// warnOfRemovedSchemas adds a warning if the registry's topic has diverged records. r may be nil.
func (r *RejoinResult) warnOfRemovedSchemas() {
	hasDiverged := func(p RejoinedPartition) bool { return p.DivergedRecords > 0 }
	if r != nil && slices.ContainsFunc(r.Topics, func(t RejoinedTopic) bool {
		return t.Topic == topics.Schemas && slices.ContainsFunc(t.Partitions, hasDiverged)
	}) {
		r.Warnings = append(r.Warnings, "the diverged records of "+topics.Schemas+" can hold schemas that other saved "+
			"records need; on the new source, run minikafka schema import --recover-ids --from-file with their file")
	}
}
