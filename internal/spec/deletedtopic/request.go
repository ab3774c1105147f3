package deletedtopic

// Operation is the kind of a Request.
type Operation string

// The operations. A request is sent in privatetag.DeletedTopics of the API whose ACL it needs.
const (
	// List returns the logs that match Name and ID, either of which may be empty, without their configs. It is sent
	// in DescribeLogDirs.
	List Operation = "list"
	// Remove deletes the logs that match Name and ID, and returns them like List. ID may be zero. It is sent in
	// DeleteTopics. The remaining operations are sent in AlterReplicaLogDirs, and need an ID.
	Remove Operation = "remove"
	// Describe is like List, but includes the configs.
	Describe Operation = "describe"
	// FetchOffsets returns the offsets of the groups that the broker coordinates.
	FetchOffsets Operation = "fetchOffsets"
	// Read returns or verifies record batches.
	Read Operation = "read"
	// Hold keeps the logs and offsets for HoldPeriod. Release ends the hold of the logs.
	Hold    Operation = "hold"
	Release Operation = "release"
)

const (
	// MaxRequestBytes limits an encoded Request.
	MaxRequestBytes = 4 << 10
	// MaxLogsPerResponse limits Response.Logs.
	MaxLogsPerResponse = 1000
	// MaxReadBytes limits the batches of one response, unless the first is larger.
	MaxReadBytes = 2 << 20
)

// Request is the value of privatetag.DeletedTopics in a request.
type Request struct {
	Operation Operation `json:"operation"`
	Name      string    `json:"name,omitempty"`
	ID        ID        `json:"id,omitzero"`
	// After continues a listing; see Response.Next.
	After *LogKey `json:"after,omitempty"`
	// DryRun makes Remove only return the logs.
	DryRun bool `json:"dryRun,omitempty"`
	// DeletedAtMs is Topic.DeletedAtMs, for FetchOffsets and Hold. OwnRetentionMs is Topic.RetentionMs if a
	// config of the topic has set it.
	DeletedAtMs    int64     `json:"deletedAtMs,omitempty"`
	OwnRetentionMs int64     `json:"ownRetentionMs,omitempty"`
	Read           ReadRange `json:"read,omitzero"`
}

// LogKey identifies a retained log on a broker, and orders listings.
type LogKey struct {
	ID        ID    `json:"id"`
	Partition int32 `json:"partition"`
}

// Cursor is a place in one retained log.
type Cursor struct {
	Offset int64 `json:"offset"`
	// Position is the byte at which the batch with Offset starts in its segment, or 0 if that is unknown.
	Position int64 `json:"position,omitempty"`
}

// ReadRange selects the batches that end at or after From.Offset and start before End.
type ReadRange struct {
	Partition int32  `json:"partition"`
	From      Cursor `json:"from"`
	End       int64  `json:"end"`
	// VerifyOnly omits the batches from the response, which then covers a larger range.
	VerifyOnly bool `json:"verifyOnly,omitempty"`
}

// ReadResult describes the verified batches of a Read. The batches are in privatetag.DeletedRecords.
type ReadResult struct {
	// Next follows the batches. The log has no other batch between ReadRange.From and Next.
	Next  Cursor `json:"next"`
	Bytes int64  `json:"bytes"`
	// Damage is the reason why this log cannot be read at Next, or empty.
	Damage string `json:"damage,omitempty"`
}

// Response is the value of privatetag.DeletedTopics in a response.
type Response struct {
	// ErrorCode is a Kafka error code. If it is not 0, only ErrorMessage is set.
	ErrorCode    int16  `json:"errorCode,omitempty"`
	ErrorMessage string `json:"errorMessage,omitempty"`

	// MetadataOffset is the offset up to which Logs reflects the deletions in the metadata log. IsPending is
	// true if the broker is still processing some of them, or still has a topic with the requested ID.
	MetadataOffset int64 `json:"metadataOffset,omitempty"`
	IsPending      bool  `json:"isPending,omitempty"`
	Logs           []Log `json:"logs,omitempty"`
	// IsRetaining is true if the broker keeps the deleted topics that set no period of their own.
	IsRetaining bool `json:"isRetaining,omitempty"`
	// Next is the Request.After that returns further logs, or nil if there are none.
	Next *LogKey `json:"next,omitempty"`
	// Omissions gives the reasons why Logs may lack entries, such as an offline directory.
	Omissions []string `json:"omissions,omitempty"`

	Read ReadResult `json:"read,omitzero"`

	Groups      CoordinatorOffsets `json:"groups,omitzero"`
	ShareGroups CoordinatorOffsets `json:"shareGroups,omitzero"`
}

// OffsetQuery identifies a deleted topic to a coordinator.
type OffsetQuery struct {
	Name        string
	ID          ID
	DeletedAtMs int64
	// IsWithinPeriod is true if none of the topic's offsets can have expired yet.
	IsWithinPeriod bool
}

// CoordinatorOffsets holds the offsets that one kind of coordinator on a broker has for a deleted topic.
type CoordinatorOffsets struct {
	// Partitions is the partition count of the coordinator's topic, or 0 if that does not exist.
	Partitions int `json:"partitions,omitempty"`
	// Shards has an entry for each of these partitions that the broker leads and has loaded.
	Shards map[int32]ShardOffsets `json:"shards,omitempty"`
}

// ShardOffsets holds the offsets in one partition of a coordinator's topic.
type ShardOffsets struct {
	Offsets []Offset `json:"offsets,omitempty"`
	// MayBeEvicted is true if the coordinator may have dropped some offsets to limit its memory.
	MayBeEvicted bool `json:"mayBeEvicted,omitempty"`
	// MayHaveExpired is true if the period is over, and the shard has neither offsets nor a hold for the topic.
	MayHaveExpired bool `json:"mayHaveExpired,omitempty"`
}

// Offset is the committed offset of a group, or the start offset of a share group.
type Offset struct {
	// Group and Metadata are bytes, because JSON strings cannot hold invalid UTF-8.
	Group     []byte `json:"group"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  []byte `json:"metadata,omitempty"`
}
