// Package diskusage declares what a broker reports about a log directory beyond Kafka's
// DescribeLogDirs response. The values are sent as JSON in privatetag.DiskUsage, so their field names
// must remain stable.
package diskusage

import "time"

// RejectedMessage accompanies KAFKA_STORAGE_ERROR in a Produce response if a batch was not appended for lack of space.
// Clients compare it, so it must remain stable.
const RejectedMessage = "the broker's disk is full; delete topics or records, or add disk space"

// Dir describes the disk space of a log directory that no replica accounts for.
type Dir struct {
	// Volume identifies the file system among those of all hosts, or is empty if that is unknown.
	Volume string `json:"volume,omitempty"`
	// ReservedBytes is the part of the volume's usable bytes that producers cannot use.
	ReservedBytes int64 `json:"reservedBytes,omitempty"`
	// DeletingBytes is the size of the deleted logs whose files remain until file.delete.delay.ms.
	DeletingBytes int64      `json:"deletingBytes,omitempty"`
	Strays        []StrayLog `json:"strays,omitempty"` // Sorted by name.
	// LossFiles is nil only if the broker does not list them.
	LossFiles []LossFile `json:"lossFiles"`
}

// LossFile is the report of a loss that has not been acknowledged, or a file with data that a log had to remove.
type LossFile struct {
	// Ref names this version of the file in privatetag.DeleteStrayLogs.
	Ref string `json:"ref,omitempty"`
	// Topic is shortened to 160 bytes. Offset is the first lost offset, or a lower bound for a file with data.
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Time      time.Time `json:"time"` // When the file was last written.
	// Description completes the sentence "The partition ...". Cause is the evidence, or empty.
	Description string `json:"description"`
	Cause       string `json:"cause,omitempty"`
	// HasData is true for a file with removed records or invalid bytes, and false for a report.
	HasData bool `json:"hasData"`
}

// StrayLog is a log that the broker has set aside and does not serve.
type StrayLog struct {
	Name string `json:"name"` // The name of its directory, which ends in -stray.
	// Topic is shortened if Name would otherwise be too long. TopicID is zero if it is unknown.
	Topic     string   `json:"topic"`
	TopicID   [16]byte `json:"topicId"`
	Partition int32    `json:"partition"`
	Bytes     int64    `json:"bytes"`
	// Reassigned reports that the log was set aside because its partition, which still existed, had no
	// replica on the broker. Any other stray log may be evidence of data loss.
	Reassigned bool `json:"reassigned,omitempty"`
	// ReplicaLost reports that the log was set aside because the cluster metadata had lost its replica.
	ReplicaLost bool `json:"replicaLost,omitempty"`
	// End is nil unless Reassigned is true and the broker has read the log's last batch.
	End *LogEnd `json:"end,omitempty"`
}

// LogEnd is the end of a log.
type LogEnd struct {
	Offset int64 `json:"offset"` // The offset after the last record, or 0 if the log has none.
	Epoch  int32 `json:"epoch"`  // The leader epoch of the last record, or -1.
	// CRC is the checksum of the last batch. A leader epoch can be reused after a loss of metadata, so
	// Offset and Epoch alone do not identify that batch.
	CRC uint32 `json:"crc"`
	// MaxTimestamp is the largest timestamp in the log, in Unix milliseconds, or 0 if it is unknown.
	MaxTimestamp int64 `json:"maxTimestamp,omitempty"`
}
