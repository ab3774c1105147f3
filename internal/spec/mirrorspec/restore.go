package mirrorspec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"minikafka/internal/lib/humanize"
)

const (
	// MaxRestoreTextBytes limits Restore.ID and Restore.Command.
	MaxRestoreTextBytes = 512
	// MaxRestoredOffset limits the offsets of a restored log, so that appends cannot overflow them.
	MaxRestoredOffset = 1 << 62
	// maxInitialLeaderEpoch limits Restore.InitialLeaderEpoch, so that elections cannot overflow it.
	maxInitialLeaderEpoch = 1 << 30
	// FrozenForRestore is Topic.FrozenFor of an empty topic that a restore is about to replace.
	FrozenForRestore = "restore"
)

// Restore describes the restore that created a topic. A topic has one in Restoring, and in the
// Stopped state that follows.
type Restore struct {
	// ID identifies the restored data. Only a command that restores the same data resumes the restore.
	ID string `json:"id"`
	// StartedMs is the time of the topic's creation, in Unix ms. It distinguishes two attempts with the
	// same ID, so that a delayed request of one cannot complete the other.
	StartedMs int64 `json:"startedMs"`
	// Command is the command line that resumes the restore. It is shown to operators and never executed.
	Command string `json:"command,omitempty"`
	// Starts and Ends are the log start and end offsets after the restore, indexed by partition. They are
	// set only in Restoring. Markers that abort open transactions follow the end.
	Starts []int64 `json:"starts,omitempty"`
	Ends   []int64 `json:"ends,omitempty"`
	// InitialLeaderEpoch is the leader epoch with which the partitions are created. Running clients may ignore
	// metadata with lower epochs than those of a deleted topic with the same name.
	InitialLeaderEpoch int32 `json:"initialLeaderEpoch,omitempty"`
	// AwaitsOffsets is true until the offsets of the groups are restored. Coordinators meanwhile delay
	// OffsetFetch requests for the topic, so that no consumer falls back to auto.offset.reset.
	AwaitsOffsets bool `json:"awaitsOffsets,omitempty"`
	// OmitsOffsets is true if the operator has excluded offsets that the source has for the topic.
	OmitsOffsets bool `json:"omitsOffsets,omitempty"`
}

// Bounds returns the entries of Starts and Ends for a partition. ok is false if there are none.
func (r *Restore) Bounds(partition int32) (start, end int64, ok bool) {
	if r == nil || partition < 0 || int(partition) >= len(r.Ends) {
		return 0, 0, false
	}
	return r.Starts[partition], r.Ends[partition], true
}

// SameAttempt reports whether r and other are not nil and belong to the same creation of a topic.
func (r *Restore) SameAttempt(other *Restore) bool {
	return r != nil && other != nil && r.ID == other.ID && r.StartedMs == other.StartedMs
}

// Remedy returns the sentence that tells an operator how to resume or abandon the restore of topic.
func (r *Restore) Remedy(topic string) string {
	command := "the same command"
	if r.Command != "" {
		command = "`" + r.Command + "`"
	}
	return fmt.Sprintf("if the restore was interrupted, run %s again to resume it, or `minikafka topic delete %s` "+
		"to abandon it", command, humanize.Arg(topic, "TOPIC"))
}

func (r *Restore) equal(other *Restore) bool {
	if r == other {
		return true
	}
	return r.SameAttempt(other) && r.HasBoundsOf(other) && r.Command == other.Command &&
		r.AwaitsOffsets == other.AwaitsOffsets && r.OmitsOffsets == other.OmitsOffsets
}

// HasBoundsOf reports whether r and other have the same Starts and Ends.
func (r *Restore) HasBoundsOf(other *Restore) bool {
	return slices.Equal(r.Starts, other.Starts) && slices.Equal(r.Ends, other.Ends)
}

// IsRestoreText reports whether s is valid as Restore.ID or Restore.Command. Such a text is printable ASCII,
// because it reaches terminals and logs.
func IsRestoreText(s string) bool {
	return len(s) <= MaxRestoreTextBytes && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}

