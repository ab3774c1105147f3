package mirrorspec

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// State is the mirroring state of a topic.
type State string

// The states of a topic. Each change starts a new leader epoch in every partition.
const (
	// None is the state of a topic without the config TopicKey.
	None State = ""
	// Mirroring makes the leaders copy the source topic.
	Mirroring State = "mirroring"
	// Paused suspends copying.
	Paused State = "paused"
	// Stopping ends copying and makes the leaders abort open transactions.
	Stopping State = "stopping"
	// Stopped is the state of a writable topic after a failover or a restore.
	Stopped State = "stopped"
	// Frozen rejects new records but lets open transactions complete.
	Frozen State = "frozen"
	// Truncating makes the leaders truncate their logs to Topic.Cuts.
	Truncating State = "truncating"
	// Restoring makes the leaders accept only the batches of a restore; see Restore. Such a topic belongs
	// to no mirror.
	Restoring State = "restoring"
)

// transitions lists the states that may follow each state.
//
//nolint:gochecknoglobals // Read-only table.
var transitions = map[State][]State{
	None:       {Frozen, Truncating},
	Mirroring:  {Paused, Stopping, Truncating},
	Paused:     {Mirroring, Stopping, Truncating},
	Stopping:   {Stopped, Truncating},
	Stopped:    {None, Frozen, Truncating},
	Frozen:     {None, Stopped, Truncating},
	Truncating: {Mirroring},
	Restoring:  {Stopped},
}

// CanTransitionTo reports whether next is s or may follow s.
func (s State) CanTransitionTo(next State) bool {
	return s == next || slices.Contains(transitions[s], next)
}

// ReadOnly reports whether Produce and DeleteRecords requests are rejected.
func (s State) ReadOnly() bool { return s != None && s != Stopped }

// IsCopy reports whether the topic's logs belong to a mirror or a restore: local retention is off, and
// the markers of the local transaction coordinator are not appended.
func (s State) IsCopy() bool { return s.ReadOnly() && s != Frozen }

// String returns the name of the state, or "writable" for None.
func (s State) String() string {
	if s == None {
		return "writable"
	}
	return string(s)
}

// TopicKey is the topic config that holds a Topic. A value longer than MaxValueBytes continues in
// TopicKey.1, TopicKey.2 and so on.
const TopicKey = "minikafka.mirror"

// IsTopicKey reports whether key is TopicKey or one of its continuation keys.
func IsTopicKey(key string) bool {
	suffix, continued := strings.CutPrefix(key, TopicKey+".")
	if !continued {
		return key == TopicKey
	}
	n, err := strconv.Atoi(suffix)
	return err == nil && n > 0 && key == topicKey(n)
}

func topicKey(part int) string {
	if part == 0 {
		return TopicKey
	}
	return TopicKey + "." + strconv.Itoa(part)
}

// NoCut in Topic.Cuts leaves a partition as it is.
const NoCut = -1

// Lineage relates a topic to the topics with the same records in other clusters. It is zero for a
// topic that was never a copy. The sync task keeps it current while the topic is in Mirroring.
type Lineage struct {
	// SourceClusterID is the cluster that has, or had, the source topic.
	SourceClusterID string `json:"sourceClusterId,omitempty"`
	// Generation counts the switch-overs in the history of the records. A copy has the generation of
	// its source, and raises it by one when it becomes writable. Freezing does not change it.
	Generation int64 `json:"generation,omitempty"`
	// SourceDeleted is true if a failover of the whole mirror has stopped the topic although the source
	// had deleted it. A failback then does not copy the topic back.
	SourceDeleted bool `json:"sourceDeleted,omitempty"`
}

