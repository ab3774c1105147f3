package replication

import (
	"fmt"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
)

// MirrorState returns the mirror state of a topic, or nil if the topic is writable. If the state is
// invalid, for example because a newer version wrote it, MirrorState returns Paused and an error.
func MirrorState(image *metadata.Image, topic string) (*mirrorspec.Topic, error) {
	configs := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topic})
	if configs[mirrorspec.TopicKey] == "" {
		return nil, nil
	}
	t, err := mirrorspec.ParseTopic(configs)
	switch {
	case err != nil:
		return &mirrorspec.Topic{State: mirrorspec.Paused}, err
	case !t.State.ReadOnly():
		return nil, nil
	}
	return &t, nil
}

// topicMode tells how a topic's mirror state changes its replicas. The zero value is an ordinary topic.
//
// The mode is part of a replica's role, because it changes only together with the leader epoch. A write that names its
// leader epoch therefore cannot reach another mode.
type topicMode struct{ mirror *mirrorspec.Topic }

func topicModeInImage(image *metadata.Image, topic string) topicMode {
	mirror, _ := MirrorState(image, topic) // The mirror manager reports an invalid state.
	return topicMode{mirror}
}

// rejectsWrites reports whether clients can neither produce nor delete records.
func (t topicMode) rejectsWrites() bool { return t.mirror != nil }

// isCopy reports whether a CopyWriter appends the records, with the offsets and offset gaps of their source.
func (t topicMode) isCopy() bool { return t.mirror != nil && t.mirror.State.IsCopy() }

// mayTruncateCommitted reports whether committed records can be removed on purpose, to match the source.
func (t topicMode) mayTruncateCommitted() bool { return t.mirror != nil }

// isTruncating reports whether each leader truncates its log to cut before it starts its epoch.
func (t topicMode) isTruncating() bool {
	return t.mirror != nil && t.mirror.State == mirrorspec.Truncating
}

func (t topicMode) isRestoring() bool {
	return t.mirror != nil && t.mirror.State == mirrorspec.Restoring
}

// awaitsRestore reports whether the topic is being restored, or is about to be replaced by a restored one.
func (t topicMode) awaitsRestore() bool {
	isAboutToBeReplaced := t.mirror != nil && t.mirror.FrozenFor == mirrorspec.FrozenForRestore
	return t.isRestoring() || isAboutToBeReplaced
}

// cut returns the offset to which a new leader truncates its log. ok is false if it keeps all records.
func (t topicMode) cut(partition int32) (offset int64, ok bool) {
	if !t.isTruncating() {
		return 0, false
	}
	offset = t.mirror.Cut(partition)
	return offset, offset != mirrorspec.NoCut
}

// expectedBounds returns the log start and end offsets after the restore, if one is in progress.
func (t topicMode) expectedBounds(partition int32) (start, end int64, ok bool) {
	if t.mirror == nil {
		return 0, 0, false
	}
	return t.mirror.Restore.Bounds(partition)
}

// readOnlyError returns ErrReadOnly with the reason and the fix. rejectsWrites must be true.
func (t topicMode) readOnlyError() error {
	if t.awaitsRestore() {
		return fmt.Errorf("%w: it is being restored; wait for the restore, or see `minikafka topic show`", ErrReadOnly)
	}
	if !t.isCopy() {
		return fmt.Errorf(
			"%w: it is frozen for a switch-over; write to the other cluster, or run `minikafka mirror unfreeze`",
			ErrReadOnly)
	}
	return fmt.Errorf(
		"%w: it belongs to mirror %s (state %s); write to the source cluster, or promote or fail over the mirror",
		ErrReadOnly, t.mirror.Mirror, t.mirror.State)
}
