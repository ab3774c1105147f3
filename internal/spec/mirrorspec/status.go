package mirrorspec

// WriteErrorPrefix starts the PartitionStatus.Error of a leader that cannot append the fetched records.
const WriteErrorPrefix = "failed to write the copy: "

// Status is a broker's report on the partitions that it leads in read-only topics. It is sent as JSON in
// privatetag.MirrorStatus.
type Status struct {
	Mirrors []MirrorStatus `json:"mirrors,omitempty"` // Sorted by name.
	Topics  []TopicStatus  `json:"topics,omitempty"`  // Sorted by name.
}

// Releases holds offsets by topic and partition. The leader of each copy may delete the records below its
// offset that the source has deleted (docs/design/mirroring-and-backups.md).
type Releases map[string]map[int32]int64

// MirrorStatus holds a broker's counters for one mirror. They start at 0 when the broker starts.
type MirrorStatus struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"` // Bytes appended.
	// SkippedOffsets counts the offsets that the source deleted before they were copied.
	SkippedOffsets int64 `json:"skippedOffsets"`
}

// TopicStatus describes a read-only topic. Mirror, State and SinceMs are those of the Topic that the
// broker has applied.
type TopicStatus struct {
	Topic      string            `json:"topic"`
	Mirror     string            `json:"mirror,omitempty"`
	State      State             `json:"state"`
	SinceMs    int64             `json:"sinceMs"`
	Partitions []PartitionStatus `json:"partitions"` // Sorted by partition.
}

// PartitionStatus describes a partition as seen by its leader.
type PartitionStatus struct {
	Partition int32 `json:"partition"`
	// LeaderEpoch is the local leader epoch. If two brokers report a partition, the higher epoch is
	// the current one.
	LeaderEpoch      int32 `json:"leaderEpoch"`
	LogStartOffset   int64 `json:"logStartOffset"`
	LastStableOffset int64 `json:"lastStableOffset"`
	HighWatermark    int64 `json:"highWatermark"`
	LogEndOffset     int64 `json:"logEndOffset"`

	// SourceHighWatermark is the value in the last fetch response of this leader epoch, or -1.
	SourceHighWatermark int64 `json:"sourceHighWatermark"`
	// SourceLogStartOffset is the value in the last fetch response, or 0. If it exceeds
	// LogStartOffset, the copy holds back a deletion.
	SourceLogStartOffset int64 `json:"sourceLogStartOffset,omitempty"`
	// AwaitsRelease is true if the source's log starts above LogEndOffset, so that copying can continue
	// only after all local records are released.
	AwaitsRelease bool `json:"awaitsRelease,omitempty"`
	// ForcedDeletionMs is the last time at which this leader deleted records that were not released,
	// because its disk was nearly full, in Unix ms. It is 0 if there was none.
	ForcedDeletionMs int64 `json:"forcedDeletionMs,omitempty"`
	// CopiedOffset is the source offset below which every record is committed locally. It exceeds
	// HighWatermark if the source's log ends with offsets that compaction has removed.
	CopiedOffset int64 `json:"copiedOffset"`
	// LastFetchAgeMs is the time since the last successful fetch of this leader epoch, or -1.
	LastFetchAgeMs int64 `json:"lastFetchAgeMs"`
	// SkippedOffsets is this leader epoch's part of MirrorStatus.SkippedOffsets.
	SkippedOffsets int64 `json:"skippedOffsets,omitempty"`
	// Unverified is true if the source no longer had the last copied batch when this leader began
	// to fetch, so that the two logs could not be compared.
	Unverified bool `json:"unverified,omitempty"`
	// Failure is set if copying has stopped until an operator acts.
	Failure Failure `json:"failure,omitempty"`
	// Error explains Failure. Without a Failure, it is the error that the broker is retrying.
	Error string `json:"error,omitempty"`

	// Settled is true if the work of Stopping, Frozen or Truncating is complete: at least
	// min.insync.replicas are in sync, each has exactly the leader's log, and, except in Truncating,
	// no transaction is open. A clean leader election cannot change the log afterwards.
	Settled bool `json:"settled,omitempty"`
	// Cut is the first offset that was not copied from the source. It is valid if the state is
	// Stopping and Settled is true, and NoCut otherwise.
	Cut int64 `json:"cut"`
	// AbortedProducerIDs lists the source's IDs of the producers whose transactions were aborted in
	// Stopping. It is valid if Cut is.
	AbortedProducerIDs []int64 `json:"abortedProducerIds,omitempty"`
}

// Lag returns the number of source offsets that are not committed locally, or -1 if it is unknown.
func (p *PartitionStatus) Lag() int64 {
	if p.SourceHighWatermark < 0 {
		return -1
	}
	return max(0, p.SourceHighWatermark-p.CopiedOffset)
}

// Failure is the reason why a partition has stopped copying. Its records remain readable. Each new
// leader epoch checks the partition again.
type Failure string

// The failures of a partition.
const (
	// Diverged means that the copy has records that the source has lost or replaced.
	Diverged Failure = "diverged"
	// Stale means that the source may have removed tombstones or markers before they were copied.
	Stale Failure = "stale"
	// SourceDeleted means that the source topic or partition does not exist. The broker keeps
	// checking, because the metadata of a source broker can be out of date.
	SourceDeleted Failure = "source_deleted"
	// SourceRecreated means that the source topic has another topic ID. The broker keeps checking.
	SourceRecreated Failure = "source_recreated"
	// ClusterChanged means that the source has another cluster ID. The broker keeps checking.
	ClusterChanged Failure = "cluster_changed"
	// UnsupportedFormat means that the source has messages in a format before v2, or a batch that
	// is too large to fetch.
	UnsupportedFormat Failure = "unsupported_format"
	// InvalidConfig means that the Mirror is missing, or that it, its Secret or the Topic is invalid.
	InvalidConfig Failure = "invalid_config"
)