// Topic is the mirroring config of a topic. The zero value describes an ordinary topic.
type Topic struct {
	State State `json:"state"`
	// SinceMs is the time of the change to State, in Unix ms. It identifies the change in
	// TopicStatus and is the timestamp of the abort markers written in Stopping.
	SinceMs int64 `json:"sinceMs"`
	// Mirror and SourceTopic are required if State.IsCopy, except in Restoring.
	Mirror      string `json:"mirror,omitempty"`
	SourceTopic string `json:"sourceTopic,omitempty"`
	// SourceTopicID is zero if the source cluster has no topic IDs.
	SourceTopicID TopicID `json:"sourceTopicId,omitzero"`
	Lineage
	// CopyStartMs is the last time at which all partitions were empty, in Unix ms, or 0 if unknown.
	// Tombstones that the source removed before then cannot have been missed.
	CopyStartMs int64 `json:"copyStartMs,omitempty"`
	// Cuts is indexed by partition. In Stopped, it holds the first offset that was not copied from
	// the source. In Truncating, it holds the offset to truncate to: 0 discards all records, and
	// NoCut or a missing entry discards none.
	Cuts []int64 `json:"cuts,omitempty"`
	// DivergedEnds is indexed by partition and set only in Mirroring and Paused. It holds the log end
	// offset at which a partition has failed as Diverged, or 0. A new leader whose log ends there
	// keeps the failure even if the source has deleted the batch that showed the difference.
	DivergedEnds []int64 `json:"divergedEnds,omitempty"`
	// FrozenFor is the ID of the cluster that takes over from a topic in Frozen. It is empty in the
	// other states.
	FrozenFor string `json:"frozenFor,omitempty"`
	// Restore is set in Restoring and in the Stopped state that follows it. It must not be modified.
	Restore *Restore `json:"restore,omitempty"`
}

// WithState returns t after a change to state at time now. It returns t itself if the state is the
// same, so that a command can be rerun.
func (t Topic) WithState(state State, now time.Time) Topic {
	switch state {
	case t.State:
		return t
	case None:
		return Topic{}
	case Mirroring:
		t.Cuts = nil
	case Paused:
	case Stopping, Stopped, Frozen, Truncating, Restoring:
		t.DivergedEnds = nil
	}
	if t.State == Stopping && state == Stopped {
		t.Generation++
	}
	if r := t.Restore; t.State == Restoring && state == Stopped {
		t.Restore = &Restore{ID: r.ID, StartedMs: r.StartedMs, OmitsOffsets: r.OmitsOffsets}
	} else if r != nil {
		t.Restore = nil
	}
	t.FrozenFor = ""
	t.State, t.SinceMs = state, max(now.UnixMilli(), t.SinceMs+1)
	return t
}

// WithFreeze returns t after it is frozen for a switch-over to the cluster clusterID. It returns t
// itself if it is already frozen.
func (t Topic) WithFreeze(clusterID string, now time.Time) Topic {
	if t.State != Frozen {
		t = t.WithState(Frozen, now)
		t.FrozenFor = clusterID
	}
	return t
}

// Cut returns the entry of Cuts for a partition, or NoCut.
func (t Topic) Cut(partition int32) int64 {
	if partition < 0 || int(partition) >= len(t.Cuts) {
		return NoCut
	}
	return t.Cuts[partition]
}

// DivergedEnd returns the entry of DivergedEnds for a partition, or 0.
func (t Topic) DivergedEnd(partition int32) int64 {
	if partition < 0 || int(partition) >= len(t.DivergedEnds) {
		return 0
	}
	return t.DivergedEnds[partition]
}

// Equal reports whether all fields of t and other are equal.
func (t Topic) Equal(other Topic) bool {
	return t.hasStateOf(other) && t.Lineage == other.Lineage && slices.Equal(t.DivergedEnds, other.DivergedEnds)
}

// hasStateOf reports whether t and other differ at most in Lineage and DivergedEnds.
func (t Topic) hasStateOf(other Topic) bool {
	return t.State == other.State && t.SinceMs == other.SinceMs && t.hasSourceOf(other) &&
		t.FrozenFor == other.FrozenFor && t.CopyStartMs == other.CopyStartMs && slices.Equal(t.Cuts, other.Cuts) &&
		t.Restore.equal(other.Restore)
}

func (t Topic) hasSourceOf(other Topic) bool {
	return t.Mirror == other.Mirror && t.SourceTopic == other.SourceTopic && t.SourceTopicID == other.SourceTopicID
}

// Encode returns the topic configs that store t, which are none in the state None. The caller must
// delete the topic's other keys that satisfy IsTopicKey in the same request.
func (t Topic) Encode() map[string]string {
	configs := map[string]string{}
	if t.State == None {
		return configs
	}
	// Valid names are ASCII, so no part ends inside a UTF-8 sequence.
	for part := range slices.Chunk([]byte(encodeJSON(t)), MaxValueBytes) {
		configs[topicKey(len(configs))] = string(part)
	}
	return configs
}

