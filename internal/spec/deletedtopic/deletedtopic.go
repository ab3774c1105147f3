// Package deletedtopic declares what a broker records about the replicas of a deleted topic, and the requests with
// which a client lists, reads and removes them (ADR 0042). The values are stored and sent as JSON, so their field
// names must remain stable.
package deletedtopic

import (
	"encoding/base64"
	"fmt"
	"slices"
	"time"
)

// HoldPeriod is the time for which one Hold request keeps a deleted topic from expiring.
const HoldPeriod = time.Hour

// MissedDeletionPeriod is the minimum time for which a coordinator keeps the offsets of a topic whose deletion it has
// missed, and whose period it therefore does not know. It does not apply if the broker's period is 0.
const MissedDeletionPeriod = 7 * 24 * time.Hour

// PeriodOfMissedDeletion returns that time, given the broker's period.
func PeriodOfMissedDeletion(period time.Duration) time.Duration {
	if period <= 0 {
		return 0
	}
	return max(period, MissedDeletionPeriod)
}

// HeadroomBytes returns the space that a broker keeps free, beyond its disk reserve, on a volume of the given size.
// It evicts the logs that are not held to do so.
func HeadroomBytes(volumeBytes int64) int64 {
	const maxBytes, divisor = 1 << 30, 20
	return min(maxBytes, volumeBytes/divisor)
}

// ID is a topic ID. Its text form is Kafka's.
type ID [16]byte

// String returns the ID in unpadded base64url.
func (id ID) String() string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) error {
	decoded, err := base64.RawURLEncoding.DecodeString(string(text))
	if err != nil || len(decoded) != len(id) {
		return fmt.Errorf("invalid topic ID %q: expected 22 characters of base64url", text)
	}
	*id = ID(decoded)
	return nil
}

// Topic is the definition of a deleted topic, as one broker knew it.
type Topic struct {
	Name              string `json:"name"`
	ID                ID     `json:"id"`
	Partitions        int32  `json:"partitions"`
	ReplicationFactor int16  `json:"replicationFactor"`
	// Configs holds the topic's config overrides, without mirror states and replication throttles.
	Configs map[string]string `json:"configs,omitempty"`
	// IsFinal is metadata.Deletion.IsFinal. If it is false, all fields but Name and ID may be outdated.
	IsFinal bool `json:"isFinal,omitempty"`
	// WasRestoring is true if the topic was deleted before a restore had completed it.
	WasRestoring bool `json:"wasRestoring,omitempty"`
	// DeletedAtMs is the time of the deletion in Unix ms. The topic expires RetentionMs later.
	DeletedAtMs int64 `json:"deletedAtMs"`
	RetentionMs int64 `json:"retentionMs"`
}

// Assignment is the metadata of a partition at the deletion.
type Assignment struct {
	Replicas []int32 `json:"replicas"`
	// Eligible holds the members of the ISR and the ELR (KIP-966), each of which had all committed records.
	Eligible    []int32 `json:"eligible"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leaderEpoch"`
}

// Epoch is a leader epoch and the first offset that a log has in it.
type Epoch struct {
	Epoch int32 `json:"epoch"`
	Start int64 `json:"start"`
}

// Replica describes one broker's log of a partition at the deletion. End offsets are exclusive.
type Replica struct {
	Partition int32 `json:"partition"`
	// Assignment is nil unless Topic.IsFinal is true.
	Assignment *Assignment `json:"assignment,omitempty"`
	// Leadership is nil unless the broker was serving as the leader. Its Start is the log end offset at the election.
	Leadership *Epoch `json:"leadership,omitempty"`

	LogStart      int64 `json:"logStart"`
	HighWatermark int64 `json:"highWatermark"`
	LogEnd        int64 `json:"logEnd"`
	// ValidEnd is the first offset that was known to be corrupt, or else LogEnd.
	ValidEnd int64 `json:"validEnd"`
	// Epochs holds the leader epochs of the records from HighWatermark on, in increasing order.
	Epochs []Epoch `json:"epochs,omitempty"`
	Bytes  int64   `json:"bytes"`
	// IsCompacted is true if compaction may have removed records, which other replicas may still have.
	IsCompacted bool `json:"isCompacted,omitempty"`

	// Fault is the reason why the log may lack records that it once had, or empty.
	Fault string `json:"fault,omitempty"`
	// IsUnconfirmed is true if the broker had been killed, and no other replica had confirmed the end of the log since.
	IsUnconfirmed bool `json:"isUnconfirmed,omitempty"`
}

// EpochAt returns the entry of Epochs that contains offset. Its Epoch is -1 if there is none.
func (r *Replica) EpochAt(offset int64) Epoch {
	for _, e := range slices.Backward(r.Epochs) {
		if e.Start <= offset {
			return e
		}
	}
	return Epoch{Epoch: -1}
}

// Log is a retained log.
type Log struct {
	Topic   Topic   `json:"topic"`
	Replica Replica `json:"replica"`

	// The remaining fields are set only in responses.

	Dir string `json:"dir,omitempty"` // The log directory.
	// RemainingMs is the time until the log expires, including any hold. It is not positive if expiry is suspended
	// because the broker's clock is suspect.
	RemainingMs int64 `json:"remainingMs,omitempty"`
	IsHeld      bool  `json:"isHeld,omitempty"`
}