func (t Topic) validateRestore() error {
	r := t.Restore
	switch {
	case r == nil:
		return fmt.Errorf("state %s needs a restore", t.State)
	case t.State != Restoring && t.State != Stopped, t.Mirror != "", t.SourceTopic != "":
		return errors.New("a topic with a restore must be restoring or stopped, and cannot belong to a mirror")
	case r.ID == "" || !IsRestoreText(r.ID) || !IsRestoreText(r.Command):
		return fmt.Errorf("a restore's id and command must be at most %d printable ASCII characters",
			MaxRestoreTextBytes)
	case r.InitialLeaderEpoch < 0 || r.InitialLeaderEpoch > maxInitialLeaderEpoch:
		return fmt.Errorf("invalid initial leader epoch %d", r.InitialLeaderEpoch)
	case len(r.Starts) != len(r.Ends), (t.State == Restoring) != (len(r.Ends) > 0),
		t.State == Stopped && r.AwaitsOffsets:
		return errors.New("a restore has a start and an end for each partition until it is complete, and none " +
			"afterwards")
	}
	for p, start := range r.Starts {
		if start < 0 || start > r.Ends[p] || r.Ends[p] > MaxRestoredOffset {
			return fmt.Errorf("invalid offsets %d to %d of restored partition %d", start, r.Ends[p], p)
		}
	}
	return nil
}

// validateRestoreChange implements ValidateChange if next has a Restore and differs from old. The only changes
// are to clear AwaitsOffsets and then to complete the restore.
func validateRestoreChange(old, next Topic) error {
	switch {
	case old.State != Restoring:
		return errors.New("the topic is not being restored")
	case !old.Restore.SameAttempt(next.Restore) || old.SourceTopicID != next.SourceTopicID:
		return errors.New("the topic belongs to another restore")
	case next.State == Stopped && old.Restore.AwaitsOffsets:
		return errors.New("the offsets of the topic's groups are not restored yet")
	case next.State == Restoring && next.Restore.AwaitsOffsets,
		next.State == Restoring && !old.Restore.HasBoundsOf(next.Restore):
		return fmt.Errorf("%s %s", AlreadyInState, old.State)
	}
	return nil
}

// RestoreAppend is the value of privatetag.RestoreAppend. The request has one partition, whose records are
// any number of complete v2 batches with the offsets and producer IDs of the source.
type RestoreAppend struct {
	TopicID TopicID
	// StartedMs is that of the Restore for which the batches are meant.
	StartedMs int64
	// From is the log end offset that the batches continue. If the log ends elsewhere, nothing is appended.
	// In either case the response's BaseOffset is the committed log end offset.
	From int64
	// Final is true if the source has no further batch. The leader then extends the log to its entry in
	// Restore.Ends and aborts the open transactions.
	Final bool
}

const restoreAppendBytes = 16 + 8 + 8 + 1

// Encode returns the topic ID, StartedMs and From as big-endian int64s, and Final as one byte.
func (a RestoreAppend) Encode() []byte {
	data := binary.BigEndian.AppendUint64(a.TopicID[:], uint64(a.StartedMs))
	data = binary.BigEndian.AppendUint64(data, uint64(a.From))
	if a.Final {
		return append(data, 1)
	}
	return append(data, 0)
}

// Decode reverses Encode.
func (a *RestoreAppend) Decode(data []byte) error {
	if len(data) != restoreAppendBytes || data[restoreAppendBytes-1] > 1 {
		return errors.New("malformed header of a restore's append")
	}
	*a = RestoreAppend{
		TopicID:   TopicID(data),
		StartedMs: int64(binary.BigEndian.Uint64(data[len(a.TopicID):])),
		From:      int64(binary.BigEndian.Uint64(data[len(a.TopicID)+8:])),
		Final:     data[restoreAppendBytes-1] == 1,
	}
	return nil
}