// TopicKeys returns every key that Encode can return for a topic with the given partition count.
// DescribeConfigs returns these keys only if they are requested by name.
func TopicKeys(partitions int) []string {
	// JSON escapes a character in at most 6 bytes. A Restore has two offsets for each partition.
	const maxFixedBytes, maxPartitionBytes = 1024 + 2*6*MaxRestoreTextBytes, 2 * 20
	keys := make([]string, 1+(maxFixedBytes+partitions*maxPartitionBytes)/MaxValueBytes)
	for i := range keys {
		keys[i] = topicKey(i)
	}
	return keys
}

// ParseTopic decodes and validates the Topic in a topic's configs. It returns the zero Topic if
// TopicKey is absent or empty.
func ParseTopic(configs map[string]string) (Topic, error) {
	var data []byte
	for i := 0; configs[topicKey(i)] != ""; i++ {
		data = append(data, configs[topicKey(i)]...)
	}
	var t Topic
	if data == nil {
		return t, nil
	}
	if err := json.Unmarshal(data, &t); err != nil {
		return Topic{}, fmt.Errorf("invalid %s: %w", TopicKey, err)
	}
	if err := t.validate(); err != nil {
		return Topic{}, fmt.Errorf("invalid %s: %w", TopicKey, err)
	}
	return t, nil
}

func (t Topic) validate() error {
	switch {
	case t.State == None || transitions[t.State] == nil:
		return fmt.Errorf("unknown state %q", string(t.State))
	case t.SinceMs <= 0:
		return errors.New("sinceMs must be positive")
	case slices.ContainsFunc(t.Cuts, func(cut int64) bool { return cut < NoCut }):
		return fmt.Errorf("cuts must be offsets or %d", NoCut)
	case t.State == Restoring || t.Restore != nil:
		return t.validateRestore()
	case !t.State.IsCopy():
		return nil
	case t.SourceTopic == "":
		return fmt.Errorf("state %s needs a sourceTopic", t.State)
	}
	return ValidateName(t.Mirror)
}

// ValidateCreate returns an error unless a topic may be created with the config t.
func ValidateCreate(t Topic) error {
	if t.State != None && t.State != Mirroring && t.State != Paused && t.State != Restoring {
		return fmt.Errorf("a topic cannot be created in the mirror state %s", t.State)
	}
	return nil
}

// ValidateChange returns an error unless an existing topic's config may change from old to next. If
// it may and the two are not Equal, the controller must also increment the leader epochs.
func ValidateChange(old, next Topic) error {
	switch {
	case old.Equal(next), old.State == Mirroring && old.hasStateOf(next):
		return nil
	case !old.State.CanTransitionTo(next.State):
		return fmt.Errorf("the mirror state cannot change from %s to %s", old.State, next.State)
	case next.State != None && next.SinceMs < old.SinceMs:
		// A delayed request to truncate could otherwise discard records written after a failover.
		return errors.New("the mirror state has changed since this change was requested")
	case next.Restore != nil:
		return validateRestoreChange(old, next)
	case old.State == Restoring:
		return errors.New("the topic is being restored")
	case next.State == Truncating && next.SinceMs == old.SinceMs:
		return errors.New("a new truncation needs a new sinceMs")
	case next.State == Truncating:
		return nil
	case old.State == next.State && old.State.IsCopy():
		return fmt.Errorf("%s %s", AlreadyInState, old.State)
	case old.State.IsCopy() && !old.hasSourceOf(next):
		return fmt.Errorf("the source of a mirror topic can change only with the state %s", Truncating)
	}
	return nil
}

// AlreadyInState is part of the message with which the controller rejects a change to the state that a copy has.
const AlreadyInState = "the topic is already in the mirror state"

// Changes returns the config changes that replace the state old with next. A nil value deletes its config.
func Changes(old, next Topic) map[string]*string {
	changes := map[string]*string{}
	for key := range old.Encode() {
		changes[key] = nil
	}
	for key, value := range next.Encode() {
		changes[key] = &value
	}
	return changes
}
